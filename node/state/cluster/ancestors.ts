/** The clusters whose data this one has received by a restore or an operator's reclaim. Gateways do not return to them. */

import { clusterLevel } from '../cluster-level.ts';
import type { Tables } from '../tables.ts';
import { clusterIdentity } from './cluster-identity.ts';

const LEVEL = 10;
/** Of the entries in `tables.indexes`. */
const PREFIX = 'ancestor.';
/** Any caller that may register a service can name a cluster. */
const MAX_BY_RECLAIM = 32;

/** @returns their IDs; undefined while the protocol level records none */
export function ancestorsOf(tables: Tables): string[] | undefined {
  if (clusterLevel(tables) < LEVEL) return undefined;
  const ids: string[] = [];
  tables.indexes.scanPrefix(PREFIX, (_, key) => void ids.push(key.slice(PREFIX.length)));
  return ids;
}

export function noteReclaim(tables: Tables, id: string): void {
  const count = ancestorsOf(tables)?.length ?? MAX_BY_RECLAIM;
  if (count < MAX_BY_RECLAIM && /^[0-9a-f]{16}$/.test(id)) tables.indexes.set(PREFIX + id, 1);
}

/** Call while `restored` still has the snapshot's identity. It keeps the snapshot's own ancestors. */
export function noteRestore(tables: Tables, restored: Tables): void {
  const earlier = ancestorsOf(tables);
  if (earlier === undefined) return;
  for (const id of [...earlier, clusterIdentity(restored)?.id])
    if (id !== undefined && id !== clusterIdentity(tables)?.id) restored.indexes.set(PREFIX + id, 1);
}
