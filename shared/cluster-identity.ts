/** A cluster's identity, and its forms in messages and files. */

export interface ClusterIdentity {
  /** Sixteen random hexadecimal digits. Each datacenter has its own. */
  readonly id: string;
  /** When the ID was chosen, by the leader's wall clock; 0 if unknown. It takes no part in comparisons. */
  readonly createdMs: number;
  /** The number of manual recoveries. Each one forks the cluster. */
  readonly recoveries: number;
  /** Tells separate recoveries with the same count apart. 0 without one. */
  readonly survivors: number;
}

/** In a gateway's request, the cluster that it is meant for. In a pool listing, the agent's `ClusterReport`. */
export const CLUSTER_HEADER = 'x-proconsul-cluster';
/** In the leader's pool listing, the JSON list of the IDs of the clusters whose data was restored or reclaimed into its own. */
export const ANCESTORS_HEADER = 'x-proconsul-cluster-ancestors';
/** Misdirected Request: the agent belongs to another cluster, and has applied nothing. */
export const WRONG_CLUSTER_STATUS = 421;

/** The identity that an agent advertises. `empty` is a server without data, or with an uncommitted recovery. */
export type ClusterReport = ClusterIdentity | 'empty';

export function isSameCluster(a: ClusterIdentity, b: ClusterIdentity): boolean {
  return a.id === b.id && a.recoveries === b.recoveries && a.survivors === b.survivors;
}

/** The name in messages and flags: the ID, followed by `.COUNT.HASH` after a recovery. */
export function clusterName({ id, recoveries, survivors }: ClusterIdentity): string {
  return recoveries === 0 ? id : `${id}.${recoveries}.${survivors}`;
}

/** @returns undefined unless the text is a result of `clusterName`, or `ID.0.0` */
export function parseClusterName(text: string): ClusterIdentity | undefined {
  const [id, ...recovery] = text.split('.');
  const identity = parseIdentity(`${id}.0.${recovery.length === 0 ? '0.0' : recovery.join('.')}`);
  return identity?.recoveries === 0 && identity.survivors !== 0 ? undefined : identity;
}

export function describeCluster(identity: ClusterIdentity): string {
  return `cluster ${clusterName(identity)}`;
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

/** @param aliveMs a time at which the cluster ran, by the servers' wall clock. Only 0.6.0 reads it. */
export function formatReport(identity: ClusterIdentity, aliveMs = identity.createdMs): string {
  return `${formatIdentity(identity)} ${Math.floor(aliveMs)}`;
}

/** @returns undefined unless the text is `empty` or a result of `formatReport` */
export function parseReport(text: string | undefined): ClusterReport | undefined {
  return text === 'empty' ? text : parseIdentity(text?.split(' ')[0]);
}
