/** Schemas for the servers' change history. */

import { choice, int, listOf, optional, type Static, struct, text } from './schema.ts';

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
  'A recorded change.',
  {
    Index: int('The Raft index, shared by all entries of one command.'),
    Time: text('The time according to the leader that accepted the change.', { format: 'date-time' }),
    Kind: choice('', ...HISTORY_KINDS),
    Action: choice('', 'created', 'changed', 'deleted'),
    Node: optional(text()),
    Service: optional(text('Name of the service.')),
    ServiceID: optional(text()),
    CheckID: optional(text()),
    Key: optional(text('The key or deleted prefix. `KIND/NAME` for configuration entries and ACL objects.')),
    Session: optional(
      text('The session. For a key, the lock holder after the change, or before a deletion.'),
    ),
    From: optional(
      text(
        'The previous status or leader, or the node from which a floating service moved. The status of a check without a result is `pending`.',
      ),
    ),
    To: optional(text('Equal to `From` if a check keeps failing for a new reason.')),
    Detail: optional(
      text(
        'The first line of a check’s output, the reason for maintenance, or a short description. At most 200 characters.',
      ),
    ),
    FromAddress: optional(
      text('The address of the instance that a registration from another address replaced.'),
    ),
    ToAddress: optional(text()),
    Address: optional(text('The address of the instance, or else of the node.')),
    FormerAddress: optional(text('The address before an edit that changed it.')),
    FormerService: optional(text('The name before a rename. Needs `service:read` on that name.')),
    Origin: optional(choice('How the changed token was created. Absent in older entries.', 'api', 'login')),
    Count: optional(
      int('The number of changes to the key within one minute that this entry combines, if more than one.'),
    ),
    FirstTime: optional(
      text('The time of the first of the combined changes. `Time` is that of the last.', {
        format: 'date-time',
      }),
    ),
    Accessor: optional(text('Accessor ID of the token that was used.', { format: 'uuid' })),
    By: optional(text('The person who signed in for that token, or else its description.')),
    Caller: optional(text('The IP address that sent the request. Absent for automatic changes.')),
    Via: optional(text('The gateway, or other sender, that reported `Caller` to the agent.')),
  },
  { name: 'HistoryEntry' },
);
export type HistoryEntry = Static<typeof HistoryEntry>;

/** From this protocol level, entries have the addresses of instances and callers. */
export const HISTORY_ADDRESS_LEVEL = 10;

/** From this one, a key's deletion names the lock's holder, and a field that stays empty is no change. */
export const HISTORY_DETAIL_LEVEL = 11;

/** Bounds the cost of a search for words. */
export const MAX_HISTORY_TEXT = 512;

/** Joins `Caller` and `Via` on the way to the servers, and in storage. */
export const VIA = ' via ';

/** The most entries that one request may ask for. */
export const MAX_HISTORY_LIMIT = 1000;

/** A history query. Empty and zero fields match everything. Times are Unix milliseconds. */
export const HistoryQuery = struct('', {
  service: text('A case-insensitive name.'),
  node: text('A case-insensitive name.'),
  key: text('A key, or a prefix if it ends with a slash.'),
  kinds: listOf(choice('', ...HISTORY_KINDS)),
  sinceMs: int('Start of the time range, inclusive.'),
  untilMs: int('End of the time range, inclusive.'),
  limit: int('', { min: 1, max: 10_000 }),
});
export type HistoryQuery = Static<typeof HistoryQuery>;

export const HistorySearch = struct('', {
  ...HistoryQuery.fields,
  term: text('The name of a service, or the ID or address of an instance.'),
  cursor: text('The `Next` of the previous page.'),
  text: optional(text('Words for `historyFilter`.', { level: 11 })),
});
export type HistorySearch = Static<typeof HistorySearch>;

/** The index of a page's first entry, its place in `HISTORY_KINDS`, and how many entries with both precede it. */
export const HISTORY_CURSOR = /^(\d{1,16})-(\d)-(\d{1,9})$/;

export const HistoryPage = struct(
  'A part of the history.',
  {
    Entries: listOf(
      HistoryEntry,
      'Newest first. The key changes of one write stay together, even beyond `limit`.',
    ),
    Next: optional(
      text(
        'The `cursor` of the next page. Absent only at the end of the history. ACLs can leave a page before it empty.',
      ),
    ),
  },
  { name: 'HistoryPage' },
);
export type HistoryPage = Static<typeof HistoryPage>;
