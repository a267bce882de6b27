/** Asks the configured agents and the servers for their clusters, apart from polls and without affecting their health. */

import { type ClusterIdentity, clusterName, isSameCluster } from '../../shared/cluster-identity.ts';
import { serverKeys } from '../../shared/cluster-succession.ts';
import { type Clock, sleep } from '../../shared/env.ts';
import type { AwaitedServices } from './awaited-services.ts';
import { type ClusterChoice, type ClusterSwitch, SURVEY_MS } from './cluster-choice.ts';
import type { GatewaySighting } from './cluster-return.ts';
import { abandonRequests, type NodePool } from './node-pool.ts';
import { type Get, listPool, type PoolListing } from './pool-listing.ts';
import { hasTakenOver, type Place } from './takeover.ts';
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

type Asked = Place & { readonly isAlive: boolean };

interface SurveyResponse {
  readonly asked: Asked;
  readonly listing: PoolListing;
  readonly identity: ClusterIdentity | undefined;
  readonly isServer: boolean;
  /** The address is configured, or still belongs to the same server or live client agent. */
  readonly isInPlace: boolean;
}

/** The intervals between surveys without a leader: once another cluster has shown itself, and until then. */
const REPLACED_MS = 500;
const LEADERLESS_MS = 5000;
/** How long the servers of a cluster that the gateway has left are asked, unless they are configured. Their addresses may be reassigned. */
const FORMER_SERVERS_MS = 86_400_000;
const MAX_FORMER_SERVERS = 16;
/** How long the first choice waits for the other configured agents. */
export const FIRST_CHOICE_MS = 1000;
/** Bounds the agents that are asked beyond the necessary ones. A Worker has few subrequests. */
export const MAX_EXTRA_AGENTS = 4;

