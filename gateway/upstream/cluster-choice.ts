/** The one cluster that a gateway uses. Every request names it, so that no agent of another cluster serves one. */

import {
  CLUSTER_HEADER,
  type ClusterIdentity,
  describeCluster,
  formatIdentity,
  type KnownCluster,
  relationOf,
  succession,
  WRONG_CLUSTER_STATUS,
} from '../../shared/cluster-identity.ts';
import type { Clock } from '../../shared/env.ts';
import type { Logger } from '../../shared/log.ts';
import { derivedHeaders } from '../http/headers.ts';
import { errorText, type HeaderList, type UpstreamResponse } from '../http/message.ts';
import { POOL_PATH, type PoolListing } from './pool-listing.ts';
import { type Transport, UpstreamError } from './transport.ts';

/** How often the configured agents that the pool lacks are asked for their cluster. */
export const SURVEY_MS = 30_000;
const MAX_FOREIGN = 256;

export class ClusterChoice {
  readonly #pinnedId: string | undefined;
  readonly #clock: Clock;
  readonly #logger: Logger;
  /** When each URL last reported another cluster. */
  readonly #foreign = new Map<string, number>();
  #known: KnownCluster | undefined;
  #header = '';
  #withHeader: ((headers: HeaderList) => HeaderList) | undefined;

  /** @param pinnedId the only cluster to use. Without it, the first one is used until a successor replaces it. */
  constructor(pinnedId: string | undefined, clock: Clock, logger: Logger) {
    this.#pinnedId = pinnedId;
    this.#clock = clock;
    this.#logger = logger;
    if (pinnedId !== undefined) this.#name({ id: pinnedId, createdMs: 0, recoveries: 0, survivors: 0 });
  }

  get known(): KnownCluster | undefined {
    return this.#known;
  }

  /** The number of agents that have recently reported another cluster, or the time before a recovery. */
  foreignAgents(): number {
    const oldestMs = this.#clock.monotonicMs() - 2 * SURVEY_MS;
    for (const [url, atMs] of this.#foreign) if (atMs < oldestMs) this.#foreign.delete(url);
    return this.#foreign.size;
  }

  /** Resumes the choice from before a restart. */
  resume(known: KnownCluster | undefined): void {
    if (known !== undefined && this.#known === undefined && this.#isAllowed(known.identity))
      this.#choose(known);
  }

  /** Whether to use the listing of the agent at `url`. Consul and older releases report no cluster. */
  accepts(url: string, { cluster, hasLeader }: PoolListing): boolean {
    const known = this.#known;
    if (cluster === undefined) return this.#pinnedId === undefined || known !== undefined;
    if (cluster === 'empty') return this.#header === '';
    const relation = known ? relationOf(known.identity, cluster.identity) : 'same';
    if (relation === 'foreign' || relation === 'outdated' || !this.#isAllowed(cluster.identity)) {
      this.#report(url, cluster.identity);
      return false;
    }
    this.#foreign.delete(url);
    // Only a current report may lower the time, after a server's clock has been corrected.
    const aliveMs = hasLeader ? cluster.aliveMs : Math.max(cluster.aliveMs, known?.aliveMs ?? 0);
    this.#choose({ ...known, identity: cluster.identity, aliveMs });
    return true;
  }

  /** Call with a refused listing once no server of the chosen cluster responds. @returns whether its cluster took over */
  follows({ cluster, hasLeader, isHidden }: PoolListing): boolean {
    const known = this.#known;
    if (
      known === undefined ||
      typeof cluster !== 'object' ||
      !(hasLeader || isHidden) ||
      !this.#isAllowed(cluster.identity)
    )
      return false;
    const next = succession(known, cluster.identity);
    if (next === undefined) return false;
    this.#logger.warn(`${describeCluster(next.identity)} has replaced ${describeCluster(known.identity)}`);
    this.#foreign.clear();
    this.#choose(next);
    return true;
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

  #isAllowed({ id }: ClusterIdentity): boolean {
    return this.#pinnedId === undefined || id === this.#pinnedId;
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
        `ignoring an agent of ${describeCluster(identity)}, because this gateway uses ${own}`,
        { url },
      );
    this.#foreign.set(url, this.#clock.monotonicMs());
  }
}

function unlessMisdirected(response: UpstreamResponse): UpstreamResponse | Promise<never> {
  if (response.status !== WRONG_CLUSTER_STATUS) return response;
  return errorText(response).then((text) => Promise.reject(new UpstreamError('not-sent', text)));
}
