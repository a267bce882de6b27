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
