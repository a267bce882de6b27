/**
 * Keeps requests away from agents that are cut off from the leader, while other agents have one. Such a server keeps
 * serving its last state to stale reads, and so does a client agent that forwards to it.
 */

import { Cancellation } from '../../shared/async/cancellation.ts';
import { type Clock, repeat, type Timer } from '../../shared/env.ts';
import { knownLeaderOf } from '../../shared/http/known-leader.ts';
import type { Logger } from '../../shared/log.ts';
import { discard, headerOf, jsonOf, type UpstreamResponse } from '../http/message.ts';
import { partOf } from '../http/scope.ts';
import { queryValue, splitTarget } from '../http/target.ts';
import type { Attempt, Upstream } from './attempt.ts';
import { audienceOf } from './caller-tokens.ts';
import {
  abandonRequests,
  CUT_OFF_MS,
  isCutOff,
  isMovable,
  type NodePool,
  type PoolNode,
} from './node-pool.ts';
import { settlesWithin } from './outage.ts';
import type { Get } from './pool-listing.ts';
import type { PoolPoller } from './pool-poller.ts';
import { type Layer, withoutWait } from './request.ts';
import { UpstreamError } from './transport.ts';

export interface LeaderProbeOptions {
  readonly pool: NodePool;
  readonly poller: Pick<PoolPoller, 'hasLeader' | 'refresh' | 'roundTrips'>;
  readonly get: Get;
  readonly maxBlockingQueries: number;
  readonly clock: Clock;
  readonly logger: Logger;
}

/** A server reports its own view, and a client agent that of its server. It needs no permission. */
export const LEADER_PROBE_TARGET = '/v1/status/leader?stale';
const PROBE_MS = 1000;
const MAX_PROBED_CLIENTS = 16;
/** How long a second read may delay the first response, in addition to two round trips. The leader may have hung. */
const REREAD_MS = 200;
/** Stands in for the round trip of a blocking query. */
const MAX_ROUND_TRIP_MS = 500;

/** Asks the servers, and the client agents that hold blocking queries, for their leader every second. */
export function startLeaderProbes(options: LeaderProbeOptions): Timer {
  const { pool, poller, get, maxBlockingQueries, clock, logger } = options;
  const pending = new Set<PoolNode>();
  let isStopped = false;

  const avoid = (node: PoolNode): void => {
    const nowMs = clock.monotonicMs();
    const isNew = !isCutOff(node, nowMs);
    node.cutOffUntilMs = nowMs + CUT_OFF_MS;
    if (isNew) logger.warn('avoiding an agent that has lost the leader', { node: node.name, url: node.url });
    if (!pool.hasRoomWithLeader(nowMs, maxBlockingQueries)) return;
    // A client agent that has since moved on may still have queries waiting at this server.
    const clients =
      isNew && node.role === 'server' ? pool.nodes().filter(({ role }) => role === 'client') : [];
    for (const each of [node, ...clients]) abandonRequests(each, 'cut off');
  };
  /** @param reports whether each agent had a leader in this round */
  const probe = async (node: PoolNode, reports: Map<PoolNode, boolean>): Promise<void> => {
    pending.add(node);
    const timed = poller.roundTrips.timing(node, get, 'probe');
    const hasLeader = await timed(node.url, LEADER_PROBE_TARGET).then(namesLeader, ignoreUnreachable);
    pending.delete(node);
    if (hasLeader === undefined || isStopped) return;
    reports.set(node, hasLeader);
    const nowMs = clock.monotonicMs();
    if (hasLeader && isCutOff(node, nowMs)) logger.info('agent has a leader again', { node: node.name });
    if (hasLeader || !poller.hasLeader()) node.cutOffUntilMs = Number.NEGATIVE_INFINITY;
    if (!hasLeader && node.isLeader) await poller.refresh();
    // Followers also lose a leader that has failed, so it has to confirm its leadership in the same round.
    const leader = pool.leader(clock.monotonicMs());
    const isConfirmed = leader === undefined ? [...reports.values()].includes(true) : reports.get(leader);
    if (!isConfirmed || !poller.hasLeader()) return;
    for (const [other, reported] of reports) if (!reported && reports.delete(other)) avoid(other);
  };
  const timer = repeat(clock, PROBE_MS, () => {
    const reports = new Map<PoolNode, boolean>();
    for (const node of probedAgents(pool, clock.monotonicMs()))
      if (!pending.has(node)) void probe(node, reports);
  });
  return {
    cancel: () => {
      isStopped = true;
      timer.cancel();
    },
  };
}

