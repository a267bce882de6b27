/** A single upstream attempt, with load accounting and health tracking for its agent. */

import { type BurstPacer, interruptionPacer } from '../../shared/async/burst-pacer.ts';
import type { TokenBucket } from '../../shared/async/token-bucket.ts';
import type { LookupCounter } from '../../shared/consumers/lookup-counter.ts';
import type { Env } from '../../shared/env.ts';
import { messageOf } from '../../shared/errors.ts';
import { collect } from '../../shared/http/body.ts';
import { type Charge, ledger } from '../../shared/load/ledger.ts';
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
  /** Apart from the dispatcher, so that a waiting request keeps no more than these arguments. */
  const whenSettled = (pending: Promise<UpstreamResponse>, open: OpenAttempt, startedMs?: number) =>
    pending.then(
      (response) => {
        const { node } = open.request;
        if (response.status === 429) return throwIfRefused(node, response).finally(() => open.settle(false));
        open.settle(!isBuffered(response));
        health.responded(node, startedMs);
        if (isBuffered(response)) return isFailure(response) ? noteLostLeadership(node, response) : response;
        return { ...response, body: onStreamEnd(response.body, () => open.endLoad()) };
      },
      (error: unknown) => {
        open.settle(false);
        if (error instanceof UpstreamError) health.failed(open.request.node, error);
        throw error;
      },
    );
  return (request) => {
    const { node, kind, method, target, headers, requestId, digest, body } = request;
    const isBlocking = isBlockingQuery(request);
    const startedMs = isQuickRead(request) ? clock.monotonicMs() : undefined;
    // A blocking query can take minutes, so it cannot serve as a trial request.
    if (!isBlocking && node.circuit.state !== 'closed') pool.note(node, 'trial', clock.monotonicMs());
    node.multiplexedCapacity = transport.maxBlockingQueries?.(node.url) ?? 0;
    const isPrompt = node.isLeader && kind.prefer.kind === 'leader' && !isBlocking && body.kind !== 'stream';
    const open = new OpenAttempt(request, isLongRunning, pacer, isPrompt ? poller.watchLeader() : undefined);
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
      onStart: (abort) => open.start(abort),
    };
    let pending = send(transport, node.url, sent);
    if (body.kind === 'stream' && limitsUpload(kind))
      pending = pending.catch((error: unknown) => refusalAfter(error, upstream, node.url, sent));
    return whenSettled(pending, open, startedMs);
  };
}

type Abort = (reason: UpstreamError) => void;

/**
 * The load accounting and abort listeners of an attempt in flight. Workers cancel a request without
 * running its callbacks, so there it leaves no count or listener in the pool.
 */
class OpenAttempt {
  readonly request: Attempt;
  readonly #isInPool: boolean;
  readonly #pacer: BurstPacer;
  readonly #endLeaderWatch: (() => void) | undefined;
  readonly #wait: Charge | undefined;
  #abort: Abort = NOOP;
  /** Its place among the agent's `abandon` listeners. */
  #slot: number | undefined;
  #mayAbandon = true;

  constructor(request: Attempt, isInPool: boolean, pacer: BurstPacer, endLeaderWatch?: () => void) {
    this.request = request;
    this.#isInPool = isInPool;
    this.#pacer = pacer;
    this.#endLeaderWatch = endLeaderWatch;
    if (isInPool && isBlockingQuery(request)) this.#wait = ledger.charge('wait', ledger.waitBytes);
    this.#addLoad(1);
  }

  start(abort: Abort): void {
    const { cancel, kind, node } = this.request;
    this.#abort = abort;
    if (kind.isRead) cancel.add(this.#abandon);
    if (this.#isInPool && (kind.replay === 'always' || kind.replay === 'once'))
      this.#slot = node.abandon.add(this.#abandon);
  }

  /** @param isStreaming the caller calls `endLoad` when the body has ended */
  settle(isStreaming: boolean): void {
    const { cancel, node } = this.request;
    if (!isStreaming) this.endLoad();
    this.#endLeaderWatch?.();
    cancel.remove(this.#abandon);
    if (this.#slot !== undefined) node.abandon.remove(this.#slot);
    this.#slot = undefined;
  }

  endLoad(): void {
    this.#addLoad(-1);
    this.#wait?.release();
  }

  /** @param reason undefined if the client has disconnected */
  readonly #abandon = (reason?: AbandonReason): void => {
    if (reason === undefined) this.#abort(ABANDONMENTS['client left']);
    if (reason === undefined || !this.#mayAbandon || !concerns(reason, this.request)) return;
    this.#mayAbandon = false;
    if (!isBlockingQuery(this.request)) this.#abort(ABANDONMENTS[reason]);
    else this.#pacer.run(() => this.#slot !== undefined && this.#abort(ABANDONMENTS[reason]));
  };

  #addLoad(change: 1 | -1): void {
    if (!this.#isInPool) return;
    this.request.node.outstanding += change;
    if (isBlockingQuery(this.request)) this.request.node.blockingQueries += change;
  }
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
