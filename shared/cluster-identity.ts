/** A cluster's identity, and the rules by which agents and gateways tell their own cluster from others. */

export interface ClusterIdentity {
  /** Sixteen random hexadecimal digits. Each datacenter has its own. */
  readonly id: string;
  /** When the ID was chosen, by the leader's wall clock. */
  readonly createdMs: number;
  /** The number of manual quorum recoveries. */
  readonly recoveries: number;
  /** A hash of the servers or log that the last recovery kept, which tells separate recoveries apart. 0 without one. */
  readonly survivors: number;
}

/** In a gateway's request, the cluster that it is meant for. In a pool listing, the agent's `ClusterReport`. */
export const CLUSTER_HEADER = 'x-proconsul-cluster';
/** Misdirected Request: the agent belongs to another cluster, and has applied nothing. */
export const WRONG_CLUSTER_STATUS = 421;

/** The cluster identity that an agent advertises. */
export type ClusterReport =
  /** `aliveMs` is when a server was last known to run, by the servers' wall clock. */
  | { readonly identity: ClusterIdentity; readonly aliveMs: number }
  /** A server that started without data and belongs to no cluster yet. */
  | 'empty';

/** How another member's identity relates to one's own. */
export type Relation =
  | 'same'
  /** It has missed a recovery. */
  | 'outdated'
  /** It knows of a later recovery. */
  | 'recovered'
  | 'foreign';

export function relationOf(own: ClusterIdentity, other: ClusterIdentity): Relation {
  if (other.id !== own.id) return 'foreign';
  if (other.recoveries < own.recoveries) return 'outdated';
  if (other.recoveries > own.recoveries) return 'recovered';
  return other.survivors === own.survivors ? 'same' : 'foreign';
}

/** The cluster identity that a client agent or gateway has stored. */
export interface KnownCluster {
  readonly identity: ClusterIdentity;
  /** See `ClusterReport`. The member's own clock plays no part, so it may be wrong. */
  readonly aliveMs: number;
  /** The cluster that this one replaced, which returns if its disks were only detached. */
  readonly predecessor?: ClusterIdentity | undefined;
}

/**
 * Decides whether to follow a foreign cluster once none of the known one's servers is alive.
 *
 * @returns what to remember from now on, or undefined if the two clusters have existed side by side
 */
export function succession(known: KnownCluster, identity: ClusterIdentity): KnownCluster | undefined {
  const { aliveMs, predecessor } = known;
  if (predecessor !== undefined && ['same', 'recovered'].includes(relationOf(predecessor, identity)))
    return { identity, aliveMs };
  if (identity.id === known.identity.id || identity.createdMs <= aliveMs) return undefined;
  return { identity, aliveMs: identity.createdMs, predecessor: known.identity };
}

/** For messages: `cluster 5f0c2a9e41d7b368`, with its last recovery if there was one. */
export function describeCluster({ id, recoveries, survivors }: ClusterIdentity): string {
  return recoveries === 0 ? `cluster ${id}` : `cluster ${id} (recovery ${recoveries}.${survivors})`;
}

export function formatIdentity({ id, createdMs, recoveries, survivors }: ClusterIdentity): string {
  return `${id}.${createdMs}.${recoveries}.${survivors}`;
}

/** @returns undefined unless the value is a result of `formatIdentity` */
export function parseIdentity(text: unknown): ClusterIdentity | undefined {
  const match = typeof text === 'string' && /^([0-9a-f]{16})\.(\d{1,15})\.(\d{1,9})\.(\d{1,10})$/.exec(text);
  if (!match) return undefined;
  const [, id = '', createdMs, recoveries, survivors] = match;
  return { id, createdMs: Number(createdMs), recoveries: Number(recoveries), survivors: Number(survivors) };
}

export function formatReport(report: ClusterReport): string {
  return report === 'empty' ? report : `${formatIdentity(report.identity)} ${Math.floor(report.aliveMs)}`;
}

/** @returns undefined unless the text is a result of `formatReport` */
export function parseReport(text: string | undefined): ClusterReport | undefined {
  if (text === undefined || text === 'empty') return text;
  const [first, alive = ''] = text.split(' ');
  const identity = parseIdentity(first);
  return identity && /^\d{1,15}$/.test(alive) ? { identity, aliveMs: Number(alive) } : undefined;
}

/** The JSON form of a `KnownCluster`. */
export function storedCluster({ identity, aliveMs, predecessor }: KnownCluster): Record<string, unknown> {
  return {
    identity: formatIdentity(identity),
    aliveMs,
    predecessor: predecessor && formatIdentity(predecessor),
  };
}

/** @returns undefined unless the value is a result of `storedCluster` */
export function parseStoredCluster(stored: unknown): KnownCluster | undefined {
  const { identity: text, aliveMs, predecessor }: Record<string, unknown> = Object(stored);
  const identity = parseIdentity(text);
  if (identity === undefined || typeof aliveMs !== 'number') return undefined;
  return { identity, aliveMs, predecessor: parseIdentity(predecessor) };
}
