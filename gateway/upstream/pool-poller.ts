/**
 * Refreshes the node pool periodically and after failures, preferably from the leader. If the leader is slow,
 * other agents are polled too, because they learn of its replacement first.
 */

import { IGNORED, LOOKUP_HEADER } from '../../shared/consumers/header.ts';
import { type Random, repeat, type Timer } from '../../shared/env.ts';
import { UNKNOWN_BACKEND } from '../../shared/model/api/support.ts';
import type { HeaderList } from '../http/message.ts';
import {
  getter,
  type PendingPolls,
  type Polling,
  type PollOptions,
  pollAgents,
  pollBriefly,
  probe,
} from './agent-polls.ts';
import type { AwaitedServices } from './awaited-services.ts';
import { backendOf, type PoolBackend } from './backend.ts';
import { ClusterSurvey } from './cluster-survey.ts';
import { restrictToConfigured } from './configured-agents.ts';
import { fanOutWidth } from './connection-limits.ts';
import { createConsulLister } from './consul-listing.ts';
import { LeaderTracker } from './leader-tracker.ts';
import { abandonRequests, CUT_OFF_MS, isCutOff } from './node-pool.ts';
import { createOutageDetector, type OutageDetector, type OutageState } from './outage.ts';
import type { PoolListing } from './pool-listing.ts';
import { PoolLog } from './pool-log.ts';
import type { ProductChoice } from './product-choice.ts';
import { connectionLimitText } from './refused-connection.ts';
import { RoundTrips } from './round-trips.ts';
import { createSavedCluster, createSavedPool, createSavedProduct } from './saved-pool.ts';
import { createAliasFinder } from './seed-aliases.ts';
import { isOverLimit, type PoolStore, type Transport } from './transport.ts';

export interface PoolPoller extends OutageState, Pick<OutageDetector, 'isReported'> {
  readonly roundTrips: RoundTrips;
  /** Polls now. Concurrent calls are coalesced, except on Workers. Never rejects. */
  refresh(): Promise<void>;
  /** Schedules an early poll unless one is running. Cheap enough to call on every failure. */
  nudge(): void;
  /**
   * Watches one request to the leader at a time. While it is held, the poller asks the followers, because a leader
   * that is cut from them responds to polls and claims its office for longer than they need to replace it.
   *
   * @returns the function to call when the request ends; undefined if another request is being watched
   */
  watchLeader(): (() => void) | undefined;
  /** Refreshes if there is no listing yet, or if it has expired where nothing polls in the background. */
  refreshIfStale(): Promise<void> | undefined;
  /** The headers that agents put on every API response: their CORS configuration and default ACL policy. */
  commonHeaders(): HeaderList;
  /** Whether the last listing reported a leader. */
  hasLeader(): boolean;
  /** Whether the last poll got no listing, and an agent did not know the gateway's token. */
  isTokenRejected(): boolean;
  /** The error text if the last poll found no leader, and an agent refused it at its connection limit. */
  connectionLimitError(): string | undefined;
  backend(): PoolBackend;
  /** The cluster's protocol level, if the sender of the last listing has reported it. */
  clusterLevel(): number | undefined;
  /** The monotonic time at which the leader last reported that heartbeats may be going to the wrong agent. */
  sharedCheckMs(): number;
  /** Adds this gateway's name to a heartbeat's headers, so that its check does not expire while the gateway is down. */
  named(headers: HeaderList): HeaderList;
  start(): void;
  stop(): void;
}

export interface PoolPollerOptions extends PollOptions {
  readonly pollMs: number;
  /** False where a request may not wait for another request's work (Workers). */
  readonly isLongRunning: boolean;
  /** Also reaches Proconsul's other clusters. Without permission to list the pool, a survey needs it to find their leaders. */
  readonly unfenced?: Transport;
  readonly product?: ProductChoice;
  readonly awaited?: AwaitedServices;
  /** Keeps the listing across restarts. */
  readonly store?: PoolStore | undefined;
  /** Starts the probes that run for as long as the poller does. */
  readonly startProbes?: () => Timer;
  /** Another process of this gateway logs what concerns all of them. */
  readonly isSecondaryProcess?: boolean | undefined;
  readonly random: Random;
}

