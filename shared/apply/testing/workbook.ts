/** Writes minimal .xlsx workbooks. */

import { strToU8, zipSync } from 'fflate';

const NAMESPACE = 'http://schemas.openxmlformats.org/officeDocument/2006/relationships';

/** @param edit changes the XML of the only sheet */
export function workbookOf(
  rows: readonly (readonly (string | number)[])[],
  edit = (xml: string) => xml,
): Uint8Array {
  const cell = (value: string | number, name: string): string =>
    typeof value === 'number'
      ? `<c r="${name}"><v>${value}</v></c>`
      : `<c r="${name}" t="inlineStr"><is><t>${value}</t></is></c>`;
  const data = rows.map(
    (cells, y) =>
      `<row r="${y + 1}">${cells.map((value, x) => cell(value, String.fromCharCode(65 + x) + (y + 1))).join('')}</row>`,
  );
  return zipSync({
    'xl/workbook.xml': strToU8(
      `<workbook xmlns:r="${NAMESPACE}"><sheets><sheet name="Hosts" r:id="a"/></sheets></workbook>`,
    ),
    'xl/_rels/workbook.xml.rels': strToU8(
      `<Relationships><Relationship Id="a" Type="${NAMESPACE}/worksheet" Target="sheet.xml"/></Relationships>`,
    ),
    'xl/sheet.xml': strToU8(edit(`<worksheet><sheetData>${data.join('')}</sheetData></worksheet>`)),
  });
}
