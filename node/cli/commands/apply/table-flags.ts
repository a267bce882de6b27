/** The flags of `apply` that describe CSV files and workbooks. */

import { COLUMNS, parsePort } from '../../../../shared/apply/row.ts';
import { IGNORE, META } from '../../../../shared/apply/tables/headers.ts';
import type { TableOptions } from '../../../../shared/apply/tables/layout.ts';
import { type Call, pairs, text } from '../../command.ts';

export const TABLE_FLAGS = {
  service: text('Service name for rows without one, and for file_sd targets without a job label.'),
  port: text('Port for rows without one.'),
  column: pairs(
    'Map a column, by its title or number, to a field or to "ignore": Team=meta.team, 2=address. Repeatable.',
  ),
  'other-columns': text('What to do with unknown columns: meta or ignore. Default: refuse the file.'),
  'header-row': text('Number of the header row, or 0 if there is none. Default: detected.'),
  sheet: text('Sheet to read from workbooks that have several.'),
};

/** @throws Error for an invalid flag */
export function tableOptions(flags: Call<typeof TABLE_FLAGS>['flags']): TableOptions {
  const { service, port, column: columns, 'header-row': header } = flags;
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
  return { service, port, columns, otherColumns, headerRow: header === '' ? undefined : Number(header) };
}
