/** Asks the configured agents and the servers for their clusters, apart from polls and without affecting their health. */

import { type Sighting, serverKeys } from '../../shared/cluster-succession.ts';
import { type Clock, sleep } from '../../shared/env.ts';
import type { AwaitedServices } from './awaited-services.ts';
import { type ClusterChoice, MAX_FOREIGN, SURVEY_MS } from './cluster-choice.ts';
import { abandonRequests, type NodePool, type PoolNode } from './node-pool.ts';
import { type Get, listPool, type PoolListing } from './pool-listing.ts';
import { UpstreamError } from './transport.ts';

export interface SurveyOptions {
  readonly cluster: ClusterChoice;
  readonly pool: NodePool;
  readonly seeds: readonly string[];
  readonly get: Get;
  readonly awaited?: AwaitedServices;
  readonly product?: { wasSilent(url: string): boolean };
  readonly isLongRunning: boolean;
  readonly clock: Clock;
}

/** Whether each client agent has responded in one survey, by URL. */
type Probes = Map<string, Promise<boolean>>;

/** The intervals between surveys without a leader: once another cluster has shown itself, and until then. */
const REPLACED_MS = 500;
const LEADERLESS_MS = 5000;
/** How long the first choice waits for the other configured agents. */
export const FIRST_CHOICE_MS = 1000;
/** Bounds the agents that are asked beyond the necessary ones. A Worker has few subrequests. */
export const MAX_EXTRA_AGENTS = 4;

export class ClusterSurvey {
  readonly #options: SurveyOptions;
  #startedMs = Number.NEGATIVE_INFINITY;
  #isRunning = false;

  constructor(options: SurveyOptions) {
    this.#options = options;
  }

  /** Lets the order of the seeds decide between clusters, so that all gateways and their processes choose alike. */
  async chooseFirst(url: string, listing: PoolListing): Promise<void> {
    const { clock, cluster, isLongRunning, product, seeds } = this.#options;
    const isListed = (seed: string) =>
      seed === url ||
      listing.agents.some((agent) => agent.url === seed && agent.isAlive && agent.cluster !== undefined);
    const listings = await Promise.all(
      (isLongRunning ? seeds : seeds.slice(0, MAX_EXTRA_AGENTS)).map(async (seed) => {
        if (isListed(seed)) return listing;
        return product?.wasSilent(seed)
          ? undefined
          : Promise.race([this.#list(seed), sleep(clock, FIRST_CHOICE_MS)]);
      }),
    );
    cluster.chooseAmong([...listings.flatMap((each) => each ?? []), listing]);
    for (const [i, each] of listings.entries()) if (each !== undefined) cluster.accepts(seeds[i] ?? '', each);
  }

  /** @returns whether the gateway has moved to another cluster */
  async runIfDue(hasLeader: boolean): Promise<boolean> {
    const { awaited, clock, cluster, isLongRunning, pool, seeds } = this.#options;
    const hasForeign = cluster.foreignAgents() > 0;
    const intervalMs = hasLeader ? SURVEY_MS : hasForeign ? REPLACED_MS : LEADERLESS_MS;
    if (cluster.known === undefined || clock.monotonicMs() - this.#startedMs < intervalMs) return false;
    // On Workers a request pays for the survey, and may end before it does. Leaving a recovery requires knowing its servers.
    const isNeeded =
      hasForeign || (cluster.known.identity.recoveries > 0 && cluster.known.ownServers === undefined);
    if (isLongRunning ? this.#isRunning : !isNeeded) return false;
    this.#startedMs = clock.monotonicMs();
    this.#isRunning = isLongRunning;
    const clients = pool.nodes().filter(({ role }) => role === 'client');
    const asked = new Set([
      ...pool.nodes().filter(({ role, url }) => role === 'server' || seeds.includes(url)),
      ...clients.filter(({ url }) => cluster.isForeign(url)).slice(0, MAX_EXTRA_AGENTS),
    ]);
    const skipsDead = !isLongRunning && hasLeader && !hasForeign;
    // Client agents vote only while the gateway has no leader.
    const probes: Probes | undefined = hasLeader ? undefined : new Map();
    const sightings = await Promise.all(
      [...asked].filter(({ isAlive }) => isAlive || !skipsDead).map((node) => this.#sight(node, probes)),
    );
    this.#isRunning = false;
    const former = cluster.surveyed(sightings.flat());
    if (former === undefined) return false;
    awaited?.expectFormerIndexes();
    // A blocking query that has already reached the successor still has its long wait.
    for (const node of pool.nodes()) abandonRequests(node, 'cut off');
    if (former.id !== cluster.known.identity.id)
      awaited?.replaced(clients.flatMap(({ isAlive, name }) => (isAlive ? name : [])));
    return true;
  }

  async #sight({ isAlive, name, role, url }: PoolNode, probes?: Probes): Promise<Sighting[]> {
    const { cluster, seeds } = this.#options;
    const listing = await this.#list(url);
    if (listing === undefined || listing.cluster === 'empty') return [];
    cluster.accepts(url, listing);
    const { agents, hasLeader, selfId, selfName = name } = listing;
    const isServer = (agents.find((agent) => agent.name === listing.selfName)?.role ?? role) === 'server';
    // The address is configured, or still belongs to the same server or live client agent.
    const isInPlace = seeds.includes(url) || (selfName === name && (isServer || isAlive));
    // The agent has joined another cluster while the gateway has no leader.
    const isWitness = probes !== undefined && cluster.isForeign(url);
    // Whether its cluster may be a successor. One server is enough evidence; client agents need a majority.
    const isAtHome =
      isInPlace && (isServer || (isWitness && (await this.#haveClientsMoved(seeds.includes(url), probes))));
    return [
      {
        identity: listing.cluster,
        hasLeader,
        serverKeys: isServer ? serverKeys(selfName, url, selfId) : [],
        isAtHome,
      },
    ];
  }

  /**
   * Client agents lead the way to servers at new addresses, but a single one may have a wrong join address.
   * A configured agent is outvoted only by those that still respond.
   */
  async #haveClientsMoved(isConfigured: boolean, probes: Probes): Promise<boolean> {
    const { cluster, pool } = this.#options;
    const clients = pool.nodes().filter(({ role }) => role === 'client');
    const staying = clients.filter(({ isAlive, url }) => isAlive && !cluster.isForeign(url));
    // A seed may be a second address of a listed agent, so it counts only on its own.
    const moved = Math.max(1, clients.filter(({ url }) => cluster.isForeign(url)).length);
    if (moved > staying.length || cluster.foreignAgents() >= MAX_FOREIGN) return true;
    if (!isConfigured) return false;
    const votes = await Promise.all(
      staying.map(async ({ circuit, hasResponded, url }) => {
        if (!probes.has(url) && probes.size < MAX_EXTRA_AGENTS) probes.set(url, this.#responds(url));
        return probes.get(url) ?? (hasResponded && circuit.state === 'closed');
      }),
    );
    return moved > votes.filter(Boolean).length;
  }

  /** Needs no server. In an outage, healthy client agents miss their polls just as frozen ones do. */
  async #responds(url: string): Promise<boolean> {
    try {
      await this.#options.get(url, '/v1/agent/version');
      return true;
    } catch (error) {
      if (!(error instanceof UpstreamError)) throw error;
      return false;
    }
  }

  /** @returns undefined if the agent does not respond */
  async #list(url: string): Promise<PoolListing | undefined> {
    try {
      return await listPool(url, [url], this.#options.get, 1);
    } catch (error) {
      if (!(error instanceof UpstreamError)) throw error;
      return undefined;
    }
  }
}
