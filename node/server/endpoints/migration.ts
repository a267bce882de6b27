/** `Migration.*`: the state that `import -mirror` and `move` share. */

import { badRequest } from '../../../shared/errors.ts';
import {
  homeOf,
  type KeyHome,
  type MigrationOutcome,
  type MigrationUpdate,
} from '../../../shared/model/migration.ts';
import { migrationGet, migrationLedger, migrationUpdate } from '../../rpc/endpoints.ts';
import { type Change, Refusal, RolledBack } from '../../state/change.ts';
import { byteText, fromByteText } from '../../state/collections/byte-text.ts';
import { ALL } from '../../state/collections/ordered-map.ts';
import { packBytes } from '../../state/collections/packed-bytes.ts';
import { MIGRATION_KEY, migrationOf } from '../../state/kv/key-homes.ts';
import { copyKey, hasLockDelay } from '../../state/kv/kv.ts';
import { resultFrom } from '../../state/query-result.ts';
import { raiseTable } from '../../state/table-indexes.ts';
import { topic } from '../../state/topics.ts';
import { logCommand } from '../commands/commands.ts';
import { readFromTables, writeByCommand } from './define.ts';

/** Every write to a key scans the rules. */
const MAX_HOMES = 256;
const MAX_ITEMS = 1024;

const update = logCommand('migration-update', applyUpdate);

export const migrationHandlers = [
  readFromTables(migrationGet, (tables) => resultFrom(['migration'], [topic.migration], migrationOf(tables))),
  readFromTables(migrationLedger, ({ migrationLedger: ledger }) => {
    const entries = [...ledger.snapshot().entries()].map(([name, Value]) => ({
      Name: fromByteText(name),
      Value,
    }));
    return resultFrom(['migration'], [topic.migration], entries, ledger.bytes);
  }),
  writeByCommand(migrationUpdate, [update], (args) => {
    if ((args.Homes?.length ?? 0) > MAX_HOMES)
      throw badRequest(`At most ${MAX_HOMES} prefixes can have a home of their own: move a shorter prefix`);
    if ([args.Ledger, args.Keys, args.Report?.Problems].some((items = []) => items.length > MAX_ITEMS))
      throw badRequest(`A list of an update holds at most ${MAX_ITEMS} items`);
    return update(args);
  }),
];

function applyUpdate(change: Change, given: MigrationUpdate): MigrationOutcome {
  const { index, nowMs, tables, watches } = change;
  const before = migrationOf(tables);
  const { End, Report, Source = before.Source } = given;
  const Importer = End === undefined ? (given.Importer ?? before.Importer) : '';
  const Homes = End === 'finish' ? [] : given.Homes;
  if ((given.IfImporter ?? before.Importer) !== before.Importer) return 'superseded';
  if ((given.IfHomesIndex ?? before.HomesIndex) !== before.HomesIndex) return 'stale';
  for (const { Delete, Flags: flags, Index, Key: key, Value } of given.Keys ?? []) {
    const isHome = homeOf(before.Homes, key).Home === 'proconsul';
    if (isHome || (tables.kv.get(byteText(key))?.modifyIndex ?? 0) !== Index) throw new RolledBack('stale');
    copyKey(change, key, Delete ? undefined : { key, flags, value: packBytes(Value ?? new Uint8Array(0)) });
  }
  if (Homes !== undefined) requireNoLocksAway(change, Homes);
  if (End === 'finish') tables.migrationLedger.deleteRange(ALL);
  for (const { Name, Value } of given.Ledger ?? [])
    if (Value === '') tables.migrationLedger.delete(byteText(Name));
    else tables.migrationLedger.set(byteText(Name), Value);
  const after = {
    ...before,
    Importer,
    Source,
    ...(Homes && { Homes, HomesIndex: index, Refusal: given.Refusal ?? '' }),
    ...(Report && { ...Report, SeenMs: nowMs }),
  };
  if (Importer === '' && after.Homes.length === 0) tables.migration.delete(MIGRATION_KEY);
  else tables.migration.set(MIGRATION_KEY, after);
  raiseTable(tables, 'migration', index);
  watches.touch(topic.migration);
  return 'applied';
}

/**
 * Keeps the invariant that this cluster holds locks only on keys whose home it is. During a lock delay the last
 * holder may still be working.
 *
 * @throws Refusal
 */
function requireNoLocksAway({ nowMs, tables }: Change, homes: readonly KeyHome[]): void {
  const isAway = (key: string) => homeOf(homes, key).Home !== 'proconsul';
  const held = tables.kvBySession.values().find(({ key }) => isAway(key));
  if (held !== undefined)
    throw new Refusal(
      `the lock ${JSON.stringify(held.key)} is held in the new cluster by session ${held.session}`,
    );
  const delayed = [...tables.lockDelays.snapshot().entries()]
    .map(([key]) => fromByteText(key))
    .find((key) => isAway(key) && hasLockDelay(tables, key, nowMs));
  if (delayed !== undefined)
    throw new Refusal(`the lock ${JSON.stringify(delayed)} is in its lock delay: try again within a minute`);
}