export class ClusterSurvey {
  readonly #options: SurveyOptions;
  #startedMs = Number.NEGATIVE_INFINITY;
  #isRunning = false;
  /** The servers of the clusters that the gateway has left, which the pool no longer holds. */
  #formerServers: readonly (Asked & { readonly untilMs: number })[] = [];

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
    const { clock, cluster, isLongRunning, seeds } = this.#options;
    const nowMs = clock.monotonicMs();
    const hasForeign = cluster.foreignAgents() > 0;
    this.#formerServers = this.#formerServers.filter(({ untilMs }) => nowMs < untilMs);
    const mayReturn = this.#formerServers.length > 0;
    const ledMs = isLongRunning && (mayReturn || hasForeign) ? LEADERLESS_MS : SURVEY_MS;
    const intervalMs = hasLeader ? ledMs : hasForeign ? REPLACED_MS : LEADERLESS_MS;
    if (cluster.known === undefined || nowMs - this.#startedMs < intervalMs) return false;
    // On Workers a request pays for the survey, and may end before it does. Leaving a recovery requires knowing its servers.
    const isNeeded =
      hasForeign ||
      mayReturn ||
      (cluster.known.identity.recoveries > 0 && cluster.known.ownServers === undefined);
    if (isLongRunning ? this.#isRunning : !isNeeded) return false;
    this.#startedMs = nowMs;
    this.#isRunning = isLongRunning;
    const asked = this.#agentsToAsk(!isLongRunning && hasLeader && !hasForeign);
    const responses = (await Promise.all(asked.map((agent) => this.#ask(agent)))).flat();
    this.#isRunning = false;
    const sightings = responses.map((response) => this.#sighting(response, responses, hasLeader));
    const change = cluster.surveyed(sightings, seeds.length);
    if (change !== undefined) this.#switched(change, responses);
    // A cluster that descends from all that it has replaced is never left for them.
    const ancestors = responses.flatMap((each) => (this.#isOwn(each) && each.listing.ancestors) || []);
    if ((cluster.known.left ?? []).every((name) => ancestors.some((id) => name.startsWith(id))))
      this.#formerServers = [];
    return change !== undefined;
  }

  #agentsToAsk(skipsDead: boolean): Asked[] {
    const { cluster, pool, seeds } = this.#options;
    const nodes = pool.nodes().filter(({ isAlive }) => isAlive || !skipsDead);
    const agents = [
      ...this.#formerServers,
      ...nodes.filter(({ role, url }) => role === 'server' || seeds.includes(url)),
      ...nodes
        .filter(({ role, url }) => role === 'client' && cluster.isForeign(url))
        .slice(0, MAX_EXTRA_AGENTS),
    ];
    // The pool forgets the name of a seed that is no longer listed.
    const named = agents.toSorted((a, b) => Number(a.name !== '') - Number(b.name !== ''));
    return [...new Map(named.map((agent) => [agent.url, agent])).values()];
  }

  async #ask(asked: Asked): Promise<SurveyResponse[]> {
    const { cluster, seeds } = this.#options;
    const { isAlive, name, role, url } = asked;
    const listing = await this.#list(url);
    if (listing === undefined || listing.cluster === 'empty') return [];
    cluster.accepts(url, listing);
    const isServer = (selfOf(listing)?.role ?? role) === 'server';
    const isInPlace = seeds.includes(url) || ((listing.selfName ?? name) === name && (isServer || isAlive));
    return [{ asked, listing, identity: listing.cluster, isServer, isInPlace }];
  }

  #sighting(response: SurveyResponse, all: readonly SurveyResponse[], isLed: boolean): GatewaySighting {
    const { asked, identity, isInPlace, isServer, listing } = response;
    const { ancestors, hasLeader, selfId, selfName = asked.name } = listing;
    const isOther = identity !== undefined && !this.#isOwn(response);
    return {
      identity,
      hasLeader,
      ancestors,
      serverKeys: isServer ? serverKeys(selfName, asked.url, selfId) : [],
      isSeedServer: isServer && this.#options.seeds.includes(asked.url),
      // Client agents are witnesses only while the gateway has no leader.
      isAtHome: isOther && isInPlace && (isServer || !isLed) && this.#maySucceed(identity, isServer, all),
    };
  }

  /** One server suffices for a recovery, and for a cluster that the gateway has left, because no new machine has their IDs. */
  #maySucceed(identity: ClusterIdentity, isServer: boolean, all: readonly SurveyResponse[]): boolean {
    const { cluster, pool, seeds } = this.#options;
    const { known } = cluster;
    if (isServer && (identity.id === known?.identity.id || known?.left?.includes(clusterName(identity))))
      return true;
    const responses = all.filter(
      (each) => each.isInPlace && each.identity && isSameCluster(each.identity, identity),
    );
    const listings = responses.flatMap(({ listing }) => (listing.isPlain ? [] : listing));
    const newcomer = {
      agents: listings.flatMap(({ agents }) => agents.filter(({ isAlive }) => isAlive)),
      urls: cluster.urlsOf(identity),
      seedServers: responses.flatMap(
        ({ asked, isServer, listing }) => (isServer && seeds.includes(asked.url) && selfOf(listing)) || [],
      ),
    };
    // A seed without a name is a second address of a listed agent, unless the gateway has never had a listing.
    const named = pool.nodes().filter(({ name }) => name !== '');
    const former = cluster.members() ?? (named.length > 0 ? named : pool.nodes());
    return hasTakenOver(newcomer, former, seeds.length);
  }

  #switched({ former, isReturn }: ClusterSwitch, responses: readonly SurveyResponse[]): void {
    const { awaited, clock, cluster, pool } = this.#options;
    const nodes = pool.nodes();
    awaited?.expectFormerIndexes();
    // A blocking query that has already reached the successor still has its long wait.
    for (const node of nodes) abandonRequests(node, 'cut off');
    if (former.id === cluster.known?.identity.id) return;
    const clients = nodes.flatMap(({ isAlive, name, role }) => (role === 'client' && isAlive ? name : []));
    awaited?.replaced(isReturn ? [] : clients);
    const back = responses.filter((each) => this.#isOwn(each) && pool.byUrl(each.asked.url) === undefined);
    pool.apply(
      back.map(({ asked }) => ({ ...asked, isLeader: false })),
      clock.monotonicMs(),
      false,
    );
    const untilMs = clock.monotonicMs() + FORMER_SERVERS_MS;
    const servers = nodes.flatMap(({ name, role, url }) =>
      role === 'server' ? { name, role, url, isAlive: true, untilMs } : [],
    );
    if (!isReturn) this.#formerServers = [...this.#formerServers, ...servers].slice(0, MAX_FORMER_SERVERS);
  }

  #isOwn({ identity }: SurveyResponse): boolean {
    const { known } = this.#options.cluster;
    return identity !== undefined && known !== undefined && isSameCluster(identity, known.identity);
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

function selfOf({ agents, selfName }: PoolListing): Place | undefined {
  return agents.find(({ name }) => name === selfName);
}
