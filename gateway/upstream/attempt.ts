/** A single upstream attempt, with load accounting and health tracking for its agent. */

import { interruptionPacer } from '../../shared/async/burst-pacer.ts';
import type { TokenBucket } from '../../shared/async/token-bucket.ts';
import type { LookupCounter } from '../../shared/consumers/lookup-counter.ts';
import type { Env } from '../../shared/env.ts';
import { messageOf } from '../../shared/errors.ts';
import { collect } from '../../shared/http/body.ts';
import { ledger } from '../../shared/load/ledger.ts';
import type { Scheduler } from '../../shared/load/scheduler.ts';
import type { Logger } from '../../shared/log.ts';
import type { Counters } from '../counters.ts';
import { isBuffered, type UpstreamResponse } from '../http/message.ts';
import { onStreamEnd } from '../http/streams.ts';
import type { GatewaySettings } from '../settings.ts';
import type { AwaitedServices } from './awaited-services.ts';
import type { ClusterChoice } from './cluster-choice.ts';
import { type RecentLatencies, SlowAgents } from './latencies.ts';
import { type AbandonReason, isMovable, type NodePool, type PoolNode } from './node-pool.ts';
import { awaitsServers } from './outage.ts';
import type { PoolPoller } from './pool-poller.ts';
import { connectionLimitText, isRefusedConnection } from './refused-connection.ts';
import { limitsUpload, refusalAfter } from './refused-upload.ts';
import { type Dispatch, longestWaitMs, type PoolRequest } from './request.ts';
import { isFailure, isLeadershipLost } from './retry-rules.ts';
import { type Transport, UpstreamError, type UpstreamRequest } from './transport.ts';

