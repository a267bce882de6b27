/**
 * Adds idempotency keys to writes, so that they can be retried on another agent without being applied twice.
 */

import { Cancellation } from '../../shared/async/cancellation.ts';
import { LruCache } from '../../shared/collections/lru-cache.ts';
import { ConsulError } from '../../shared/errors.ts';
import {
  EXPIRED_REQUEST_ID,
  formatRequestId,
  IN_DATACENTER,
  REQUEST_ID_HEADER,
  REQUEST_ID_MISMATCH,
  RESULT_NOT_STORED,
  UNKNOWN_WRITE_SESSION,
  WRITE_SESSION_PATH,
} from '../../shared/http/request-id.ts';
import {
  credentials,
  headerOf,
  isBuffered,
  isRecord,
  jsonOf,
  NO_BODY,
  type UpstreamResponse,
} from '../http/message.ts';
import { kindOf } from '../http/request-kind.ts';
import { partOf } from '../http/scope.ts';
import { splitTarget } from '../http/target.ts';
import type { Upstream } from './attempt.ts';
import type { Dispatch, Layer, PoolRequest } from './request.ts';
import { unwrappedError } from './retry-rules.ts';

export interface IdempotencyOptions extends Pick<Upstream, 'isLongRunning' | 'clock' | 'logger'> {
  readonly token: string;
  /** Sends a write again under a new key, instead of failing, if the servers have evicted its key or result. */
  readonly resendsIfEvicted?: boolean;
}

/** Invariant: `open` maps the unsettled sequence numbers, in ascending order, to the time at which they expire. */
interface Session {
  readonly id: string;
  readonly open: Map<number, number>;
  next: number;
}

/** The gateway's session in one datacenter, and the attempts to open it. */
interface SessionSlot {
  session?: Session | undefined;
  opening?: Promise<void> | undefined;
  notBeforeMs: number;
  /** Whether the next opening uses `SLOW_OPEN_TIMEOUT_MS`. */
  expectsSlowCommit?: boolean;
}

/** A session is reopened once. A second rejection means that the write reaches a datacenter without it. */
const MAX_SESSIONS_TRIED = 2;
/** Clients choose the names. Dropping a slot only costs a new session. */
const MAX_DATACENTERS = 64;
/** How long to cache the finding that agents do not support sessions. */
const UNSUPPORTED_MS = 60_000;
const FAILED_MS = 1000;
const DENIED =
  'GATEWAY_TOKEN cannot open a write session, so writes may get 502 during an election; give it session "gateway" write';
/** Longer than any write can be retried. Settles the keys of requests that Workers cancelled. */
const KEY_TTL_MS = 15 * 60_000;

/**
 * Assigns request IDs to writes whose replay policy is `once`. Without a session they are retried like writes
 * without a key. Sessions are local to a datacenter, so there is one for each name in `?dc`.
 *
 * @param dispatch used to open sessions
 */
export function idempotencyKeys(
  dispatch: Dispatch,
  { isLongRunning, clock, logger, token, resendsIfEvicted }: IdempotencyOptions,
): Layer {
  // Names that never got a session are kept apart, so that made-up names cannot evict a session.
  const usedSlots = new LruCache<string, SessionSlot>(MAX_DATACENTERS);
  const newSlots = new LruCache<string, SessionSlot>(MAX_DATACENTERS);
  const slotOf = (datacenter: string): SessionSlot =>
    usedSlots.get(datacenter) ??
    newSlots.get(datacenter) ??
    newSlots.put(datacenter, { notBeforeMs: Number.NEGATIVE_INFINITY });

  let hasLoggedDenial = false;
  const open = async (slot: SessionSlot, datacenter: string): Promise<void> => {
    const limitMs = slot.expectsSlowCommit ? SLOW_OPEN_TIMEOUT_MS : OPEN_TIMEOUT_MS;
    const outcome = await openSession(dispatch, token, datacenter, limitMs);
    // A timeout means a broken link or slow disks, so the limits for the two alternate.
    slot.expectsSlowCommit = outcome === 'failed' && !slot.expectsSlowCommit;
    if (outcome === 'denied' && !hasLoggedDenial) logger.warn(DENIED);
    hasLoggedDenial ||= outcome === 'denied';
    if (outcome === 'unsupported') slot.notBeforeMs = clock.monotonicMs() + UNSUPPORTED_MS;
    else if (typeof outcome === 'string') slot.notBeforeMs = clock.monotonicMs() + FAILED_MS;
    else usedSlots.put(datacenter, slot).session ??= { id: outcome.session, open: new Map(), next: 1 };
  };
  const opened = (slot: SessionSlot, datacenter: string): Promise<void> => {
    if (!isLongRunning) return open(slot, datacenter);
    slot.opening ??= open(slot, datacenter).finally(() => {
      slot.opening = undefined;
    });
    return slot.opening;
  };

  /** @param redirectedTo the datacenter to which a server forwards this write */
  const sendOnce = async (
    next: Dispatch,
    request: PoolRequest,
    redirectedTo?: string,
  ): Promise<UpstreamResponse> => {
    const datacenter = redirectedTo ?? datacenterOf(request);
    const slot = slotOf(datacenter);
    for (let tried = 0; tried < MAX_SESSIONS_TRIED; tried++) {
      if (slot.session === undefined && clock.monotonicMs() >= slot.notBeforeMs)
        await opened(slot, datacenter);
      const current = slot.session;
      if (current === undefined) break;
      const sequence = current.next++;
      const nowMs = clock.monotonicMs();
      current.open.set(sequence, nowMs + KEY_TTL_MS);
      const settledBelow = oldestOpen(current, nowMs);
      try {
        const requestId = formatRequestId({ session: current.id, sequence, settledBelow });
        const response = await next({ ...request, requestId });
        const meaning = response.status === 409 ? await unwrappedError(response) : '';
        const unknownOutcome = UNKNOWN_OUTCOMES.get(meaning);
        if (unknownOutcome !== undefined) {
          if (!resendsIfEvicted) throw new ConsulError('outcome-unknown', 502, unknownOutcome);
          if (request.effects !== undefined) request.effects.inDoubt++;
          continue;
        }
        if (!meaning.startsWith(UNKNOWN_WRITE_SESSION)) return response;
        const [, home] = meaning.split(IN_DATACENTER);
        if (home !== undefined && redirectedTo === undefined) return sendOnce(next, request, home);
        if (slot.session === current) slot.session = undefined;
      } finally {
        // The write will not be retried, so its key is settled.
        current.open.delete(sequence);
      }
    }
    const replay = request.kind.idempotency === 'idempotent-with-key' ? 'always' : 'if-not-applied';
    return next({ ...request, kind: { ...request.kind, replay } });
  };

  return (next) => (request) => {
    // A client that sends its own request IDs has its own session.
    const needsKey =
      request.kind.replay === 'once' &&
      request.requestId === undefined &&
      headerOf(request.headers, REQUEST_ID_HEADER) === undefined;
    return needsKey ? sendOnce(next, request) : next(request);
  };
}

