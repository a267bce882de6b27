/** The state of a migration from Consul: which cluster is the home of each key, and the importer's progress. */

import {
  bool,
  bytes,
  choice,
  int,
  listOf,
  optional,
  orNull,
  type Static,
  struct,
  text,
  uint64,
} from './schema.ts';

export const MIGRATION_PATH = '/v1/internal/proconsul/migration';

const KeyHome = struct(
  'The cluster that accepts writes and locks under a prefix. The longest prefix applies.',
  {
    Prefix: text(),
    Home: choice(
      'While a prefix moves (`to-…`), this cluster refuses writes.',
      'consul',
      'to-proconsul',
      'proconsul',
      'to-consul',
    ),
  },
);
export type KeyHome = Static<typeof KeyHome>;
export type Home = KeyHome['Home'];

const REPORT = {
  LagMs: int('The age of the oldest change that the importer has not copied.'),
  Problems: listOf(text(), 'Conflicts and rejected writes that need an operator.'),
};

export const Migration = struct('The state of `import -mirror`.', {
  Importer: text('The ID of the current importer process. Empty if no migration is in progress.'),
  Source: text('The address of the old cluster.'),
  Homes: listOf(KeyHome, 'Empty if this cluster is the home of all keys.'),
  HomesIndex: int('The index of the last change to `Homes`.'),
  Refusal: text('Why the importer cancelled the last move of a prefix.'),
  SeenMs: int("The time of the importer's last report, in Unix milliseconds."),
  ...REPORT,
});
export type Migration = Static<typeof Migration>;

export const NO_MIGRATION: Migration = {
  Importer: '',
  Source: '',
  Homes: [],
  HomesIndex: 0,
  Refusal: '',
  SeenMs: 0,
  LagMs: 0,
  Problems: [],
};

/** The importer reports every two seconds. After this long without a report, it counts as stopped. */
export const IMPORTER_SILENCE_MS = 10_000;
/** Starts the entry of `Problems` that says why the importer cannot copy at all. */
export const IMPORTER_FAILURE = 'Not copying: ';

export const LedgerEntry = struct('Records an object that `import` has copied.', {
  Name: text(),
  Value: text('In an update, an empty value removes the entry.'),
});
export type LedgerEntry = Static<typeof LedgerEntry>;

export const MigrationUpdate = struct('An atomic change. Omitted and empty fields change nothing.', {
  IfImporter: optional(text('Applies the change only if this is the current importer.')),
  IfHomesIndex: optional(orNull(int('Applies the change only if this is the current `HomesIndex`.'))),
  Importer: optional(text()),
  Source: optional(text()),
  Homes: optional(listOf(KeyHome)),
  Refusal: optional(text()),
  Report: optional(struct('', REPORT)),
  End: optional(
    choice('Removes the importer. `finish` also removes the homes and the ledger.', 'abandon', 'finish'),
  ),
  Ledger: optional(listOf(LedgerEntry)),
  Keys: optional(
    listOf(
      struct('', {
        Key: text(),
        Value: orNull(bytes()),
        Flags: uint64(),
        Index: int("The key's current `ModifyIndex`, or 0."),
        Delete: bool(),
      }),
      'Writes to keys whose home is Consul.',
    ),
  ),
});
export type MigrationUpdate = Static<typeof MigrationUpdate>;

export const MigrationOutcome = choice(
  '`superseded` if `IfImporter` failed, `stale` if an index has changed.',
  'applied',
  'superseded',
  'stale',
);
export type MigrationOutcome = Static<typeof MigrationOutcome>;

/** The rule with the longest prefix of `key`. Without one, the key's home is this cluster. */
export function homeOf(homes: readonly KeyHome[], key: string): KeyHome {
  let found: KeyHome = { Prefix: '', Home: 'proconsul' };
  for (const rule of homes)
    if (key.startsWith(rule.Prefix) && rule.Prefix.length >= found.Prefix.length) found = rule;
  return found;
}

/** Prefixes the ledger's entries for moved locks that a program in Consul holds. From level 10, servers do not grant them. */
export const HELD_IN_CONSUL = 'held/';

/** The only ledger entry that a finished migration leaves. */
export const FINISHED = 'source/finished';
