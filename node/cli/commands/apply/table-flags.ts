/** The flags of `apply` that map the rows, labels and fields of its input to services. */

import { COLUMNS, parsePort } from '../../../../shared/apply/row.ts';
import { IGNORE, META } from '../../../../shared/apply/tables/headers.ts';
import type { RowCheck, TableOptions } from '../../../../shared/apply/tables/options.ts';
import { bool, type Call, list, pairs, text } from '../../command.ts';

/** The words of `-service` and `-tag`. */
const FIELD_ALIASES = new Map([
  ['service', 'name'],
  ['tag', 'tags'],
]);

export const TABLE_FLAGS = {
  service: text(
    'Service name for rows without one, inventory hosts, and file_sd targets without a job label.',
  ),
  port: text('Port for rows, inventory hosts, file_sd targets and services without one.'),
  column: pairs(
    'Map a column by its title or number, a label or a JSON field to a field or to "ignore": Team=meta.team, 2=address. Repeatable.',
  ),
  'other-columns': text('What to do with unknown columns: meta or ignore. Default: refuse the file.'),
  'header-row': text('Number of the header row, or 0 if there is none. Default: detected.'),
  'skip-row': list(
    'Row to leave out: its number, a range, FILE:NUMBER, or the text of its first cell, such as Total. With -every, only the text. Repeatable.',
  ),
  'add-check': text(
    'Give every instance a check of its own address and port: tcp, http or https, optionally with a path: http/health.',
  ),
  'allow-agent-address': bool("Give instances without an address their agent's address."),
  'allow-credentials': bool(
    'Store columns, labels, Meta values and tags that look like passwords or tokens. Everyone who can read the service sees them.',
  ),
  sheet: text('Sheet to read from workbooks that have several.'),
};

/** @throws Error for an invalid flag */
export function tableOptions(flags: Call<typeof TABLE_FLAGS>['flags']): TableOptions {
  const { service, port, 'header-row': header } = flags;
  const columns = Object.fromEntries(
    Object.entries(flags.column).map(([title, field]) => [title, FIELD_ALIASES.get(field) ?? field]),
  );
  const otherColumns = (['meta', 'ignore'] as const).find((each) => each === flags['other-columns']);
  if (otherColumns === undefined && flags['other-columns'] !== '')
    throw new Error('-other-columns must be meta or ignore.');
  if (port !== '' && parsePort(port) === 0) throw new Error('-port must be a number from 1 to 65535.');
  if (!/^\d*$/.test(header)) throw new Error('-header-row must be a row number, or 0 for none.');
  for (const [title, field] of Object.entries(columns))
    if (title === '' || (![...COLUMNS, IGNORE].includes(field) && !field.startsWith(META)))
      throw new Error(
        `Invalid -column ${title}=${field}: map a title or number to ${COLUMNS.join(', ')}, meta.KEY or ignore.`,
      );
  return {
    service,
    port,
    columns,
    otherColumns,
    headerRow: header === '' ? undefined : Number(header),
    skippedRows: flags['skip-row'],
    check: rowCheck(flags['add-check']),
    allowsAgentAddress: flags['allow-agent-address'],
    allowsCredentials: flags['allow-credentials'],
  };
}

function rowCheck(flag: string): RowCheck | undefined {
  if (flag === '') return undefined;
  const [, name, path = ''] = /^(tcp$|https?)(\/\S*)?$/i.exec(flag) ?? [];
  const protocol = (['tcp', 'http', 'https'] as const).find((each) => each === name?.toLowerCase());
  if (protocol === undefined)
    throw new Error('-add-check must be tcp, http or https. HTTP may have a path, as in http/health.');
  return { protocol, path };
}
