/** The one cluster that a gateway uses. Every request names it, so that no agent of another cluster serves one. */

import {
  CLUSTER_HEADER,
  type ClusterIdentity,
  clusterName,
  describeCluster,
  formatIdentity,
  isSameCluster,
  parseClusterName,
  WRONG_CLUSTER_STATUS,
} from '../../shared/cluster-identity.ts';
import { afterSurvey, isOwn, type KnownCluster, returnedTo } from '../../shared/cluster-succession.ts';
import type { Clock } from '../../shared/env.ts';
import type { Logger } from '../../shared/log.ts';
import { derivedHeaders } from '../http/headers.ts';
import { errorText, type HeaderList, type UpstreamResponse } from '../http/message.ts';
import { clusterToReturnTo, type GatewaySighting, leftAfterMove } from './cluster-return.ts';
import { type ListedAgent, POOL_PATH, type PoolListing } from './pool-listing.ts';
import { MAX_FOREIGN } from './takeover.ts';
import { type Transport, UpstreamError } from './transport.ts';

/** The interval between surveys while the cluster has a leader. */
export const SURVEY_MS = 30_000;

export interface ClusterSwitch {
  readonly former: ClusterIdentity;
  /** The gateway has undone an earlier switch, so the cluster that it left is no predecessor. */
  readonly isReturn: boolean;
}

export class ClusterChoice {
  readonly #pinnedId: string | undefined;
  readonly #clock: Clock;
  readonly #logger: Logger;
  /** The other cluster that each URL last reported, and when. */
  readonly #foreign = new Map<string, { readonly name: string; readonly atMs: number }>();
  #lastLed: readonly ListedAgent[] | undefined;
  #known: KnownCluster | undefined;
  #leaderlessSinceMs: number | undefined;
  #header = '';
  #withHeader: ((headers: HeaderList) => HeaderList) | undefined;

  /** @param pinnedId the only cluster to use; a bare ID includes its recoveries. Without it, the first one is used until a successor replaces it. */
  constructor(pinnedId: string | undefined, clock: Clock, logger: Logger) {
    this.#pinnedId = pinnedId;
    this.#clock = clock;
    this.#logger = logger;
    const pinned = parseClusterName(pinnedId ?? '');
    if (pinned !== undefined) this.#name(pinned);
  }

  get known(): KnownCluster | undefined {
    return this.#known;
  }

  /** The cluster's live agents when it last had a leader. Later listings may come from an agent that is cut off. */
  members(): readonly ListedAgent[] | undefined {
    return this.#lastLed?.filter(({ isAlive }) => isAlive);
  }

