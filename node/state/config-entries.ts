/** Stores configuration entries verbatim, by kind and name. */

import { createHash } from 'node:crypto';
import type { ConfigEntry, ConfigEntryDefinition } from '../../shared/model/config-entry.ts';
import type { HistoryEntry } from '../../shared/model/history.ts';
import type { Uint64 } from '../../shared/model/schema.ts';
import { asUint64 } from '../lib/go-json.ts';
import type { Change } from './change.ts';
import { compoundKey, exactKey, keysUnder, nameKey } from './collections/byte-text.ts';
import { intern, internDeep } from './collections/interning.ts';
import { record } from './history/history.ts';
import { type QueryResult, resultFrom } from './query-result.ts';
import { raiseTable } from './table-indexes.ts';
import type { Tables } from './tables.ts';
import { topic } from './topics.ts';

/** @returns false when `ifModifyIndex` is given and is not the current one (0 means: none stored yet) */
export function setConfigEntry(
  change: Change,
  definition: ConfigEntryDefinition,
  ifModifyIndex: number | bigint | undefined,
): boolean {
  const { tables, index } = change;
  const existing = tables.configEntries.get(entryKey(definition.Kind, definition.Name));
  if (ifModifyIndex !== undefined && Number(ifModifyIndex) !== (existing?.ModifyIndex ?? 0)) return false;
  const Hash = hashOf(definition);
  storeConfigEntry(tables, {
    ...internDeep(definition),
    Hash,
    CreateIndex: existing?.CreateIndex ?? index,
    ModifyIndex: index,
  });
  touchEntries(change);
  if (existing?.Hash !== Hash)
    recordHistory(change, existing === undefined ? 'created' : 'changed', definition);
  return true;
}

/** A deterministic 64-bit content hash. */
export function hashOf(definition: ConfigEntryDefinition): Uint64 {
  const digest = createHash('sha256').update(JSON.stringify(definition)).digest();
  return asUint64(digest.readBigUInt64BE());
}

/**
 * Removes an entry if it exists.
 *
 * @returns false if `ifModifyIndex` is given and does not match
 */
export function deleteConfigEntry(
  change: Change,
  kind: string,
  name: string,
  ifModifyIndex?: number | bigint,
): boolean {
  const { configEntries } = change.tables;
  const existing = configEntries.get(entryKey(kind, name));
  if (existing === undefined) return true;
  if (ifModifyIndex !== undefined && Number(ifModifyIndex) !== existing.ModifyIndex) return false;
  configEntries.delete(entryKey(kind, name));
  change.tables.configReplicas.delete(entryKey(kind, name));
  touchEntries(change);
  recordHistory(change, 'deleted', existing);
  return true;
}

/** Records history. Entries about a service can also be found by the service's name. */
function recordHistory(
  change: Change,
  action: HistoryEntry['Action'],
  { Kind: kind, Name: name }: ConfigEntryDefinition,
): void {
  const Service = kind.startsWith('service-') || kind.endsWith('-gateway') ? intern(name) : '';
  record(change, 'config', action, { Key: intern(`${kind}/${name}`), Service });
}

/** Gives an entry from a 0.1.0 snapshot the `Hash` that replaying its log command would give it. */
export function withHash(entry: ConfigEntry): ConfigEntry {
  const { CreateIndex, Hash, ModifyIndex, ...definition } = entry;
  return Hash === undefined ? { ...definition, Hash: hashOf(definition), CreateIndex, ModifyIndex } : entry;
}

export function storeConfigEntry(tables: Tables, entry: ConfigEntry): void {
  tables.configEntries.set(entryKey(entry.Kind, entry.Name), entry);
}

/** The value is null if the entry does not exist. */
export function configEntry(tables: Tables, kind: string, name: string): QueryResult<ConfigEntry | null> {
  const found = tables.configEntries.get(entryKey(kind, name)) ?? null;
  return resultFrom(['config-entries'], [topic.configEntries], found);
}

/** All entries of a kind, ordered by name. */
export function configEntriesOfKind(tables: Tables, kind: string): QueryResult<ConfigEntry[]> {
  const found = tables.configEntries.values(keysUnder(exactKey(kind)));
  return resultFrom(['config-entries'], [topic.configEntries], found);
}

export function allConfigEntries(tables: Tables): QueryResult<ConfigEntry[]> {
  return resultFrom(['config-entries'], [topic.configEntries], tables.configEntries.values());
}

function touchEntries({ tables, watches, index }: Change): void {
  raiseTable(tables, 'config-entries', index);
  watches.touch(topic.configEntries);
}

export function entryKey(kind: string, name: string): string {
  return compoundKey(exactKey(kind), nameKey(name));
}
