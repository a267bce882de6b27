/** A single upstream attempt, with load accounting and health tracking for its agent. */

import type { LookupCounter } from '../../shared/consumers/lookup-counter.ts';
import type { Env } from '../../shared/env.ts';
import type { TokenBucket } from '../../shared/token-bucket.ts';
import type { Counters } from '../counters.ts';
import { isBuffered } from '../http/message.ts';
import { onStreamEnd } from '../http/streams.ts';
import type { GatewaySettings } from '../settings.ts';
import { type RecentLatencies, SlowAgents } from './latencies.ts';
import { isMovable, type NodePool, type PoolNode } from './node-pool.ts';
import { awaitsServers } from './outage.ts';
import type { PoolPoller } from './pool-poller.ts';
import { type Dispatch, type Layer, longestWaitMs, type PoolRequest } from './request.ts';
import { isFailure, isLeadershipLost } from './retry-rules.ts';
import { type Transport, UpstreamError } from './transport.ts';

/** State shared by all upstream requests. */
export interface Upstream extends Env {
  readonly settings: GatewaySettings;
  readonly transport: Transport;
  readonly pool: NodePool;
  readonly poller: PoolPoller;
  /** Latencies of the reads that `isQuickRead` selects. */
  readonly latencies: RecentLatencies;
  /**
   * The global retry budget, which prevents retry storms. When it is exhausted, a request waits for it until
   * its deadline, so retries slow down instead of failing.
   */
  readonly budget: TokenBucket;
  readonly counters: Counters;
  /** Undefined if lookups are not counted, as on Workers. */
  readonly lookups: LookupCounter | undefined;
  /** Identifies this process to the leader. */
  readonly name: string;
  /**
   * False on Workers, where a request's promises, timers and I/O end with it. State that requests share there holds
   * only plain values, and none that a request has to release.
   */
  readonly isLongRunning: boolean;
}

export interface Attempt extends PoolRequest {
  readonly node: PoolNode;
}

/** Profiles and snapshots can have a long time to first byte. */
const STREAM_TIMEOUT_MS = 600_000;

/** Blocking queries and streams each occupy a connection unless it is multiplexed. */
export function isBlockingQuery({ kind }: PoolRequest): boolean {
  return kind.isRead && (kind.blocking !== undefined || kind.delivery === 'stream');
}

function limitMs({ kind, body, limitMs: givenMs }: PoolRequest, settings: GatewaySettings): number {
  if (body.kind === 'stream' || (kind.isRead && kind.delivery === 'stream')) return STREAM_TIMEOUT_MS;
  const baseMs = givenMs ?? (kind.isRead ? settings.readTimeoutMs : settings.writeTimeoutMs);
  return kind.blocking === undefined ? baseMs : longestWaitMs(kind.blocking.waitMs) + baseMs;
}

/** The innermost dispatcher. Aborts when the client disconnects or the agent is reported dead. */
export function overTransport({ transport, poller, settings, isLongRunning }: Upstream): Dispatch<Attempt> {
  return async (request) => {
    const { node, kind, cancel, method, target, headers, requestId, digest, body } = request;
    const isBlocking = isBlockingQuery(request);
    // Workers cancel a request without running `finally`, so there it leaves no count or callback in the pool.
    const load = isLongRunning ? 1 : 0;
    const waits = isBlocking ? load : 0;
    const end = () => {
      node.outstanding -= load;
      node.blockingQueries -= waits;
    };
    let clientLeft = NOOP;
    let slot: number | undefined;
    const onStart = (abort: (reason: UpstreamError) => void) => {
      if (kind.isRead) {
        clientLeft = () => abort(new UpstreamError('abandoned', 'the client disconnected'));
        cancel.add(clientLeft);
      }
      if (!isLongRunning || (kind.replay !== 'always' && kind.replay !== 'once')) return;
      slot = node.abandon.add((reason) => {
        if (reason === 'unresponsive')
          abort(new UpstreamError('broken', 'the agent was reported dead or replaced as leader'));
        else if (reason === 'new leader' && kind.prefer.kind === 'leader')
          abort(new UpstreamError('abandoned', 'another server became the leader'));
        else if (reason === 'missed poll' && kind.prefer.kind === 'leader' && !isBlocking)
          abort(new UpstreamError('abandoned', 'the agent did not respond to a poll'));
        else if (reason === 'cut off' && kind.isRead && isMovable(kind.prefer))
          abort(new UpstreamError('abandoned', 'the agent has lost the leader'));
      });
    };
    node.multiplexedCapacity = transport.maxBlockingQueries?.(node.url) ?? 0;
    node.outstanding += load;
    node.blockingQueries += waits;
    let isStreaming = false;
    const isPrompt = node.isLeader && kind.prefer.kind === 'leader' && !isBlocking && body.kind !== 'stream';
    const endWatch = isPrompt ? poller.watchLeader() : undefined;
    try {
      const response = await transport.send(node.url, {
        method,
        target,
        headers,
        requestId,
        digest,
        body,
        delivery: kind.delivery,
        isBlockingQuery: isBlocking,
        timeoutMs: limitMs(request, settings),
        onStart,
      });
      isStreaming = !isBuffered(response);
      return isBuffered(response) ? response : { ...response, body: onStreamEnd(response.body, end) };
    } finally {
      if (!isStreaming) end();
      endWatch?.();
      cancel.remove(clientLeft);
      if (slot !== undefined) node.abandon.remove(slot);
    }
  };
}

const NOOP = (): void => undefined;

/** Whether the request is a non-blocking, buffered read that any agent can serve. */
export function isQuickRead({ kind }: PoolRequest): boolean {
  return (
    kind.prefer.kind === 'any' && kind.replay === 'always' && !kind.blocking && kind.delivery === 'whole'
  );
}

/** Reports each attempt's outcome to the agent's circuit breaker. */
export function recordUpstreamHealth({ pool, poller, latencies, counters, clock }: Upstream): Layer<Attempt> {
  const slowAgents = new SlowAgents<PoolNode>();
  const note = (node: PoolNode, event: 'broken' | 'silent' | 'slow') => {
    if (pool.note(node, event, clock.monotonicMs())) counters.ejections.add(event);
  };
  return (next) => async (request) => {
    const { node } = request;
    const startedMs = clock.monotonicMs();
    // A blocking query can take minutes, so it cannot serve as a trial request.
    if (!isBlockingQuery(request)) pool.note(node, 'trial', startedMs);
    try {
      const response = await next(request);
      const nowMs = clock.monotonicMs();
      pool.note(node, 'answered', nowMs);
      if (isQuickRead(request)) {
        latencies.record(nowMs - startedMs);
        const slow = slowAgents.record(node, nowMs - startedMs);
        if (slow !== undefined) note(slow, 'slow');
      }
      if (isFailure(response) && (await isLeadershipLost(response))) node.isLeader = false;
      return response;
    } catch (error) {
      if (!(error instanceof UpstreamError)) throw error;
      counters.upstreamErrors.add(error.kind);
      if (error.kind !== 'abandoned' && error.kind !== 'over-limit' && !awaitsServers(node, error, poller))
        note(node, error.kind === 'timeout' ? 'silent' : 'broken');
      throw error;
    }
  };
}
