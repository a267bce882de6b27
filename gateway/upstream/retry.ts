/** Selects an agent for a request and retries on others until the deadline. */

import { type Backoff, backoffMs } from '../../shared/async/backoff.ts';
import { sleep } from '../../shared/env.ts';
import { ConsulError, withDivision } from '../../shared/errors.ts';
import { UNKNOWN_WRITE_SESSION } from '../../shared/http/request-id.ts';
import { NOTHING_CHANGED } from '../../shared/http/write-outcome.ts';
import { MEMORY_EXHAUSTED } from '../../shared/load/ledger.ts';
import type { UpstreamResponse } from '../http/message.ts';
import type { RequestKind } from '../http/request-kind.ts';
import { type Attempt, isBlockingQuery, isDisconnection, type Upstream } from './attempt.ts';
import { audienceOf } from './caller-tokens.ts';
import { isUsable, type NodePool, type PoolNode } from './node-pool.ts';
import { CALLER_LEFT, type Dispatch, type PoolRequest, withWait } from './request.ts';
import { Resumptions } from './resumptions.ts';
import {
  type Failure,
  isFailure,
  mayHaveApplied,
  settlesEarlierAttempts,
  unwrappedError,
  type Verdict,
  verdictOf,
} from './retry-rules.ts';
import { UpstreamError } from './transport.ts';

/** An attempt's response or error, and its failure classification. */
interface Outcome {
  readonly response?: UpstreamResponse;
  readonly error?: UpstreamError;
  readonly failure: Failure | undefined;
}

interface Sent {
  readonly node: PoolNode;
  readonly atMs: number;
  /** Whether the agent was in working order, as far as the gateway knew. */
  readonly wasHealthy: boolean;
  readonly pending: Promise<UpstreamResponse>;
}

/** Workers allow 50 subrequests, and each attempt may also poll the pool. */
const MAX_WORKERS_ATTEMPTS = 20;
/**
 * A request may itself be what ends an agent, so it is given up once this many have dropped it. One would let a crash
 * of the leader fail requests.
 */
const MAX_DROPS = 2;
/** Retry budget added by each request. */
const RETRY_RATIO = 0.2;
const BACKOFF: Backoff = { initialMs: 20, maxMs: 500, jitter: [0.5, 1.5] };
/** A blocking query that ran this long before failing resets the retry deadline. */
const SETTLED_MS = 1000;
/** How often a failing request may go to an agent that is ready for it, although the budget is exhausted. */
const FREE_RESENDS = 3;
/** If the gateway cannot use the leader for this long while agents report one, its own link has probably failed. */
const DETOUR_AFTER_MS = 2000;
const LEADER = { kind: 'leader' } as const;
const NONE_TRIED: ReadonlySet<PoolNode> = new Set();

