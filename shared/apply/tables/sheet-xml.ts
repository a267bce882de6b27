/** Rewrites the XML of a workbook, as any program may write it, into the subset that `read-excel-file` understands. */

import { decodeExactly } from '../../formats/text-encoding.ts';
import { UNCALCULATED } from './cells.ts';

const CDATA_OR_COMMENT = /<!\[CDATA\[(.*?)(?:\]\]>|$)|<!--.*?(?:-->|$)/gs;
const ROW_OR_CELL = /<((?:\w+:)?(row|c))(?=[\s/>])([^<>]*)>/g;
const NEXT_ROW_OR_REFERENCE = /<(?:\w+:)?(?:row[\s/>]|c\s[^<>]*?\br=["'][A-Z]+(\d+))/g;
const FORMULA_CELL =
  /<((?:\w+:)?)c r="(\w+)"([^<>]*)>\s*<\1f\b[^<>]*(?:\/>|(?<!\/)>[^<]*<\/\1f>)\s*(<\1v\s*\/>|<\1v(?:\s[^<>]*)?>([^<]*)<\/\1v>)?\s*<\/\1c>/g;

/** Decodes a part, without comments and with CDATA sections as ordinary text. @throws EncodingError */
export function plainXml(bytes: Uint8Array, path: string): string {
  return decodeExactly(bytes, path, { remedy: 'save the sheet again as .xlsx or CSV' }).replace(
    CDATA_OR_COMMENT,
    (_, text = '') => text.replaceAll('&', '&amp;').replaceAll('<', '&lt;'),
  );
}

/** Puts a reference first in every row and cell. One without a reference follows its predecessor. */
export function withReferences(xml: string): string {
  let [row, column] = [0, 0];
  return xml.replace(ROW_OR_CELL, (_, tag: string, kind: string, written: string, offset: number) => {
    const attributes = written.replace(/=\s*'([^'"]*)'/g, '="$1"');
    const [given = '', letters, digits] = /\sr\s*=\s*"\$?([A-Z]*)\$?(\d+)"/i.exec(attributes) ?? [];
    const rest = attributes.replace(given, '');
    if (kind === 'c') {
      column = letters ? columnNumber(letters.toUpperCase()) : column + 1;
      return `<${tag} r="${columnLetters(column)}${digits ?? row}"${rest}>`;
    }
    NEXT_ROW_OR_REFERENCE.lastIndex = offset + 1;
    [row, column] = [Number(digits ?? NEXT_ROW_OR_REFERENCE.exec(xml)?.[1] ?? row + 1), 0];
    return `<${tag} r="${row}"${rest}>`;
  });
}

/**
 * Turns formula errors and formulas without a result into text, for which the library would return an empty cell.
 *
 * @param isCalculatedOnLoad a stored 0 is then a placeholder, as XlsxWriter writes it
 */
export function withFormulaFailures(xml: string, isCalculatedOnLoad: boolean): string {
  return xml
    .replace(FORMULA_CELL, (cell, _, reference: string, attributes: string, stored?: string, value = '') => {
      const isText = stored !== undefined && /\bt="str"/.test(attributes);
      const hasResult =
        isText || (value !== '' && !(isCalculatedOnLoad && value === '0' && !/\bt="b"/.test(attributes)));
      return hasResult ? cell : `<c r="${reference}" t="str"><v>${UNCALCULATED}${reference}</v></c>`;
    })
    .replace(/(<(?:\w+:)?c\s[^<>]*?\bt=")e"/g, '$1str"');
}

export function columnNumber(letters: string): number {
  return [...letters.slice(0, 4)].reduce((number, letter) => number * 26 + letter.charCodeAt(0) - 64, 0);
}

export function columnLetters(number: number): string {
  return number === 0
    ? ''
    : columnLetters(Math.floor((number - 1) / 26)) + String.fromCharCode(65 + ((number - 1) % 26));
}
