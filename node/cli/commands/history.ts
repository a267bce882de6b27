/** `history`: lists recent changes and their authors. */

import type { Query } from '../../../shared/client/transport.ts';
import { messageOf } from '../../../shared/errors.ts';
import { formatDurationMs } from '../../../shared/formats/durations.ts';
import { describeCaller, describeHistoryEntry } from '../../../shared/health/history-description.ts';
import {
  HISTORY_KINDS,
  type HistoryEntry,
  type HistoryPage,
  MAX_HISTORY_LIMIT,
} from '../../../shared/model/history.ts';
import type { ApiClient } from '../../cli-runtime/api-client.ts';
import { stderrLog } from '../../cli-runtime/stderr-log.ts';
import { printable } from '../../cli-runtime/table.ts';
import { clientCommand } from '../client-command.ts';
import { bool, int, list, text } from '../command.ts';

export const command = clientCommand({
  synopsis: 'Shows recent changes and their authors',
  usage: `Usage: proconsul history [options] [SERVICE | INSTANCE-ID | ADDRESS]

  Shows recent changes to health, registrations, keys, sessions, leadership,
  configuration and ACLs, oldest first. The argument selects a service, or the
  instances with that ID or address, also removed ones. A port is ignored.

      $ proconsul history payments
      $ proconsul history 10.0.0.5
      $ proconsul history -kind=health -since=2h
      $ proconsul history -key=config/ -follow`,
  flags: {
    cursor: text('Continue a list that was cut off, with the value that it printed.'),
    follow: bool('Keep running and print changes as they happen.'),
    key: text('Only changes to this key, or under this prefix if it ends in a slash.'),
    kind: list(`Only changes of a kind: ${HISTORY_KINDS.join(', ')}. Repeatable.`),
    limit: int('Maximum number of changes. Default 100.', 100),
    node: text('Only changes on this node.'),
    since: text(
      'Only changes after this point: a duration such as 2h, or a time such as 2026-01-02T03:00:00Z.',
    ),
    until: text('Only changes up to this point, in the same formats as -since.'),
  },
  maxArgs: 1,
  failure: 'Error reading the history',
  async run({ args: [q = ''], client, flags: { follow, ...filters }, io }) {
    if (follow && filters.cursor) throw new Error('-follow cannot be combined with -cursor.');
    if (filters.limit < 1) throw new Error('-limit must be at least 1.');
    const search = { ...filters, q };
    const query = { ...search, limit: Math.min(filters.limit, MAX_HISTORY_LIMIT) };
    const first = await client.get<HistoryPage>(SEARCH, query);
    const { Entries, Next } = await continued(
      client,
      search,
      first,
      (all) => filters.limit - all.Entries.length,
    );
    io.out(linesOf(Entries, io.clock.nowMs()));
    if (Next !== undefined)
      io.err(`The list is cut off. For older changes, add -cursor=${Next}${q && ' before the argument'}.\n`);
    else if (Entries.length === 0)
      io.err('The retained history has no matching changes that the token can read.\n');
    if (!follow) return 0;
    const log = stderrLog('history', io);
    const onRetry = (error: unknown, delayMs: number) =>
      log.warn('Watch errored', { error: messageOf(error), retry: formatDurationMs(Math.round(delayMs)) });
    let shown = Entries[0]?.Index ?? 0;
    for await (const { value: page } of client.watch<HistoryPage>(SEARCH, query, {
      signal: io.interrupted,
      onRetry,
    })) {
      // More may have changed than a page holds. A cursor begins with the index of its entry.
      const all = await continued(client, query, page, ({ Next = '' }) =>
        Number.parseInt(Next, 10) > shown ? MAX_HISTORY_LIMIT : 0,
      );
      const added = all.Entries.filter(({ Index }) => Index > shown);
      io.out(linesOf(added, io.clock.nowMs()));
      shown = added[0]?.Index ?? shown;
    }
    return 0;
  },
});

const SEARCH = '/v1/history/search';

/** Appends older pages. @param missing how many more entries are wanted */
async function continued(
  client: ApiClient,
  query: Query,
  first: HistoryPage,
  missing: (page: HistoryPage) => number,
): Promise<HistoryPage> {
  let all = first;
  while (all.Next !== undefined && missing(all) > 0) {
    const limit = Math.min(missing(all), MAX_HISTORY_LIMIT);
    const page = await client.get<HistoryPage>(SEARCH, { ...query, cursor: all.Next, limit });
    all = { ...page, Entries: all.Entries.concat(page.Entries) };
  }
  return all;
}

const DAY_MS = 24 * 3600_000;
/** Fixed widths keep the columns aligned while following. */
const SUBJECT_WIDTH = 24;
const CHANGE_WIDTH = 20;

function linesOf(newestFirst: readonly HistoryEntry[], nowMs: number): string {
  return newestFirst
    .map((entry) => `${lineOf(entry, nowMs)}\n`)
    .reverse()
    .join('');
}

/** Uses the local time zone. Entries older than 24 hours include the date. */
function lineOf(entry: HistoryEntry, nowMs: number): string {
  const at = new Date(entry.Time);
  const time = at.toTimeString().slice(0, 8);
  const day = nowMs - at.getTime() < DAY_MS ? '' : `${at.toLocaleDateString('en-CA')} `;
  const { change, detail, subject } = describeHistoryEntry(entry);
  const author = entry.By || entry.Accessor;
  const rest = [detail, author && `by ${author}`, describeCaller(entry)].filter(Boolean).join('  ');
  const line = `${day}${time}  ${subject.padEnd(SUBJECT_WIDTH)}  ${change.padEnd(CHANGE_WIDTH)}  ${rest}`;
  return printable(line).trimEnd();
}
