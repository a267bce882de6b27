/** Detects that no server can serve a stale read, so that requests need not find out by timing out. */

import { type Clock, sleep, type Timer, until } from '../../shared/env.ts';
import type { Logger } from '../../shared/log.ts';
import type { NodePool, PoolNode } from './node-pool.ts';
import type { Get } from './pool-listing.ts';
import { isRefusedConnection } from './refused-connection.ts';
import type { RoundTrips } from './round-trips.ts';
import type { SavedPool } from './saved-pool.ts';
import { UpstreamError } from './transport.ts';

export interface OutageState {
  /** Whether no server can serve even a stale read. Always false on Workers, which cannot probe in the background. */
  isOutage(forAtLeastMs?: number): boolean;
  /** Whether the leader is missing or unresponsive, so that any agent may hold a request. */
  isDegraded(): boolean;
  /** Resolves when `work` has settled, during an outage, or after `limitMs`. Never rejects. */
  waitFor(work: Promise<unknown>, limitMs: number): Promise<void>;
}

export interface OutageDetector extends OutageState {
  /** Like `isOutage`, but false while the first responses may still be on their way over a long link. */
  isReported(): boolean;
  /** Probes the servers, unless a round of probes is running or scheduled. Repeats for as long as none responds. */
  suspect(): void;
  /** Assumes an outage until the given monotonic time, or until this process has a verdict of its own. */
  inherit(untilMs: number): void;
  /** Reports other evidence of a working server. */
  clear(): void;
  stop(): void;
}

export interface OutageDetectorOptions {
  readonly pool: NodePool;
  readonly get: Get;
  readonly roundTrips: RoundTrips;
  readonly saved: Pick<SavedPool, 'saveOutage'> | undefined;
  readonly isLongRunning: boolean;
  readonly clock: Clock;
  readonly logger: Logger;
}

/** Any read of replicated state will do. A restarted server responds to polls long before it can serve one. */
export const PROBE_TARGET = '/v1/session/info/00000000-0000-0000-0000-000000000000?stale';
/** A shorter outage may be a stall or the restart of a single server, which a client can wait out. */
export const LASTING_OUTAGE_MS = 5000;
const RECHECK_MS = 100;
/**
 * The duration of a round on a local network. A later response still ends the outage. A stall of this process, in which it reads no
 * response, uses up only one step.
 */
const ROUND = { steps: 4, stepMs: 100 };
/** Client agents are probed too, because a gateway may reach the servers only through them. */
const MAX_PROBED_CLIENTS = 2;