/** Poll interval while the leader is unresponsive or has stepped down. */
const SILENCE_POLL_MS = 150;
/** A request that the leader holds for this long, beyond a long link's round trip, casts doubt on its leadership. */
const HELD_MS = 200;
/** The longest that a request waits for the first listing. */
const FIRST_LISTING_MS = 10_000;
/** Minimum interval between refreshes. */
const MIN_SPACING_MS = 20;

/** Without it, an agent would take a request for the pool as the poll of an old gateway. */
const NOT_A_POLL = [LOOKUP_HEADER, IGNORED];

export const TOKEN_REJECTED = "the agents that respond reject this gateway's token (GATEWAY_TOKEN)";

export function createPoolPoller(given: PoolPollerOptions): PoolPoller {
  const saved =
    given.store && given.discovery !== false
      ? createSavedPool(given.store, given.seeds, given.clock)
      : undefined;
  const savedCluster = given.store && createSavedCluster(given.store, given.seeds, given.clock);
  const savedProduct = given.store && createSavedProduct(given.store, given.seeds, given.clock);
  const roundTrips = new RoundTrips(given.clock);
  const own = { ...given, roundTrips };
  const getAnywhere = getter({ ...own, transport: given.unfenced ?? given.transport }, NOT_A_POLL);
  const options: PoolPollerOptions & Polling = {
    ...own,
    survey: given.cluster && new ClusterSurvey({ ...given, cluster: given.cluster, get: getAnywhere }),
    isStopped: () => isStopped,
    onTokenRejected: () => rejections++,
    onRefused: (url) => {
      refusal = { text: connectionLimitText(url) };
    },
    restrict: restrictToConfigured(given, getter(own, NOT_A_POLL), fanOutWidth(given.transport)),
    listConsul: createConsulLister({ ...given, width: fanOutWidth(given.transport) }),
    outage: createOutageDetector({ ...own, saved, get: getter(own) }),
  };
  const { pool, transport, clock, random, logger, outage, presence, cluster, product, awaited } = options;
  const findAliases = createAliasFinder(
    given,
    getter({ token: given.token, transport: given.unfenced ?? transport }, NOT_A_POLL),
  );
  /** Whether the pool holds a listing from the pool endpoint, possibly from before a restart. */
  let hasListed = false;
  let running: Promise<void> | undefined;
  let timer: Timer | undefined;
  let probes: Timer | undefined;
  let isStarted = false;
  /** Stopping closes the transport, which fails a poll in flight. On Workers, the poller is never started. */
  let isStopped = false;
  let latest: PoolListing | undefined;
  let backend: PoolBackend = { ...UNKNOWN_BACKEND, kind: 'unknown' };
  let startedAtMs = Number.NEGATIVE_INFINITY;
  let wasReachable = true;
  let hasLeader = false;
  let rejections = 0;
  let isTokenRejected = false;
  /** A new object for each refused poll. */
  let refusal: { readonly text: string } | undefined;
  let limitError: string | undefined;
  const open: PendingPolls = new Map();
  const leaders = new LeaderTracker(options, open);
  const log = new PoolLog(pool, logger);
  let watch: Timer | undefined;
  let isLeaderDoubted = false;
  let sharedCheckIndex = '0';
  let sharedCheckMs = Number.NEGATIVE_INFINITY;

  /** Returns a follower's listing if it names another leader. */
  const askFollower = async (): Promise<PoolListing | undefined> => {
    isLeaderDoubted = false;
    const nowMs = clock.monotonicMs();
    const skipped = pool.nodes().filter((node) => leaders.isFormer(node.url) || open.has(node));
    const node = pool.pick({ kind: 'server' }, new Set(skipped), nowMs, Number.POSITIVE_INFINITY);
    const listing = node && (await pollBriefly(node, options, open));
    return listing?.agents.some(({ isLeader, url }) => isLeader && !leaders.isFormer(url))
      ? listing
      : undefined;
  };

  const poll = async (): Promise<void> => {
    startedAtMs = clock.monotonicMs();
    if (given.store !== undefined && latest === undefined) {
      const [known, used] = await Promise.all([savedCluster?.load(), savedProduct?.load()]);
      cluster?.resume(known);
      product?.resume(used);
    }
    const earlierRejections = rejections;
    const earlierRefusal = refusal;
    const listing = (isLeaderDoubted && (await askFollower())) || (await mode.list());
    if (!listing?.hasLeader && (await mode.survey(false))) return poll();
    isTokenRejected = listing === undefined && rejections > earlierRejections;
    limitError = listing?.hasLeader || refusal === earlierRefusal ? undefined : refusal?.text;
    if (listing === undefined) {
      if (wasReachable && !isStopped)
        logger.error('failed to list the pool from any agent', {
          tried: pool.nodes().length,
          ...(limitError !== undefined && { error: limitError }),
          ...(isTokenRejected && { error: TOKEN_REJECTED }),
        });
      wasReachable = false;
      hasLeader = false;
      return;
    }
    if (!wasReachable) logger.info('the pool is reachable again');
    wasReachable = true;
    backend = { ...(listing.backend ?? backend), kind: backend.kind };
    hasLeader = listing.hasLeader;
    if (hasLeader) outage.clear();
    if (listing.sharedCheckIndex !== undefined && listing.sharedCheckIndex !== sharedCheckIndex)
      [sharedCheckIndex, sharedCheckMs] = [listing.sharedCheckIndex, clock.monotonicMs()];
    savedCluster?.save(cluster?.known);
    savedProduct?.save(product?.product);
    if (hasLeader) awaited?.listed(listing.agents, cluster?.known?.identity.id);
    const isDenied = listing.isHidden === true && (hasLeader || !hasListed);
    presence?.listed(listing.isHidden ? !isDenied : !listing.isPlain, clock.monotonicMs());
    log.permission(isDenied, hasLeader);
    // A client agent that cannot resolve the gateway's token for lack of servers also lists nothing.
    // A saved pool still gives way once there is a leader, because only a listing has the agents' levels.
    if (listing.isHidden && hasListed && (!hasLeader || latest?.isPlain === false)) return;
    latest = listing;
    backend = backendOf(listing, backend);
    pool.excluded = listing.excluded;
    hasListed = !listing.isPlain;
    if (hasLeader && hasListed) saved?.save(listing.agents);
    // An agent that knows no leader may have just restarted, and may not know the other agents either.
    for (const url of pool.apply(listing.agents, clock.monotonicMs(), hasLeader || listing.isPlain)) {
      logger.info('agent left the pool', { url });
      transport.forget(url);
    }
    mode.probe();
    noteCutOff(listing);
    if (hasLeader && !given.isSecondaryProcess) log.product(backend.kind === 'consul', listing.members);
    leaders.listed();
    log.reachability();
    if (hasLeader && (await mode.survey(true))) return poll();
  };
  /** @returns whether the gateway has moved to another cluster */
  const survey = async (isLed: boolean): Promise<boolean> =>
    (await Promise.all([options.survey?.runIfDue(isLed), reviewProduct(isLed)])).includes(true);
  const reviewProduct = async (isLed: boolean): Promise<boolean> => {
    if (!(await product?.reviewIfDue(isLed))) return false;
    awaited?.expectFormerIndexes();
    hasListed = false;
    leaders.leader = undefined;
    backend = { ...UNKNOWN_BACKEND, kind: 'unknown' };
    return true;
  };
  const noteCutOff = ({ agents }: PoolListing): void => {
    const nowMs = clock.monotonicMs();
    for (const node of agents.flatMap((agent) => (agent.isCutOff && pool.byName(agent.name)) || [])) {
      const isNew = !isCutOff(node, nowMs);
      node.cutOffUntilMs = nowMs + CUT_OFF_MS;
      if (isNew) abandonRequests(node, 'cut off');
    }
  };
  const nextPollMs = (): number => {
    const pollMs = options.pollMs * (0.8 + 0.4 * random.next());
    return leaders.isElecting ? Math.min(SILENCE_POLL_MS, pollMs) : pollMs;
  };
  const restore = async (): Promise<void> => {
    if (saved === undefined) return;
    const [agents, outageUntilMs] = await Promise.all([saved.load(), saved.loadOutage()]);
    if (agents.length === 0 || (hasListed && hasLeader)) return;
    if ((product?.product ?? (await savedProduct?.load())) === 'consul') return;
    const unknown = agents.filter(({ name }) => !hasListed || pool.byName(name) === undefined);
    pool.apply(unknown, clock.monotonicMs(), false);
    hasListed = true;
    // The saved pool outranks a listing of the configured agents.
    if (backend.kind !== 'proconsul') backend = { ...backend, kind: 'unknown' };
    outage.suspect();
    outage.inherit(outageUntilMs);
  };
  const schedule = (delayMs: number): void => {
    timer?.cancel();
    timer = isStarted ? clock.setTimer(delayMs, () => void refresh()) : undefined;
  };
  const nudge = (): void => {
    if (!isStarted || running !== undefined) return;
    const waitMs = startedAtMs + MIN_SPACING_MS - clock.monotonicMs();
    if (waitMs <= 0) void refresh();
    else schedule(waitMs);
  };
  const inBackground = {
    refresh: (): Promise<void> => {
      running ??= poll().finally(() => {
        running = undefined;
        schedule(nextPollMs());
      });
      return running;
    },
    refreshIfStale: (): Promise<void> | undefined =>
      latest !== undefined || outage.isOutage() ? undefined : outage.waitFor(refresh(), FIRST_LISTING_MS),
    list: () => pollAgents(options, open),
    survey: async (isLed: boolean): Promise<boolean> => {
      void survey(isLed).then((hasMoved) => hasMoved && nudge());
      return false;
    },
    // Probe recovering agents before they receive client requests.
    probe: (): void => {
      for (const node of pool.dueForTrial(clock.monotonicMs())) void probe(node, options);
      if (hasListed && latest?.excluded === undefined) void findAliases();
    },
  };
  /** On Workers, each request makes and awaits the polls that it needs. */
  const inRequests: typeof inBackground = {
    refresh: () => poll().catch(ignoreOverLimit),
    refreshIfStale: () =>
      latest !== undefined && clock.monotonicMs() - startedAtMs <= options.pollMs ? undefined : refresh(),
    list: () => pollAgents(options),
    survey,
    probe: () => undefined,
  };
  const mode = given.isLongRunning ? inBackground : inRequests;
  const { refresh, refreshIfStale } = mode;
  const doubtLeader = (): void => {
    isLeaderDoubted = true;
    nudge();
  };
  const endWatch = (): void => {
    watch?.cancel();
    watch = undefined;
  };
  return {
    refresh,
    nudge,
    watchLeader: () => {
      if (watch !== undefined || !isStarted) return undefined;
      watch = repeat(clock, HELD_MS + roundTrips.distanceMs(leaders.leader), doubtLeader);
      return endWatch;
    },
    refreshIfStale,
    commonHeaders: () => latest?.commonHeaders ?? [],
    hasLeader: () => hasLeader,
    isTokenRejected: () => isTokenRejected,
    connectionLimitError: () => limitError,
    roundTrips,
    isOutage: outage.isOutage,
    isReported: outage.isReported,
    isDegraded: () => outage.isDegraded() || !hasLeader || leaders.isElecting,
    waitFor: outage.waitFor,
    backend: () => backend,
    clusterLevel: () => latest?.level,
    sharedCheckMs: () => sharedCheckMs,
    named: (headers) => presence?.named(headers) ?? headers,
    start: () => {
      isStarted = true;
      void restore();
      void refresh();
      probes ??= given.startProbes?.();
    },
    stop: () => {
      isStarted = false;
      isStopped = true;
      outage.stop();
      timer?.cancel();
      probes?.cancel();
    },
  };
}

/** An invocation without subrequests left has learned nothing about the pool. The next one polls again. */
function ignoreOverLimit(error: unknown): void {
  if (!isOverLimit(error)) throw error;
}
