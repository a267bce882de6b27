/** The rule by which client agents and gateways leave their cluster for one that has replaced it. */

import {
  type ClusterIdentity,
  clusterName,
  formatIdentity,
  isSameCluster,
  parseIdentity,
} from './cluster-identity.ts';

/** The cluster state that a client agent or gateway stores. */
export interface KnownCluster {
  readonly identity: ClusterIdentity;
  /** The `serverKeys` of its servers. */
  readonly ownServers?: readonly string[];
  /** The names of the clusters that had a leader at the same time as the member's own. */
  readonly rivals?: readonly string[];
  /** The IDs of the member's earlier clusters. These never become rivals, because their disks may return one by one. */
  readonly formerIds?: readonly string[];
  /** The names of the clusters that a gateway has left while they were silent, the earliest first. */
  readonly left?: readonly string[];
}

/** An agent's own response to a survey. */
export interface Sighting {
  /** Undefined for a release without identities, which every member accepts. */
  readonly identity: ClusterIdentity | undefined;
  readonly hasLeader: boolean;
  /** Empty for a client agent. */
  readonly serverKeys: readonly string[];
  /** It was found through a configured address, or in the place of one of the member's own servers. */
  readonly isAtHome: boolean;
}

/** Servers that still respond get this long to elect a leader, so that an election sends no member to a recovered copy. */
const ELECTION_MS = 15_000;
const MAX_REMEMBERED = 32;

/** A server is recognized by its place, which outlasts its disk, or by its node ID, which outlasts its address. */
export function serverKeys(name: string, address: string, nodeId: string | undefined): [string, ...string[]] {
  return [`${name}@${address}`, ...(nodeId ? [nodeId] : [])];
}

export function withServers(known: KnownCluster, keys: readonly string[]): KnownCluster {
  return { ...known, ownServers: remember(known.ownServers, keys) };
}

export function isOwn(known: KnownCluster, { identity }: Sighting): boolean {
  return identity === undefined || isSameCluster(known.identity, identity);
}

/**
 * @param leaderlessMs for how long the member has found no leader of its own cluster
 * @returns what to store from now on, with another identity if the member moves
 */
export function afterSurvey(
  before: KnownCluster,
  sightings: readonly Sighting[],
  leaderlessMs: number,
): KnownCluster {
  const own = sightings.filter((sighting) => isOwn(before, sighting));
  const known = withServers(before, keysOf(own));
  const others = otherClusters(known, sightings);
  const hasOwnServer = ({ agents }: OtherCluster) =>
    keysOf(agents).some((key) => known.ownServers?.includes(key));
  const led = own.filter(({ hasLeader }) => hasLeader);
  // An upgraded cluster gets its identity while it runs, so an agent that lags behind may report the same leader.
  const isConfirmed = keysOf(led.filter(({ identity }) => identity !== undefined)).length > 0;
  if (led.length > 0)
    return others.filter((other) => isConfirmed || !hasOwnServer(other)).reduce(withRival, known);
  const isSilent = keysOf(own).length === 0;
  const next = others.find((other) => {
    const { identity, agents } = other;
    const laterBy = identity.id === known.identity.id ? identity.recoveries - known.identity.recoveries : 0;
    const isLost = isSilent || (laterBy > 0 && leaderlessMs >= ELECTION_MS);
    const isRival = laterBy < 0 || known.rivals?.includes(clusterName(identity));
    return isLost && agents.some(({ isAtHome }) => isAtHome) && (!isRival || hasOwnServer(other));
  });
  return next === undefined ? known : movedTo(known, next);
}

/** Leaves a cluster that has a leader, which makes it a rival. */
export function returnedTo(
  known: KnownCluster,
  identity: ClusterIdentity,
  sightings: readonly Sighting[],
): KnownCluster {
  const agents = sightings.filter((each) => each.identity && isSameCluster(each.identity, identity));
  return movedTo(
    { ...known, rivals: remember(known.rivals, [clusterName(known.identity)]) },
    { identity, agents },
  );
}

/** The JSON form of a `KnownCluster`. 0.6.0 requires `aliveMs`. */
export function storedCluster({
  identity,
  ownServers,
  rivals,
  formerIds,
  left,
}: KnownCluster): Record<string, unknown> {
  return {
    identity: formatIdentity(identity),
    aliveMs: identity.createdMs,
    ownServers,
    rivals,
    formerIds,
    left,
  };
}

/** @returns undefined unless the value is a result of `storedCluster` */
export function parseStoredCluster(stored: unknown): KnownCluster | undefined {
  const fields: Record<string, unknown> = Object(stored);
  const identity = parseIdentity(fields.identity);
  const list = (value: unknown) => (Array.isArray(value) ? value.map(String) : []);
  return (
    identity && {
      identity,
      ownServers: list(fields.ownServers),
      rivals: list(fields.rivals),
      formerIds: list(fields.formerIds),
      ...(fields.left !== undefined && { left: list(fields.left) }),
    }
  );
}

interface OtherCluster {
  readonly identity: ClusterIdentity;
  readonly agents: readonly Sighting[];
}

/** Those with a leader, the most recoveries first. */
function otherClusters(known: KnownCluster, sightings: readonly Sighting[]): OtherCluster[] {
  const byName = new Map<string, OtherCluster>();
  for (const sighting of sightings) {
    const { identity } = sighting;
    if (identity === undefined || isOwn(known, sighting)) continue;
    const name = clusterName(identity);
    byName.set(name, { identity, agents: [...(byName.get(name)?.agents ?? []), sighting] });
  }
  return [...byName.values()]
    .filter(({ agents }) => agents.some(({ hasLeader }) => hasLeader))
    .sort((a, b) => b.identity.recoveries - a.identity.recoveries);
}

/** The servers that a rival has now, such as copies, are no evidence later that it has replaced the own cluster. */
function withRival(known: KnownCluster, { identity, agents }: OtherCluster): KnownCluster {
  if (identity.id !== known.identity.id && known.formerIds?.includes(identity.id)) return known;
  const lost = keysOf(agents);
  return {
    ...known,
    ownServers: (known.ownServers ?? []).filter((key) => !lost.includes(key)),
    rivals: remember(known.rivals, [clusterName(identity)]),
  };
}

function movedTo(known: KnownCluster, { identity, agents }: OtherCluster): KnownCluster {
  return {
    identity,
    ownServers: remember([], keysOf(agents)),
    rivals: (known.rivals ?? []).filter((name) => name !== clusterName(identity)),
    formerIds: remember(known.formerIds, [known.identity.id]),
  };
}

function keysOf(sightings: readonly Sighting[]): string[] {
  return sightings.flatMap((sighting) => sighting.serverKeys);
}

/** A full list keeps both ends, so that no number of empty starts displaces the real cluster. */
function remember(list: readonly string[] | undefined, added: readonly string[]): string[] {
  const all = [...new Set([...(list ?? []), ...added])];
  return all.toSpliced(MAX_REMEMBERED / 2, Math.max(0, all.length - MAX_REMEMBERED));
}
