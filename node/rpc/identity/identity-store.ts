/** Persists an agent's cluster identity. */

import { type ClusterIdentity, formatIdentity, parseIdentity } from '../../../shared/cluster-identity.ts';
import { type KnownCluster, parseStoredCluster, storedCluster } from '../../../shared/cluster-succession.ts';
import { parseJsonFile } from '../../../shared/formats/json-file.ts';

export interface IdentityRecord extends KnownCluster {
  /** A server's identity after a recovery that no leader has committed yet. */
  readonly recovering?: ClusterIdentity | undefined;
  /** The RPC addresses of a client agent's servers. Gossip forgets them when the agent leaves. */
  readonly servers?: readonly string[] | undefined;
  /** The server was moved to this cluster. It waits for its log instead of bootstrapping another. */
  readonly isMoved?: boolean | undefined;
}

export interface IdentityStore {
  /** @throws Error with the path and a remedy if the record is damaged */
  load(): Promise<IdentityRecord | undefined>;
  /** Durable once it resolves. Undefined removes the record. */
  save(record: IdentityRecord | undefined): Promise<void>;
}

export function encodeRecord(record: IdentityRecord): string {
  const { recovering, servers, isMoved } = record;
  return JSON.stringify({
    ...storedCluster(record),
    recovering: recovering && formatIdentity(recovering),
    servers,
    // The file format's name for `isMoved`. Renaming it would lose the flag in existing files.
    wasDropped: isMoved === true,
  });
}

/** @throws Error */
export function decodeRecord(text: string): IdentityRecord {
  const stored: Record<string, unknown> = Object(parseJsonFile(text, 'cluster.json'));
  const known = parseStoredCluster(stored);
  const recovering = parseIdentity(stored.recovering);
  if (known === undefined || (recovering === undefined && stored.recovering !== undefined))
    throw new Error('does not hold a cluster identity');
  const servers = Array.isArray(stored.servers) ? stored.servers.map(String) : undefined;
  return { ...known, recovering, servers, isMoved: stored.wasDropped === true };
}