/**
 * Repeats a read at the leader if its response has `X-Consul-KnownLeader: false`. This covers the agents that are not
 * probed: most client agents, and all agents on Workers.
 */
export function rereadAtLeader({ pool, poller, isLongRunning, clock }: Upstream): Layer<Attempt> {
  return (next) => {
    const reread = async (request: Attempt, leader: PoolNode): Promise<UpstreamResponse | undefined> => {
      // It outlives a caller that stops waiting, because its outcome also decides about the first agent.
      const again = { ...withoutWait(request), node: leader, cancel: new Cancellation() };
      const response = await next(again).catch(ignoreUnreachable);
      if (response === undefined || knowsLeader(response) !== true) return discard(response);
      // Another datacenter's server says nothing about the agent, and its cache may predate its recovery.
      const { query } = splitTarget(request.target);
      if (partOf('datacenter', query) === '' && queryValue(query, 'cached') === undefined)
        request.node.cutOffUntilMs = clock.monotonicMs() + CUT_OFF_MS;
      return response;
    };
    const attempt = (request: Attempt): Promise<UpstreamResponse> => {
      const startMs = clock.monotonicMs();
      return next(request).then((first) =>
        isFinal(request, first) ? first : improve(request, first, startMs),
      );
    };
    const isFinal = (request: Attempt, first: UpstreamResponse): boolean => {
      const isProbed = isLongRunning && request.node.role === 'server';
      // The 404 for a prepared query has no metadata.
      const isDoubtfulMiss = first.status === 404 && !isProbed && request.kind.prefer.kind === 'any';
      return (knowsLeader(first) ?? !isDoubtfulMiss) || poller.isDegraded();
    };
    const improve = async (
      request: Attempt,
      first: UpstreamResponse,
      startMs: number,
    ): Promise<UpstreamResponse> => {
      const nowMs = clock.monotonicMs();
      const leader = pool.pick(
        { kind: 'leader' },
        new Set([request.node]),
        nowMs,
        Number.POSITIVE_INFINITY,
        audienceOf(request),
      );
      if (leader === undefined || isCutOff(leader, nowMs)) return first;
      const pending = reread(request, leader);
      const limitMs = REREAD_MS + 2 * Math.min(nowMs - startMs, MAX_ROUND_TRIP_MS);
      const second = (await settlesWithin(pending, limitMs, poller)) ? await pending : undefined;
      if (second === undefined) pending.then(discard, () => undefined);
      else discard(first);
      return second ?? first;
    };
    return (request) => {
      const { kind, node } = request;
      const mayBeOutdated = !node.isLeader && kind.isRead && kind.delivery === 'whole';
      return mayBeOutdated && isMovable(kind.prefer) ? attempt(request) : next(request);
    };
  };
}

function probedAgents(pool: NodePool, nowMs: number): readonly PoolNode[] {
  const usable = pool.usable(nowMs);
  const clients = usable
    .filter((node) => node.role === 'client' && (node.blockingQueries > 0 || isCutOff(node, nowMs)))
    .sort((a, b) => b.blockingQueries - a.blockingQueries);
  return [...usable.filter(({ role }) => role === 'server'), ...clients.slice(0, MAX_PROBED_CLIENTS)];
}

function namesLeader(response: UpstreamResponse): boolean | undefined {
  const address = response.status === 200 ? jsonOf(response) : undefined;
  // A server that is behind names the leader, but sets the header.
  return typeof address === 'string' ? address !== '' && knowsLeader(response) !== false : undefined;
}

/** @returns undefined if the response does not tell. Errors report `false` in any case. */
function knowsLeader({ status, headers }: UpstreamResponse): boolean | undefined {
  return status === 200 || status === 404 ? knownLeaderOf((name) => headerOf(headers, name)) : undefined;
}

function ignoreUnreachable(error: unknown): undefined {
  if (!(error instanceof UpstreamError)) throw error;
  return undefined;
}