export function createOutageDetector({
  pool,
  get,
  roundTrips,
  saved,
  isLongRunning,
  clock,
  logger,
}: OutageDetectorOptions): OutageDetector {
  const pending = new Set<PoolNode>();
  const waiters = new Set<() => void>();
  let round: Timer | undefined;
  let isOutage = false;
  let isReported = false;
  let isLasting = false;
  let beganMs = 0;
  /** Whether a server has responded in this round. */
  let isServed = true;
  /** Whether the last round was served through a client agent, so that failed probes of servers prove nothing. */
  let isRelayed = false;
  let isStopped = false;
  let hasVerdict = false;
  let inheritedUntilMs = Number.NEGATIVE_INFINITY;

  const isInherited = () => !hasVerdict && clock.monotonicMs() < inheritedUntilMs;
  /** The pending probes that may still show a working server. */
  const awaited = (role: PoolNode['role'] = 'server'): PoolNode[] =>
    [...pending].filter((node) => isRelayed || node.role === 'server' || node.role === role);
  const settle = (served: boolean): void => {
    hasVerdict = true;
    if (!isOutage) beganMs = clock.monotonicMs();
    const wasLasting = isLasting;
    isLasting = !served && clock.monotonicMs() - beganMs >= LASTING_OUTAGE_MS;
    const wasReported = isReported;
    // Before any response, silence may only be distance, unless the previous process had found an outage too.
    const isCertain = roundTrips.isKnown || awaited().length === 0 || clock.monotonicMs() < inheritedUntilMs;
    isReported = !served && (wasReported || isLasting || isCertain);
    if (served && wasReported) logger.info('a server responds again');
    if (isReported && !wasReported)
      logger.warn('no server responds; serving stored responses where possible');
    if (isReported || (served && isOutage)) saved?.saveOutage(!served);
    if (isLasting && !wasLasting) logger.error('still no server responds');
    isServed = served;
    isOutage = !served;
    if (isOutage) for (const wake of waiters) wake();
  };
  const probe = async (node: PoolNode): Promise<void> => {
    pending.add(node);
    const response = await roundTrips.timing(node, get, 'probe')(node.url, PROBE_TARGET).catch(unreachable);
    pending.delete(node);
    if (isStopped) return;
    const isRefused = response !== undefined && isRefusedConnection(response);
    // A server at its connection limit neither begins nor ends an outage.
    if (isRefused && node.role === 'server' && !isOutage) isServed = true;
    if (response !== undefined && response.status < 500 && !isRefused) {
      isRelayed = node.role === 'client' && (isRelayed || !isServed);
      settle(true);
      return;
    }
    if (!isServed && awaited(node.role).length === 0) settle(false);
  };
  const continueRound = (steps: number): void => {
    const allowanceMs = isServed ? 0 : Math.max(0, ...awaited().map((node) => roundTrips.allowanceMs(node)));
    const isOver = steps >= ROUND.steps + allowanceMs / ROUND.stepMs;
    round = isOver ? undefined : clock.setTimer(ROUND.stepMs, () => continueRound(steps + 1));
    if (round !== undefined || isServed) return;
    settle(false);
    suspect();
  };
  const suspect = (): void => {
    if (round !== undefined || isStopped || !isLongRunning) return;
    isServed = false;
    continueRound(0);
    const nodes = pool.nodes();
    const clients = nodes.filter(({ role, isAlive }) => role === 'client' && isAlive);
    const responsive = clients.filter(({ circuit }) => circuit.state === 'closed');
    const relays = (responsive.length > 0 ? responsive : clients).slice(0, MAX_PROBED_CLIENTS);
    for (const node of [...nodes.filter(({ role }) => role === 'server'), ...relays])
      if (!pending.has(node)) void probe(node);
  };
  return {
    isOutage: (forAtLeastMs = 0) =>
      isOutage ? clock.monotonicMs() - beganMs >= forAtLeastMs : forAtLeastMs === 0 && isInherited(),
    isReported: () => isReported || (!isOutage && isInherited()),
    isDegraded: () => round !== undefined,
    waitFor: (work, limitMs) =>
      until(clock, limitMs, (wake) => {
        work.then(wake, wake);
        if (isOutage || isInherited()) queueMicrotask(wake);
        // Workers cancel a request without running its cleanup.
        else if (isLongRunning) waiters.add(wake);
        return () => waiters.delete(wake);
      }),
    suspect,
    inherit: (untilMs) => {
      inheritedUntilMs = untilMs;
      if (isInherited()) for (const wake of waiters) wake();
    },
    clear: () => settle(true),
    stop: () => {
      isStopped = true;
      round?.cancel();
    },
  };
}

/** Waits like `waitFor`, and returns whether `work` has settled. */
export async function settlesWithin(
  work: Promise<unknown>,
  limitMs: number,
  outage: OutageState,
): Promise<boolean> {
  let isSettled = false;
  const settle = () => {
    isSettled = true;
  };
  await outage.waitFor(work.then(settle, settle), limitMs);
  return isSettled;
}

/** For requests without a fallback: waits until an outage has ended or is lasting, and returns whether it has ended. */
export async function outageEnds(outage: OutageState, clock: Clock): Promise<boolean> {
  for (let waitedMs = 0; outage.isOutage(); waitedMs += RECHECK_MS) {
    if (waitedMs >= LASTING_OUTAGE_MS || outage.isOutage(LASTING_OUTAGE_MS)) return false;
    await sleep(clock, RECHECK_MS);
  }
  return true;
}

/** While servers fail, a healthy client agent holds the requests that it forwards. That must not eject it. */
export function awaitsServers({ role }: PoolNode, { kind }: UpstreamError, outage: OutageState): boolean {
  return role === 'client' && kind === 'timeout' && outage.isDegraded();
}

function unreachable(error: unknown): undefined {
  if (!(error instanceof UpstreamError)) throw error;
  return undefined;
}