  /** The number of agents that have recently reported another cluster. */
  foreignAgents(): number {
    const oldestMs = this.#clock.monotonicMs() - 2 * SURVEY_MS;
    for (const [url, { atMs }] of this.#foreign) if (atMs < oldestMs) this.#foreign.delete(url);
    return this.#foreign.size;
  }

  /** Resumes the choice from before a restart. */
  resume(known: KnownCluster | undefined): void {
    if (known !== undefined && this.#known === undefined && this.#isAllowed(known.identity))
      this.#choose(known);
  }

  /** Whether to use the listing of the agent at `url`. Consul and older releases report no cluster. */
  accepts(url: string, { agents, cluster, hasLeader, isPlain }: PoolListing): boolean {
    const known = this.#known;
    if (cluster === undefined) return this.#pinnedId === undefined || known !== undefined;
    if (cluster === 'empty') return this.#header === '';
    if (!this.#isAllowed(cluster) || (known !== undefined && !isSameCluster(known.identity, cluster))) {
      this.#report(url, cluster);
      return false;
    }
    this.#foreign.delete(url);
    if (hasLeader) this.#leaderlessSinceMs = undefined;
    if (hasLeader && !isPlain) this.#lastLed = agents;
    if (known === undefined) this.#choose({ identity: cluster });
    return true;
  }

  /** Without a cluster, takes that of the first listing, or its latest recovery that has a leader. */
  chooseAmong(listings: readonly PoolListing[]): void {
    const found = listings.flatMap(({ cluster, hasLeader }) =>
      typeof cluster === 'object' && this.#isAllowed(cluster) ? { identity: cluster, hasLeader } : [],
    );
    const [best] = found
      .filter(({ identity }) => identity.id === found[0]?.identity.id)
      .sort(
        (a, b) => Number(b.hasLeader) - Number(a.hasLeader) || b.identity.recoveries - a.identity.recoveries,
      );
    this.resume(best && { identity: best.identity });
  }

  /** Whether the agent has recently reported another cluster. */
  isForeign(url: string): boolean {
    return this.#foreign.has(url);
  }

  /** The URLs that have recently reported that other cluster. */
  urlsOf(identity: ClusterIdentity): Set<string> {
    const wanted = clusterName(identity);
    return new Set([...this.#foreign].flatMap(([url, { name }]) => (name === wanted ? url : [])));
  }

  /** @returns undefined if the gateway stays with its cluster */
  surveyed(sightings: readonly GatewaySighting[], seedCount = 0): ClusterSwitch | undefined {
    const before = this.#known;
    if (before === undefined) return undefined;
    const nowMs = this.#clock.monotonicMs();
    const sinceMs = this.#leaderlessSinceMs ?? nowMs;
    const allowed = sightings.filter(({ identity }) => identity === undefined || this.#isAllowed(identity));
    const serverCount = this.members()?.filter(({ role }) => role === 'server').length ?? 0;
    const original = clusterToReturnTo(before, allowed, serverCount, seedCount);
    const known = original
      ? returnedTo(before, original, allowed)
      : afterSurvey(before, allowed, nowMs - sinceMs);
    this.#leaderlessSinceMs = allowed.some((each) => each.hasLeader && isOwn(known, each))
      ? undefined
      : sinceMs;
    if (isSameCluster(known.identity, before.identity)) {
      this.#choose(known);
      return undefined;
    }
    const isReturn = original !== undefined;
    const hasLeftNone = isReturn && !before.left?.length;
    this.#choose({ ...known, left: hasLeftNone ? [] : leftAfterMove(before, known.identity) });
    const [next, former] = [describeCluster(known.identity), describeCluster(before.identity)];
    this.#logger.warn(
      isReturn
        ? `returning to ${next}, which has a leader again. Writes since the switch are only in ${former}. To use that one, restart this gateway with -cluster-id=${exactName(before.identity)}`
        : `${next} has replaced ${former}`,
    );
    this.#foreign.clear();
    this.#lastLed = undefined;
    return { former: before.identity, isReturn };
  }

  /** Makes an agent of another cluster look unreachable, except to polls. */
  fence(transport: Transport): Transport {
    return {
      ...transport,
      send: (url, request) =>
        this.#withHeader === undefined || request.target === POOL_PATH
          ? transport.send(url, request)
          : transport
              .send(url, { ...request, headers: this.#withHeader(request.headers) })
              .then(unlessMisdirected),
    };
  }

  #isAllowed(identity: ClusterIdentity): boolean {
    return [undefined, identity.id, exactName(identity)].includes(this.#pinnedId);
  }

  #choose(known: KnownCluster): void {
    this.#known = known;
    this.#name(known.identity);
  }

  #name(identity: ClusterIdentity): void {
    const header = formatIdentity(identity);
    if (header === this.#header) return;
    this.#header = header;
    this.#withHeader = derivedHeaders((headers) => [CLUSTER_HEADER, header, ...headers]);
  }

  #report(url: string, identity: ClusterIdentity): void {
    if (this.foreignAgents() >= MAX_FOREIGN) return;
    const own = this.#known ? describeCluster(this.#known.identity) : `cluster ${this.#pinnedId}`;
    if (!this.#foreign.has(url))
      this.#logger.error(
        `ignoring an agent of ${describeCluster(identity)}, because this gateway uses ${own}. If it stays with the wrong one, restart it with -cluster-id=${exactName(identity)}`,
        { url },
      );
    this.#foreign.set(url, { name: clusterName(identity), atMs: this.#clock.monotonicMs() });
  }
}

function exactName({ id, recoveries, survivors }: ClusterIdentity): string {
  return `${id}.${recoveries}.${survivors}`;
}

function unlessMisdirected(response: UpstreamResponse): UpstreamResponse | Promise<never> {
  if (response.status !== WRONG_CLUSTER_STATUS) return response;
  return errorText(response).then((text) => Promise.reject(new UpstreamError('not-sent', text)));
}