export function retrying(attempt: Dispatch<Attempt>, upstream: Upstream): Dispatch {
  const { pool, poller, budget, clock, random, counters, settings } = upstream;
  const maxAttempts = upstream.isLongRunning ? Number.POSITIVE_INFINITY : MAX_WORKERS_ATTEMPTS;
  const resumptions = new Resumptions(upstream);

  const pause = async (pauses: number, deadlineMs: number): Promise<void> => {
    const fullMs = backoffMs(BACKOFF, pauses, random.next());
    const leftMs = Math.max(0, deadlineMs - clock.monotonicMs());
    await Promise.all([poller.refresh(), sleep(clock, Math.min(fullMs, leftMs))]);
  };

  const pick = (request: PoolRequest, tried: ReadonlySet<PoolNode>, nowMs: number): PoolNode | undefined => {
    const { prefer } = request.kind;
    const maxBlockingQueries = isBlockingQuery(request)
      ? settings.maxBlockingQueries
      : Number.POSITIVE_INFINITY;
    // Workers cannot probe a follower while it holds a query, so they would not notice its losing the leader.
    const needsLeader = !upstream.isLongRunning && prefer.kind === 'server';
    return pool.pick(needsLeader ? LEADER : prefer, tried, nowMs, maxBlockingQueries, audienceOf(request));
  };

  /** Whether the agent can serve the request now, instead of holding it until an election ends. */
  const isReady = (node: PoolNode, { kind }: PoolRequest, failingForMs: number): boolean => {
    if (!isHealthy(node)) return false;
    if (node.isLeader || kind.prefer.kind !== 'leader') return true;
    return failingForMs >= DETOUR_AFTER_MS && poller.hasLeader();
  };

  /** A server at its memory limit looks least busy, so it attracts the stale watches that another could hold. */
  const verdictAfter = (attempts: number, { kind }: PoolRequest, { failure }: Outcome): Verdict => {
    if (failure === undefined) return 'answer';
    const isFull = failure.kind === 'answer' && failure.text === MEMORY_EXHAUSTED;
    if (!isFull || !kind.blocking || kind.prefer.kind !== 'server') return verdictOf(failure, kind.replay);
    const servers = pool.usable(clock.monotonicMs()).filter(({ role }) => role === 'server');
    return attempts < servers.length ? 'elsewhere' : 'answer';
  };

  /** Workers cannot tell a dropped request from an agent that was already down, which is routine for client agents. */
  const isDrop = ({ node, wasHealthy }: Sent, { error }: Outcome): boolean =>
    wasHealthy && isDisconnection(error) && (upstream.isLongRunning || node.role === 'server');

  /** @param first the attempt that began at `startedMs`, unless no agent was eligible */
  const retry = async (request: PoolRequest, startedMs: number, first?: Sent): Promise<UpstreamResponse> => {
    const { kind, cancel } = request;
    const { blocking, prefer } = kind;
    const isLongLived = isBlockingQuery(request);
    const retryForMs = request.retryForMs ?? settings.retryDeadlineMs;
    const tried = new Set<PoolNode>();
    let deadlineMs = startedMs + retryForMs;
    let last: Outcome | undefined;
    let doubted: PoolNode | undefined;
    let refusal: UpstreamError | undefined;
    let attempts = 0;
    let droppedBy: readonly PoolNode[] = [];
    let failedNode: PoolNode | undefined;
    let freeResends = FREE_RESENDS;
    // A leader change moves each request a few times at most, which cannot cause a retry storm.
    const mayResend = (node: PoolNode, atMs: number): boolean => {
      if (last?.failure?.kind === 'abandoned') return true;
      if ((isLongLived ? resumptions.budget : budget).take(atMs) > 0) return true;
      const isMove = isLongLived || (node.isLeader && node !== failedNode);
      return isMove && isReady(node, request, atMs + retryForMs - deadlineMs) && freeResends-- > 0;
    };
    const send = (): Sent | undefined => {
      const atMs = clock.monotonicMs();
      const node = pick(request, tried, atMs);
      if (node === undefined && last === undefined && prefer.kind !== 'only')
        throw tooMany(isLongLived, settings.dividedAmong);
      if (node === undefined || (last !== undefined && !mayResend(node, atMs))) return undefined;
      if (last !== undefined) counters.retries.add(last.failure?.kind ?? 'none');
      // A retried blocking query uses the remaining wait.
      const left = last && blocking ? withWait(request, blocking.waitMs - (atMs - startedMs)) : request;
      return { node, atMs, wasHealthy: isHealthy(node), pending: attempt(attemptOn(node, left)) };
    };
    for (let pauses = 0, sent = first ?? send(); ; sent = send()) {
      let isImmediate = false;
      if (sent !== undefined) {
        try {
          const response = await sent.pending;
          const isFinal = doubted === undefined || settlesEarlierAttempts(response);
          if (isFinal && !mayBeFailure(request, response)) return response;
          last = await outcomeOf(response);
        } catch (error) {
          if (!(error instanceof UpstreamError)) throw error;
          if (error.kind === 'connection-limit') refusal = error;
          last = { error, failure: { kind: error.kind } };
        }
        tried.add(sent.node);
        failedNode = sent.node;
        attempts++;
        if (last.failure === undefined) break;
        if (kind.idempotency !== 'read-only' && mayHaveApplied(last.failure)) doubted ??= sent.node;
        const verdict = verdictAfter(attempts, request, last);
        const isGivenUp = kind.isRead && cancel.isCancelled;
        if (isGivenUp || verdict === 'answer' || attempts >= maxAttempts) break;
        poller.nudge();
        const endedMs = clock.monotonicMs();
        if (endedMs - sent.atMs >= SETTLED_MS && isLongLived) {
          deadlineMs = endedMs + retryForMs;
          freeResends = FREE_RESENDS;
          droppedBy = [];
        }
        if (isDrop(sent, last)) droppedBy = [...droppedBy, sent.node];
        if (droppedBy.length >= MAX_DROPS) throw dropped(droppedBy, kind, last.error);
        const hasAlternative = verdict === 'elsewhere' && hasUntried(pool, tried, endedMs);
        isImmediate = hasAlternative && prefer.kind !== 'only' && endedMs <= deadlineMs;
      }
      if (!isImmediate && clock.monotonicMs() >= deadlineMs) break;
      if (!isImmediate) await pause(pauses++, deadlineMs);
      const turn = isLongLived && upstream.isLongRunning ? resumptions.turn() : undefined;
      if (turn !== undefined) await turn;
      if (kind.isRead && cancel.isCancelled) break;
      if (!isImmediate) tried.clear();
    }
    return conclude(request, last, tried, doubted, refusal);
  };

  // Nearly every first attempt succeeds, and needs none of the loop's state.
  return (request) => {
    const atMs = clock.monotonicMs();
    budget.add(RETRY_RATIO);
    const node = pick(request, NONE_TRIED, atMs);
    if (node === undefined) return retry(request, atMs);
    const wasHealthy = isHealthy(node);
    const pending = attempt(attemptOn(node, request));
    const failed = (error?: unknown) => {
      if (error instanceof UpstreamError && isBlockingQuery(request) && request.cancel.isCancelled)
        throw CALLER_LEFT;
      return retry(request, atMs, { node, atMs, wasHealthy, pending });
    };
    return pending.then((response) => (mayBeFailure(request, response) ? failed() : response), failed);
  };
}

