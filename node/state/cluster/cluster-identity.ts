/** The cluster's identity in the replicated state. */

import type { ClusterIdentity } from '../../../shared/cluster-identity.ts';
import type { Tables } from '../tables.ts';

const KEY = 'identity';

/** Undefined until a leader at protocol level 6 has committed one. */
export function clusterIdentity(tables: Tables): ClusterIdentity | undefined {
  return tables.identity.get(KEY);
}

/** The first ID is final, and the recovery count only rises. */
export function storeIdentity(
  tables: Tables,
  { id, createdMs, recoveries, survivors }: ClusterIdentity,
): void {
  const before = clusterIdentity(tables);
  if (before === undefined || (id === before.id && recoveries > before.recoveries))
    tables.identity.set(KEY, { id, createdMs, recoveries, survivors });
}

/** A restored snapshot must not make a cluster the twin of the one that saved it. */
export function keepIdentity(tables: Tables, restored: Tables): void {
  const identity = clusterIdentity(tables);
  restored.identity.clear();
  if (identity !== undefined) storeIdentity(restored, identity);
}
