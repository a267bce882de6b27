/** Fuzzes the file readers of `apply`, and checks that they refuse oversized input. */

import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { planServices } from '../../../shared/apply/plan.ts';
import { parseFiles } from '../../../shared/apply/readers.ts';
import { workbookOf } from '../../../shared/apply/testing/workbook.ts';

const ROWS = [['Hosts'], ['Service', 'IP', 'Port'], ['web', '10.0.0.1', 80], ['', '10.0.0.2', 80]];

async function read(name: string, content: string | Uint8Array) {
  const bytes = typeof content === 'string' ? new Uint8Array() : content;
  const [file] = await parseFiles([{ name, bytes, text: () => String(content) }]);
  return file.read({});
}

test.each([
  ['a.csv', '# c\nname,host,port,tags\nweb, a:80,80, "a,b"\n'],
  [
    'a.yaml',
    'x-a: &a {port: 1}\nservices:\n- {<<: *a, name: w, check: {ttl: 1s}}\nkeys:\n  a:\n    b: |\n      c\n',
  ],
  ['sd.yaml', '- targets: [\n  "a:1", http://u:p@b/c\n]\n  labels: {job: j}\n'],
  ['a.json', '[{"Name":"w","Meta":{"a":1}},{"key":"a","flags":0,"value":"YQ=="},{"targets":["a"]}]'],
  ['a.hcl', 'service {\n name = "w"\n tags = ["a"]\n}\nkeys { a { b = 1 } }'],
  ['a.xlsx', ''],
  ['a.ini', '[web]\nw[1:3] ansible_host="a" # c\n[p:children]\nweb\n[p:vars]\na=1\n'],
  ['a.env', '# c\nexport A=1\nB="x\ny"\n'],
  ['a.properties', 'a.b = \\u00e9\\\n  c\nd: e\n'],
])(
  'a mutated %s is read or refused with its name, and never with an internal error',
  async (name, sample) => {
    const edit = fc.tuple(
      fc.nat(1000),
      fc.nat(4),
      fc.string({ unit: fc.constantFrom(...'{}[]"\':,#&*!<>=-|\n 09a\\é'), maxLength: 3 }),
    );
    const property = fc.asyncProperty(fc.array(edit, { minLength: 1, maxLength: 3 }), async (edits) => {
      const mutate = (text: string) =>
        edits.reduce(
          (t, [at, cut, added]) => t.slice(0, at % t.length) + added + t.slice((at % t.length) + cut),
          text,
        );
      const input = await read(name, sample ? mutate(sample) : workbookOf(ROWS, mutate)).catch((error) => {
        expect(error.name).toBe('LimitError');
        return { services: [], problems: [error.message] };
      });
      for (const problem of [
        ...input.problems,
        ...planServices(input.services, [], { owner: 'a' }).problems,
      ]) {
        expect(problem.startsWith(name)).toBe(true);
        expect(problem).not.toMatch(/undefined|is not a function|call stack|\[object/);
      }
    });
    await fc.assert(property, { seed: 1, numRuns: 500 });
  },
);

test('reads a file_sd file with as many targets as the limit allows', async () => {
  const group = (at: number) => `- targets:\n${`  - h${at}\n`.repeat(25_000)}  labels: {a: b, c: d}\n`;
  expect((await read('a.yaml', group(1) + group(2))).services).toHaveLength(50_000);
});

test('a workbook fills merged cells, and refuses formulas without a value', async () => {
  const merged = workbookOf(ROWS, (xml) =>
    xml.replace('</sheetData>', '$&<mergeCells><mergeCell ref="A3:A4"/></mergeCells>'),
  );
  expect((await read('a.xlsx', merged)).services.map(({ row }) => row.name)).toEqual(['web', 'web']);
  for (const [cell, problem] of [
    ['<c r="C3" t="e"><v>#N/A</v>', 'row 3, column port: #N/A is a formula error'],
    ['<c r="C3"><f>1+1</f><v></v>', 'cell C3 has no stored result'],
  ]) {
    const { problems } = await read(
      'a.xlsx',
      workbookOf(ROWS, (xml) => xml.replace('<c r="C3"><v>80</v>', cell)),
    );
    expect(problems).toEqual([expect.stringContaining(problem)]);
  }
});

test.each([
  ['a.yaml', () => `services:\n${'- {name: a}\n'.repeat(50_001)}`, '50000 entries'],
  ['a.json', () => JSON.stringify(Array(6).fill({ targets: Array(10_000).fill('a') })), '50000 entries'],
  ['a.hcl', () => 'service { name = "a" }\n'.repeat(50_001), '50000 entries'],
  ['a.csv', () => `name\n${'a\n'.repeat(50_001)}`, '50000 entries'],
  [
    'b.yaml',
    () =>
      Array.from({ length: 30 }, (_, i) => `x-${i}: &a${i} ${i ? `[*a${i - 1}, *a${i - 1}]` : 'x'}`).join(
        '\n',
      ),
    'aliases expand',
  ],
  ['a.xlsx', () => workbookOf(ROWS, (xml) => xml + ' '.repeat(2 ** 25)), 'when unpacked'],
])('refuses an oversized %s', async (name, content, message) => {
  await expect(read(name, content())).rejects.toThrow(message);
});
