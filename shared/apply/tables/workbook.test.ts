import { readFileSync } from 'node:fs';
import { strFromU8, strToU8, unzipSync, zipSync } from 'fflate';
import { expect, test } from 'vitest';
import { parseFile } from '../readers.ts';
import { workbookOf } from '../testing/workbook.ts';

const fixture = (name: string) => readFileSync(new URL(`../testing/workbooks/${name}`, import.meta.url));

async function read(bytes: Uint8Array, options = {}) {
  const file = await parseFile({ name: 't', bytes, text: () => strFromU8(bytes) });
  const input = file.read({ otherColumns: 'meta', ...options });
  return { ...input, rows: input.services.map(({ row }) => row) };
}

function edited(bytes: Uint8Array, edit: (xml: string) => string): Uint8Array {
  const parts = Object.entries(unzipSync(bytes)).map(([path, part]) => [
    path,
    strToU8(edit(strFromU8(part))),
  ]);
  return zipSync(Object.fromEntries(parts));
}

/** Without references, a gap must be written as empty cells. */
function withoutReferences(xml: string): string {
  let next = 0;
  return xml.replace(/<row r="\d+"|<c r="([A-Z])\d+"/g, (_, letter) => {
    const gap = letter ? letter.charCodeAt(0) - 65 - next : 0;
    next = letter ? next + gap + 1 : 0;
    return letter ? `${'<c/>'.repeat(gap)}<c` : '<row';
  });
}

const DIALECTS = Object.entries({
  'as written': (xml) => xml,
  'without references': withoutReferences,
  'without some references': (xml) => xml.replace(/(<c) r="[AB]\d+"|(<row) r="[345]"/g, '$1$2'),
  'with CDATA': (xml) =>
    xml.replace(
      /(<t(?: [^>]*)?>)([^<&]+)/g,
      (_, tag, text) => `${tag}${text[0]}<![CDATA[${text.slice(1)}]]>`,
    ),
  'indented and with single quotes': (xml) =>
    xml
      .replace(/<\/?(row|c)\b|<[vf]\b/g, '\n  $&')
      .replace(/<(row|c|sheet) [^>]*>/g, (tag) => tag.replaceAll('"', "'")),
});

test.each(['openpyxl', 'xlsxwriter', 'xlsxwriter-inline', 'libreoffice-formulas'])(
  'the workbook of %s has the rows of its CSV file',
  async (writer) => {
    const { rows } = await read(fixture('hosts.csv'));
    expect(rows.map(({ address }) => address)).toEqual([
      '10.0.0.1',
      '10.0.0.2',
      'fd00::3',
      'cache1.example.com',
    ]);
    for (const [dialect, edit] of DIALECTS)
      expect(
        await read(edited(fixture(`${writer}.xlsx`), edit), { skippedRows: ['Total'] }),
        dialect,
      ).toMatchObject({
        problems: [],
        rows,
        warnings: [expect.stringContaining('hidden or filtered out')],
      });
  },
);

test.each(['openpyxl', 'xlsxwriter'])(
  'the uncalculated formulas of %s are refused where they are used',
  async (writer) => {
    for (const [dialect, edit] of DIALECTS) {
      const bytes = edited(fixture(`${writer}-formulas.xlsx`), edit);
      expect((await read(bytes)).problems, dialect).toEqual([
        expect.stringMatching(/column name: the formula in cell A\d has no stored result/),
        expect.stringContaining('add -skip-row Total'),
      ]);
      const rest = await read(bytes, {
        skippedRows: ['Total'],
        columns: { Service: 'ignore' },
        service: 'a',
      });
      expect([rest.problems, rest.rows.length], dialect).toEqual([[], 4]);
    }
  },
);

test('a workbook whose sheet is missing is not read as empty, and a hidden sheet is listed', async () => {
  const bytes = workbookOf([
    ['Service', 'IP'],
    ['web', '10.0.0.1'],
  ]);
  const missing = await read(edited(bytes, (xml) => xml.replace('sheet.xml', 'other.xml')));
  expect(missing.problems).toEqual([expect.stringContaining('damaged')]);
  expect(await read(edited(bytes, (xml) => xml.replace('<sheet ', '$&state="hidden" ')))).toMatchObject({
    skipped: ['t, sheet "Hosts": hidden'],
    warnings: ['t: no service or key was found in this file'],
  });
});

test('Meta has the displayed form of a number, and other fields have its value', async () => {
  const rows = [
    ['name', 'id', 'address', 'version', 'rack', 'window', 'load', 'plain'],
    ['web', 7, '10.0.0.1', 1.1, 7, 2.5 / 24, 0.05, 1.5],
  ];
  const styleOf = { B: 2, D: 1, E: 2, F: 3, G: 4 };
  const parts = unzipSync(
    workbookOf(rows, (xml) =>
      xml.replace(/r="([BD-G])2"/g, (all, column) => `${all} s="${styleOf[column]}"`),
    ),
  );
  parts['xl/styles.xml'] = strToU8(`<styleSheet>
    <numFmts><numFmt numFmtId="164" formatCode="000"/><numFmt formatCode="hh:mm" numFmtId="165"/></numFmts>
    <cellStyleXfs><xf numFmtId="2"/></cellStyleXfs>
    <cellXfs>${[0, 2, 164, 165, 9].map((id) => `<xf numFmtId="${id}"/>`).join('')}</cellXfs></styleSheet>`);
  expect((await read(zipSync(parts))).rows).toMatchObject([
    { id: '7', meta: { version: '1.10', rack: '007', window: '02:30', load: '5%', plain: '1.5' } },
  ]);
});
