/** Schemas for the servers' change history. */

import { choice, int, listOf, optional, type Static, struct, text } from './shape.ts';

export const HISTORY_KINDS = [
  'health',
  'service',
  'node',
  'key',
  'session',
  'leader',
  'config',
  'acl',
] as const;
export type HistoryKind = (typeof HISTORY_KINDS)[number];

export function isHistoryKind(word: string): word is HistoryKind {
  return HISTORY_KINDS.some((kind) => kind === word);
}

export const HistoryEntry = struct(
  'Something that has changed.',
  {
    Index: int('Of the change: entries of one command share it.'),
    Time: text('By the clock of the leader that took the change.', { format: 'date-time' }),
    Kind: choice('', ...HISTORY_KINDS),
    Action: choice('', 'created', 'changed', 'deleted'),
    Node: optional(text()),
    Service: optional(text('Name of the service.')),
    ServiceID: optional(text()),
    CheckID: optional(text()),
    Key: optional(
      text('A key, or the beginning of deleted ones. Of configuration and access control `KIND/NAME`.'),
    ),
    Session: optional(text('Of a key: who holds it now.')),
    From: optional(text('A status, or who led.')),
    To: optional(text()),
    Detail: optional(text('First line of a check’s output, or a few words. At most 200 characters.')),
    Count: optional(int('How many changes of the key within a minute this stands for, if several.')),
    Accessor: optional(text('Accessor ID of the token that was used.', { format: 'uuid' })),
    By: optional(text('Description of that token.')),
  },
  { name: 'HistoryEntry' },
);
export type HistoryEntry = Static<typeof HistoryEntry>;

/** The maximum number of recent entries scanned for those that the caller may read. */
export const MOST_HISTORY = 10_000;

/** A history query. Empty and zero fields match everything. Times are Unix milliseconds. */
export const HistoryQuestion = struct('', {
  service: text('Name, any case.'),
  node: text('Name, any case.'),
  key: text('Ending in a slash: all that begin so.'),
  kinds: listOf(choice('', ...HISTORY_KINDS)),
  sinceMs: int('Not before.'),
  untilMs: int('Not after.'),
  limit: int('', { min: 1, max: MOST_HISTORY }),
});
export type HistoryQuestion = Static<typeof HistoryQuestion>;
