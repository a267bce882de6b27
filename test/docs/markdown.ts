/** Markdown fragments for generated pages. */

export const code = (text: string): string => `\`${text}\``;

export function table(header: readonly string[], rows: readonly (readonly string[])[]): string {
  return [header, header.map(() => '---'), ...rows]
    .map((cells) => `| ${cells.map(escaped).join(' | ')} |\n`)
    .join('');
}

/** Outside code spans, `<name>` would render as an HTML tag. */
function escaped(cell: string): string {
  return cell.replace(/`[^`]*`|</g, (match) => (match === '<' ? '&lt;' : match)).replaceAll('|', '\\|');
}

/** Replaces the rows of the table with this header in a page that is otherwise written by hand. */
export function withTable(
  page: string,
  header: readonly string[],
  rows: readonly (readonly string[])[],
): string {
  const start = page.indexOf(table(header, []));
  if (start < 0) throw new Error(`The page has no table with the columns ${header.join(', ')}`);
  return page.slice(0, start) + table(header, rows) + page.slice(start).replace(/^(?:\|.*\n)+/, '');
}