/** Lists the fields, because a spread that adds one is several times slower. */
function attemptOn(node: PoolNode, request: PoolRequest): Required<Omit<Attempt, 'effects'>> {
  const { method, target, headers, body, kind, cancel, requestId, digest, retryForMs, limitMs, isUrgent } =
    request;
  return {
    method,
    target,
    headers,
    body,
    kind,
    cancel,
    requestId,
    digest,
    retryForMs,
    limitMs,
    isUrgent,
    mayWait: request.mayWait,
    reader: request.reader,
    node,
  };
}

function isHealthy({ circuit, isAlive }: PoolNode): boolean {
  return isAlive && circuit.state === 'closed';
}

function mayBeFailure({ requestId }: PoolRequest, response: UpstreamResponse): boolean {
  return isFailure(response) || (response.status === 409 && requestId !== undefined);
}

async function outcomeOf(response: UpstreamResponse): Promise<Outcome> {
  const text = await unwrappedError(response);
  const hasFailed = isFailure(response) || text.startsWith(UNKNOWN_WRITE_SESSION);
  return { response, failure: hasFailed ? { kind: 'answer', text } : undefined };
}

function hasUntried(pool: NodePool, tried: ReadonlySet<PoolNode>, nowMs: number): boolean {
  return pool.nodes().some((node) => !tried.has(node) && isUsable(node, nowMs));
}

/**
 * Returns the last response if there is one, and otherwise throws an error with the cause and a remedy.
 *
 * @param doubted the agent of the first failed attempt that may have been applied
 * @param refusal the last refusal at an agent's connection limit, which explains more than another agent's being down
 */
function conclude(
  { kind }: PoolRequest,
  last: Outcome | undefined,
  tried: ReadonlySet<PoolNode>,
  doubted: PoolNode | undefined,
  refusal: UpstreamError | undefined,
): UpstreamResponse {
  if (last?.response !== undefined) {
    // A "not applied" error covers only the last attempt, not earlier ones.
    const isConclusive = last.failure ? mayHaveApplied(last.failure) : settlesEarlierAttempts(last.response);
    if (doubted !== undefined && !isConclusive) throw outcomeUnknown(doubted, kind);
    return last.response;
  }
  const cause = last?.error;
  if (cause?.kind === 'timeout') {
    const where = doubted?.url ?? [...tried].map(({ url }) => url).join(', ');
    const advice = doubted ? unknownAdvice(kind) : 'Retry, and check the agent if the problem persists.';
    throw new ConsulError('timeout', 504, `Timed out waiting for a response from ${where}. ${advice}`, {
      cause,
    });
  }
  if (doubted !== undefined) throw outcomeUnknown(doubted, kind, cause);
  if (refusal !== undefined)
    throw new ConsulError('rate-limited', 503, `${refusal.message} ${NOTHING_CHANGED}`, { cause: refusal });
  if (cause?.kind === 'over-limit')
    throw new ConsulError('rate-limited', 503, OVER_LIMIT, { cause, applied: 'no' });
  const reason = cause === undefined ? '' : ` (last error: ${cause.message})`;
  throw new ConsulError(
    'no-servers',
    503,
    `No Consul agent could be reached through this gateway${reason}. ${NOTHING_CHANGED} Check that the agents run and that GATEWAY_NODES (-nodes) names at least one of them.`,
    { cause, applied: 'no' },
  );
}

const OVER_LIMIT =
  'This request needs more subrequests than the Worker may make. Narrow the request, or raise limits.subrequests on a paid plan.';
export const UNKNOWN_ADVICE =
  'The change may or may not have been made: read it back before sending it again.';

export function unknownAdvice({ replay }: RequestKind): string {
  return replay === 'always'
    ? 'The change may or may not have been made. It is safe to send it again.'
    : UNKNOWN_ADVICE;
}

function outcomeUnknown({ url }: PoolNode, kind: RequestKind, cause?: UpstreamError): ConsulError {
  const text = `The connection to ${url} closed before a response arrived. ${unknownAdvice(kind)}`;
  return new ConsulError('outcome-unknown', 502, text, { cause });
}

function dropped(nodes: readonly PoolNode[], kind: RequestKind, cause?: UpstreamError): ConsulError {
  const urls = nodes.map(({ url }) => url).join(' and ');
  const text = `The connections to ${urls} closed before a response arrived, so the request was not sent again.`;
  return kind.idempotency === 'read-only'
    ? new ConsulError('no-servers', 503, `${text} Check their logs before you retry.`, {
        cause,
        applied: 'no',
      })
    : new ConsulError('outcome-unknown', 502, `${text} ${unknownAdvice(kind)}`, { cause });
}

function tooMany(isLongLived: boolean, processes: number | undefined): ConsulError {
  const text = isLongLived
    ? withDivision(
        'Too many blocking queries are waiting through this gateway. Raise GATEWAY_MAX_BLOCKING_QUERIES (-max-blocking-queries) or add gateways.',
        processes,
      )
    : 'Every agent has too many requests of this gateway in progress. Try again, or add agents.';
  return new ConsulError('rate-limited', 503, text);
}
