/**
 * The config entries of a secondary datacenter that are copies of the primary's.
 *
 * Any other entry is the datacenter's *own*: it was written before entries were replicated. Replication neither replaces
 * nor removes it, and it becomes a copy once it equals the primary's.
 */

import type { ConfigEntry, ConfigEntryDefinition } from '../../shared/model/config-entry.ts';
import type { Change } from './change.ts';
import { deleteConfigEntry, entryKey, hashOf, setConfigEntry } from './config-entries.ts';
import type { Tables } from './tables.ts';

/** As in Consul, this kind exists only in the primary datacenter. */
export const UNREPLICATED_KIND = 'exported-services';

export function isOwnEntry(tables: Tables, kind: string, name: string): boolean {
  const key = entryKey(kind, name);
  return tables.configEntries.get(key) !== undefined && tables.configReplicas.get(key) === undefined;
}

/** @param primary all of the primary's replicated entries */
export function replicaChanges(
  tables: Tables,
  primary: readonly ConfigEntry[],
): { changed: ConfigEntryDefinition[]; gone: ConfigEntry[] } {
  const definitions = primary.map(
    ({ CreateIndex: _c, Hash: _h, ModifyIndex: _m, ...definition }) => definition,
  );
  const wanted = new Set(primary.map(({ Kind, Name }) => entryKey(Kind, Name)));
  return {
    changed: definitions.filter((entry) => isOutdated(tables, entry)),
    gone: tables.configEntries
      .values()
      .filter(({ Kind, Name }) => !wanted.has(entryKey(Kind, Name)) && !isOwnEntry(tables, Kind, Name)),
  };
}

export function setReplica(change: Change, entry: ConfigEntryDefinition): true {
  if (!isOutdated(change.tables, entry)) return true;
  setConfigEntry(change, entry, undefined);
  change.tables.configReplicas.set(entryKey(entry.Kind, entry.Name), true);
  return true;
}

export function deleteReplica(change: Change, kind: string, name: string): true {
  if (!isOwnEntry(change.tables, kind, name)) deleteConfigEntry(change, kind, name);
  return true;
}

/** Whether storing the primary's entry would update a copy, or turn an equal own entry into one. */
function isOutdated(tables: Tables, entry: ConfigEntryDefinition): boolean {
  const stored = tables.configEntries.get(entryKey(entry.Kind, entry.Name));
  const isEqual = String(stored?.Hash) === String(hashOf(entry));
  return isOwnEntry(tables, entry.Kind, entry.Name) ? isEqual : !isEqual;
}