/**
 * Keys for registrations at the virtual agent, where one key covers the attempts at several agents. Repeating a
 * registration is better than failing it, so it is sent again if a burst has evicted its key.
 */
export function registrationKeys(dispatch: Dispatch, upstream: Upstream): Layer {
  const keys = idempotencyKeys(dispatch, {
    ...upstream,
    token: upstream.settings.token,
    resendsIfEvicted: true,
  });
  return (next) => (request) =>
    request.kind.idempotency === 'floating-key' && upstream.poller.backend().kind === 'proconsul'
      ? keys(next)({ ...request, kind: { ...request.kind, replay: 'once' } })
      : next(request);
}

function oldestOpen({ open, next }: Session, nowMs: number): number {
  for (const [sequence, expiresMs] of open) {
    if (expiresMs > nowMs) return sequence;
    open.delete(sequence);
  }
  return next;
}

/** Registrations are always local, because agents ignore `?dc` on their own endpoints. */
function datacenterOf({ kind, target }: PoolRequest): string {
  if (kind.isAgentCall || !target.includes('?')) return '';
  const { query } = splitTarget(target);
  return partOf('datacenter', query);
}

/** The client's error message for each refusal of a retry. */
const UNKNOWN_OUTCOMES: ReadonlyMap<string, string> = new Map([
  [
    EXPIRED_REQUEST_ID,
    'The write was retried, but its idempotency key has expired, so it is unknown whether it was applied. Read it back before sending it again.',
  ],
  [
    RESULT_NOT_STORED,
    'The change was made once, but the agent failed before responding and the result was not stored for replay. Read it back.',
  ],
  [
    REQUEST_ID_MISMATCH,
    'The write was retried, but the servers could not match the retry to the first attempt, which may have been applied. Read it back before sending it again.',
  ],
]);

/** Leaves time for other agents after one that this gateway cannot reach. */
const OPEN_TIMEOUT_MS = 2000;
/** A commit takes up to two disk writes. */
const SLOW_OPEN_TIMEOUT_MS = 5000;
const OPEN_RETRY_MS = 5000;

/** Safe to retry, because an extra session is harmless. */
const OPEN_SESSION: PoolRequest = {
  method: 'PUT',
  target: WRITE_SESSION_PATH,
  headers: [],
  body: NO_BODY,
  kind: { ...kindOf('PUT', WRITE_SESSION_PATH), replay: 'always', isOwn: true },
  cancel: new Cancellation(),
  retryForMs: OPEN_RETRY_MS,
};

/**
 * - `unsupported`: the agents have no write sessions
 * - `denied`: the token is unknown, or may write nothing
 * - `failed`: a transient failure
 */
async function openSession(
  dispatch: Dispatch,
  token: string,
  datacenter: string,
  limitMs: number,
): Promise<{ readonly session: string } | 'unsupported' | 'denied' | 'failed'> {
  try {
    const target = WRITE_SESSION_PATH + (datacenter && `?dc=${encodeURIComponent(datacenter)}`);
    const response = await dispatch({ ...OPEN_SESSION, target, headers: credentials(token), limitMs });
    if (response.status === 404 || response.status === 405) return 'unsupported';
    if (response.status === 403) return 'denied';
    if (response.status !== 200 || !isBuffered(response)) return 'failed';
    const body = jsonOf(response);
    const session = isRecord(body) ? body.ID : undefined;
    return typeof session === 'string' && /^[0-9a-f]{16}$/.test(session) ? { session } : 'unsupported';
  } catch (error) {
    if (error instanceof ConsulError) return 'failed';
    throw error;
  }
}
