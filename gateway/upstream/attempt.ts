/** One request to one agent, once: what is under way there, and what comes of it for the agent's health. */

import type { Env } from '../../shared/env.ts';
import { isBuffered } from '../http/message.ts';
import { onStreamEnd } from '../http/streams.ts';
import type { GatewaySettings } from '../settings.ts';
import type { Counters } from '../telemetry/metrics.ts';
import type { TokenBucket } from '../token-bucket.ts';
import { type RecentLatencies, SlowAgents } from './latencies.ts';
import type { NodePool, PoolNode } from './node-pool.ts';
import type { PoolPoller } from './pool-poller.ts';
import { type Dispatch, type Layer, longestWaitMs, type PoolRequest } from './request.ts';
import { isFailure, isLeadershipLost } from './retry-rules.ts';
import { type Transport, UpstreamError } from './transport.ts';

/** What all requests to the pool have in common. */
export interface Upstream extends Env {
  readonly settings: GatewaySettings;
  readonly transport: Transport;
  readonly pool: NodePool;
  readonly poller: PoolPoller;
  /** Of quick reads. */
  readonly latencies: RecentLatencies;
  /**
   * One for all repeated attempts: a pool in trouble gets a bounded amount of extra load, not a storm. A request that gets
   * no retry waits and asks again until its deadline: retries slow down and don't turn into errors.
   */
  readonly budget: TokenBucket;
  readonly counters: Counters;
  /**
   * False on Workers, where a request's promises, timers and I/O end with it. State that requests share there holds
   * only plain values, and none that a request has to release.
   */
  readonly sharesWork: boolean;
}

export interface Attempt extends PoolRequest {
  readonly node: PoolNode;
}

/** Profiles and snapshots may take long to begin. */
const STREAM_TIMEOUT_MS = 600_000;

/** Waits and streams hold a connection for long, where connections aren't multiplexed. */
export function isBlockingQuery({ kind }: PoolRequest): boolean {
  return kind.isRead && (kind.blocking !== undefined || kind.delivery === 'stream');
}

function limitMs({ kind, body, limitMs: givenMs }: PoolRequest, settings: GatewaySettings): number {
  if (body.kind === 'stream' || (kind.isRead && kind.delivery === 'stream')) return STREAM_TIMEOUT_MS;
  const usualMs = givenMs ?? (kind.isRead ? settings.readTimeoutMs : settings.writeTimeoutMs);
  return kind.blocking === undefined ? usualMs : longestWaitMs(kind.blocking.waitMs) + usualMs;
}

/** The innermost: over the network, and given up when the client leaves or the agent is reported dead. */
export function overTransport({ transport, settings, sharesWork }: Upstream): Dispatch<Attempt> {
  return async (request) => {
    const { node, kind, cancel, method, target, headers, requestId, body } = request;
    const isBlocking = isBlockingQuery(request);
    // Workers cancel a request without running `finally`, so there it leaves no count or callback in the pool.
    const load = sharesWork ? 1 : 0;
    const waits = isBlocking ? load : 0;
    const end = () => {
      node.outstanding -= load;
      node.waits -= waits;
    };
    let clientLeft = NOTHING;
    let place: number | undefined;
    const onStart = (abort: (reason: UpstreamError) => void) => {
      if (kind.isRead) {
        clientLeft = () => abort(new UpstreamError('abandoned', 'the client went away'));
        cancel.add(clientLeft);
      }
      if (!sharesWork || (kind.replay !== 'always' && kind.replay !== 'once')) return;
      place = node.abandon.add(() =>
        abort(new UpstreamError('broken', 'the agent was reported dead or replaced as leader')),
      );
    };
    node.multiplexedCapacity = transport.maxBlockingQueries?.(node.url) ?? 0;
    node.outstanding += load;
    node.waits += waits;
    let isStreaming = false;
    try {
      const response = await transport.send(node.url, {
        method,
        target,
        headers,
        requestId,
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
      cancel.remove(clientLeft);
      if (place !== undefined) node.abandon.remove(place);
    }
  };
}

const NOTHING = (): void => undefined;

/** A short read that any agent may answer. */
export function isQuickRead({ kind }: PoolRequest): boolean {
  return (
    kind.prefer.kind === 'any' && kind.replay === 'always' && !kind.blocking && kind.delivery === 'whole'
  );
}

/** Tells the agent's circuit breaker what became of each request. */
export function recordUpstreamHealth({ pool, latencies, counters, clock }: Upstream): Layer<Attempt> {
  const slowAgents = new SlowAgents<PoolNode>();
  const note = (node: PoolNode, event: 'broken' | 'silent' | 'slow') => {
    if (pool.note(node, event, clock.monotonicMs())) counters.ejections.add(event);
  };
  return (next) => async (request) => {
    const { node } = request;
    const startedMs = clock.monotonicMs();
    // A wait says for minutes nothing about the agent: it is no trial.
    if (!isBlockingQuery(request)) pool.note(node, 'trial', startedMs);
    try {
      const response = await next(request);
      const nowMs = clock.monotonicMs();
      pool.note(node, 'answered', nowMs);
      if (isQuickRead(request)) {
        latencies.note(nowMs - startedMs);
        const slow = slowAgents.note(node, nowMs - startedMs);
        if (slow !== undefined) note(slow, 'slow');
      }
      if (isFailure(response) && (await isLeadershipLost(response))) node.isLeader = false;
      return response;
    } catch (error) {
      if (!(error instanceof UpstreamError)) throw error;
      counters.upstreamErrors.add(error.kind);
      if (error.kind !== 'abandoned') note(node, error.kind === 'timeout' ? 'silent' : 'broken');
      throw error;
    }
  };
}