/** State shared by all upstream requests. */
export interface Upstream extends Env {
  readonly settings: GatewaySettings;
  readonly transport: Transport;
  readonly pool: NodePool;
  readonly poller: PoolPoller;
  readonly cluster: ClusterChoice;
  readonly awaited: AwaitedServices;
  /** Latencies of the reads that `isQuickRead` selects. */
  readonly latencies: RecentLatencies;
  /**
   * The retry budget of short requests, which prevents retry storms. When it is exhausted, a request waits for it until
   * its deadline, so retries slow down instead of failing.
   */
  readonly budget: TokenBucket;
  readonly counters: Counters;
  readonly scheduler: Scheduler;
  readonly logger: Logger;
  /** Undefined if lookups are not counted, as on Workers. */
  readonly lookups: LookupCounter | undefined;
  /** Identifies this process to the leader. */
  readonly name: string;
  readonly mode: 'standalone' | 'embedded';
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
const MAX_REFUSAL_BYTES = 4096;

/** Blocking queries and streams each occupy a connection unless it is multiplexed. */
export function isBlockingQuery({ kind }: PoolRequest): boolean {
  return kind.isRead && (kind.blocking !== undefined || kind.delivery === 'stream');
}

function limitMs({ kind, body, limitMs: givenMs }: PoolRequest, settings: GatewaySettings): number {
  if (body.kind === 'stream' || (kind.isRead && kind.delivery === 'stream')) return STREAM_TIMEOUT_MS;
  const baseMs = givenMs ?? (kind.isRead ? settings.readTimeoutMs : settings.writeTimeoutMs);
  return kind.blocking === undefined ? baseMs : longestWaitMs(kind.blocking.waitMs) + baseMs;
}

/**
 * The innermost dispatcher. Aborts when the client disconnects or the agent is reported dead, and reports each outcome
 * to the agent's circuit breaker.
 */
export function overTransport(upstream: Upstream): Dispatch<Attempt> {
  const { transport, pool, poller, settings, isLongRunning, clock, counters } = upstream;
  const health = healthRecorder(upstream);
  const pacer = interruptionPacer(clock);
  // Workers cancel a request without running its callbacks, so there it leaves no count or callback in the pool.
  const addLoad = (node: PoolNode, isBlocking: boolean): (() => void) => {
    if (!isLongRunning) return NOOP;
    const wait = isBlocking ? ledger.charge('wait', ledger.waitBytes) : undefined;
    node.outstanding++;
    node.blockingQueries += Number(isBlocking);
    return () => {
      node.outstanding--;
      node.blockingQueries -= Number(isBlocking);
      wait?.release();
    };
  };
  /** An agent at its limit is not ejected, because it still serves the connections that it has. */
  const throwIfRefused = async (node: PoolNode, given: UpstreamResponse): Promise<UpstreamResponse> => {
    const response = await withShortBody(given);
    if (isRefusedConnection(response)) {
      node.refusedAtMs = clock.monotonicMs();
      counters.upstreamErrors.add('connection-limit');
      throw new UpstreamError('connection-limit', connectionLimitText(node.url));
    }
    health.responded(node, undefined);
    return response;
  };
  return (request) => {
    const { node, kind, cancel, method, target, headers, requestId, digest, body } = request;
    const isBlocking = isBlockingQuery(request);
    const startedMs = isQuickRead(request) ? clock.monotonicMs() : undefined;
    // A blocking query can take minutes, so it cannot serve as a trial request.
    if (!isBlocking && node.circuit.state !== 'closed') pool.note(node, 'trial', clock.monotonicMs());
    let clientLeft = NOOP;
    let slot: number | undefined;
    let mayAbandon = true;
    const onStart = (abort: (reason: UpstreamError) => void) => {
      if (kind.isRead) {
        clientLeft = () => abort(ABANDONMENTS['client left']);
        cancel.add(clientLeft);
      }
      if (!isLongRunning || (kind.replay !== 'always' && kind.replay !== 'once')) return;
      slot = node.abandon.add((reason) => {
        if (!mayAbandon || !concerns(reason, request)) return;
        mayAbandon = false;
        if (isBlocking) pacer.run(() => slot !== undefined && abort(ABANDONMENTS[reason]));
        else abort(ABANDONMENTS[reason]);
      });
    };
    node.multiplexedCapacity = transport.maxBlockingQueries?.(node.url) ?? 0;
    const endLoad = addLoad(node, isBlocking);
    const isPrompt = node.isLeader && kind.prefer.kind === 'leader' && !isBlocking && body.kind !== 'stream';
    const endWatch = isPrompt ? poller.watchLeader() : undefined;
    const settle = (isStreaming: boolean) => {
      if (!isStreaming) endLoad();
      endWatch?.();
      cancel.remove(clientLeft);
      if (slot !== undefined) node.abandon.remove(slot);
      slot = undefined;
    };
    const sent: UpstreamRequest = {
      method,
      target,
      headers,
      requestId,
      digest,
      body,
      delivery: kind.delivery,
      mayDrop: request.mayWait,
      isBlockingQuery: isBlocking,
      timeoutMs: limitMs(request, settings),
      onStart,
    };
    let pending = send(transport, node.url, sent);
    if (body.kind === 'stream' && limitsUpload(kind))
      pending = pending.catch((error: unknown) => refusalAfter(error, upstream, node.url, sent));
    return pending.then(
      (response) => {
        if (response.status === 429) return throwIfRefused(node, response).finally(() => settle(false));
        settle(!isBuffered(response));
        health.responded(node, startedMs);
        if (isBuffered(response)) return isFailure(response) ? noteLostLeadership(node, response) : response;
        return { ...response, body: onStreamEnd(response.body, endLoad) };
      },
      (error: unknown) => {
        settle(false);
        if (error instanceof UpstreamError) health.failed(node, error);
        throw error;
      },
    );
  };
}

const NOOP = (): void => undefined;

/** Buffers the error text of a request for a stream, such as a snapshot. */
async function withShortBody(response: UpstreamResponse): Promise<UpstreamResponse> {
  try {
    return { ...response, body: await collect(response.body, MAX_REFUSAL_BYTES) } as UpstreamResponse;
  } catch (error) {
    throw new UpstreamError('broken', messageOf(error), error);
  }
}

/** Turns a throw into a rejection, so that the attempt's load is released. */
function send(transport: Transport, url: string, request: UpstreamRequest): Promise<UpstreamResponse> {
  try {
    return transport.send(url, request);
  } catch (error) {
    return Promise.reject(error);
  }
}

/** Shared, because thousands of requests are abandoned at once, and a stack trace costs more than the rest. */
const ABANDONMENTS: Readonly<Record<AbandonReason | 'client left', UpstreamError>> = {
  'client left': new UpstreamError('abandoned', 'the client disconnected'),
  unresponsive: new UpstreamError('broken', 'the agent was reported dead or replaced as leader'),
  'new leader': new UpstreamError('abandoned', 'another server became the leader'),
  'missed poll': new UpstreamError('abandoned', 'the agent did not respond to a poll'),
  'cut off': new UpstreamError('abandoned', 'the agent has lost the leader'),
};

/** Whether the agent's side ended the connection while it may have had the request. */
export function isDisconnection(error: UpstreamError | undefined): boolean {
  return error?.kind === 'broken' && error !== ABANDONMENTS.unresponsive;
}

function concerns(reason: AbandonReason, request: PoolRequest): boolean {
  const { isRead, prefer } = request.kind;
  if (reason === 'new leader') return prefer.kind === 'leader';
  if (reason === 'missed poll') return prefer.kind === 'leader' && !isBlockingQuery(request);
  return reason === 'unresponsive' || (isRead && isMovable(prefer));
}

async function noteLostLeadership(node: PoolNode, response: UpstreamResponse): Promise<UpstreamResponse> {
  if (await isLeadershipLost(response)) node.isLeader = false;
  return response;
}

/** Whether the request is a non-blocking, buffered read that any agent can serve. */
export function isQuickRead({ kind }: PoolRequest): boolean {
  return (
    kind.prefer.kind === 'any' && kind.replay === 'always' && !kind.blocking && kind.delivery === 'whole'
  );
}

/** These failures say nothing about the agent's health. */
const BLAMELESS: ReadonlySet<UpstreamError['kind']> = new Set([
  'abandoned',
  'over-limit',
  'connection-limit',
]);

interface HealthRecorder {
  /** @param startedMs given for a read whose latency is sampled */
  responded(node: PoolNode, startedMs: number | undefined): void;
  failed(node: PoolNode, error: UpstreamError): void;
}

function healthRecorder({ pool, poller, latencies, counters, clock }: Upstream): HealthRecorder {
  const slowAgents = new SlowAgents<PoolNode>();
  const note = (node: PoolNode, event: 'broken' | 'silent' | 'slow') => {
    if (pool.note(node, event, clock.monotonicMs())) counters.ejections.add(event);
  };
  return {
    responded(node, startedMs) {
      const { circuit } = node;
      if (circuit.state !== 'closed' || circuit.timeouts > 0 || !node.hasResponded)
        pool.note(node, 'answered', clock.monotonicMs());
      if (startedMs === undefined) return;
      const tookMs = clock.monotonicMs() - startedMs;
      latencies.record(tookMs);
      const slow = slowAgents.record(node, tookMs);
      if (slow !== undefined) note(slow, 'slow');
    },
    failed(node, error) {
      counters.upstreamErrors.add(error.kind);
      if (!BLAMELESS.has(error.kind) && !awaitsServers(node, error, poller))
        note(node, error.kind === 'timeout' ? 'silent' : 'broken');
    },
  };
}
