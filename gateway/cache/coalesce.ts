/**
 * Coalesces identical reads into one upstream request at a time. Callers that arrived before a request
 * started share its response. Later callers wait for the next one, because an in-flight response may predate
 * their own writes.
 *
 * Blocking queries are coalesced the same way. The earliest caller deadline bounds the upstream wait, so
 * every caller gets a response within its own wait. If the agent ends the wait sooner, as `max_query_time` and
 * `default_query_time` make it, that ends the wait of the later callers too: their request does not wait again.
 */

import { TURN_BATCH } from '../../shared/async/burst-pacer.ts';
import { Cancellation } from '../../shared/async/cancellation.ts';
import { SlotMap } from '../../shared/collections/slots.ts';
import { textHash } from '../../shared/collections/text-hash.ts';
import type { Clock } from '../../shared/env.ts';
import { tryBuffering } from '../http/buffering.ts';
import { discard, headerOf, isBuffered, type UpstreamResponse } from '../http/message.ts';
import { withoutQuery } from '../http/target.ts';
import {
  CALLER_LEFT,
  type Dispatch,
  type Layer,
  longestWaitMs,
  type PoolRequest,
  withoutWait,
  withWait,
} from '../upstream/request.ts';
import { coalescingKey, varyingPart } from './cache-key.ts';

export interface CoalescerOptions {
  /** Whether the agents check a token again when its wait ends. Consul does not. */
  readonly authorizesAtEnd?: () => boolean;
  /** Concurrent blocking queries that the pool accepts. */
  readonly blockingCapacity: () => number;
  /** Maximum wait of one upstream blocking query; 0 means no limit. */
  readonly maxUpstreamWaitMs: number;
  readonly clock: Clock;
  /** Reports how many callers were served by another caller's request. */
  readonly onShared: (by: 'read' | 'watch', callers: number) => void;
}

export interface Coalescer {
  readonly layer: Layer;
  /** Completes all current and future blocking queries immediately, as if they had timed out. */
  completeBlockingQueries(): void;
}

/** Exceeds the time for which a response can be in transit before its connection counts as dead. */
const MIN_SHARED_WAIT_MS = 30_000;
/** Watchers with different waits get queries of their own only while less than this share of the capacity is in use. */
const SPARE_SHARE = 1 / 8;
/** A larger response takes so long to receive that its callers are better off with requests of their own. */
const MAX_SHARED_BYTES = 32 * 1024 * 1024;

/** Per-caller state, kept minimal because there may be tens of thousands. */
interface Caller {
  /** Monotonic deadline of the caller's wait, without and with the agent's maximum jitter. */
  dueMs: number;
  latestMs: number;
  readonly waitMs: number;
  readonly cancel: Cancellation;
  readonly mayWait: boolean | undefined;
  readonly resolve: (response: UpstreamResponse) => void;
  readonly reject: (error: unknown) => void;
}

/**
 * Invariant: a flight exists while its upstream request is in flight. `early` callers arrived before that
 * request started, `late` ones after.
 */
interface Flight {
  readonly key: FlightKey;
  readonly dispatch: Dispatch;
  readonly request: PoolRequest;
  early: Set<Caller>;
  late: Set<Caller>;
  /** The latest time at which the upstream blocking query returns. */
  deadlineMs: number;
  /** Cancels the upstream request and ignores any late response. */
  giveUp: () => void;
}

type FlightKey = number | string | symbol;

/** A shared empty set, never mutated. Most reads have one caller and need no allocation. */
const NO_CALLERS = new Set<Caller>();
const NOOP = (): void => undefined;

export function createCoalescer(options: CoalescerOptions): Coalescer {
  const { clock, maxUpstreamWaitMs, onShared } = options;
  const flights = new SlotMap<FlightKey, Flight>();
  let watchFlights = 0;
  let isDraining = false;

  /** Sends the next upstream request, or ends the flight. An async loop would add a kilobyte to each blocking query. */
  const advance = (flight: Flight): void => {
    const { request: original } = flight;
    const isWatch = original.kind.blocking !== undefined;
    admitLate(flight);
    if (flight.early.size === 0) {
      if (isWatch) watchFlights--;
      flights.delete(flight.key);
      return;
    }
    const startMs = clock.monotonicMs();
    const waitMs = isWatch ? upstreamWaitMs(flight, startMs, maxUpstreamWaitMs) : 0;
    const cancel = new Cancellation();
    let isOver = false;
    const fail = (error: unknown): void => {
      if (isOver) return;
      isOver = true;
      rejectServed(flight, error);
      advance(flight);
    };
    flight.deadlineMs = startMs + longestWaitMs(waitMs);
    flight.giveUp = () => {
      if (isOver) return;
      isOver = true;
      // The callers that arrive or leave with this one share the next request.
      void Promise.resolve(flight).then(advance);
      cancel.cancel();
    };
    const request = isDraining && isWatch ? withoutWait(original) : withWait(original, waitMs);
    send(flight.dispatch, { ...request, cancel }).then((response) => {
      if (isOver) return discard(response);
      isOver = true;
      try {
        serve(flight, response, startMs, waitMs);
      } catch (error) {
        rejectServed(flight, error);
      }
      advance(flight);
    }, fail);
  };

  const serve = (flight: Flight, response: UpstreamResponse, startMs: number, waitMs: number): void => {
    const { dispatch, request } = flight;
    const nowMs = clock.monotonicMs();
    // The agent has a lower limit, or the endpoint does not block and resending would busy-loop.
    const isCutShort = nowMs - startMs < shortestWaitMs(waitMs);
    if (hasTimedOut(request, response)) {
      if (isCutShort) endWaits(flight.late, nowMs);
      else if (options.authorizesAtEnd?.()) admitElapsed(flight, response.receivedMs ?? nowMs);
    }
    const isForAll = isDraining || isCutShort || hasChanged(request, response);
    const served = takeServed(flight, isForAll ? Number.POSITIVE_INFINITY : nowMs);
    if (served.length > 1)
      onShared(request.kind.blocking === undefined ? 'read' : 'watch', served.length - 1);
    distribute(response, served, request, dispatch, clock);
  };

  const rejectServed = (flight: Flight, error: unknown): void =>
    inBatches(takeServed(flight, Number.POSITIVE_INFINITY), ({ reject }) => reject(error), clock);

  const watchKey = (request: PoolRequest): string => {
    const key = coalescingKey(withoutQuery(request.target, 'wait'), request.headers);
    const first = flights.get(key)?.request;
    if (first === undefined || waitGroup(first) === waitGroup(request)) return key;
    return watchFlights < SPARE_SHARE * options.blockingCapacity() ? waitGroup(request) + key : key;
  };

  /** The first caller of a non-blocking read dispatches its own request. */
  const lead = (flight: Flight): Promise<UpstreamResponse> => {
    const { dispatch, key } = flight;
    const end = () => {
      if (flight.late === NO_CALLERS) flights.delete(key);
      else advance(flight);
    };
    const pending = dispatch(flight.request);
    flights.set(key, flight);
    pending.then(end, end);
    return pending;
  };

  const layer: Layer = (dispatch) => (request) => {
    const { blocking, isShareable } = request.kind;
    if (!isShareable && blocking === undefined) return dispatch(request);
    // A string key costs more than the rest of this layer, so it is used only if a different read has the same hash.
    let key = !isShareable ? Symbol() : blocking === undefined ? textHash(request.target) : watchKey(request);
    let known = flights.get(key);
    if (known !== undefined && typeof key === 'number' && !isSameRead(known.request, request)) {
      key = coalescingKey(request.target, request.headers);
      known = flights.get(key);
    }
    if (known !== undefined) return join(known, request, clock);
    const flight: Flight = {
      key,
      dispatch,
      request,
      early: NO_CALLERS,
      late: NO_CALLERS,
      deadlineMs: 0,
      giveUp: NOOP,
    };
    if (blocking === undefined) return lead(flight);
    flights.set(key, flight);
    const response = join(flight, request, clock);
    watchFlights++;
    advance(flight);
    return response;
  };
  return {
    layer,
    completeBlockingQueries: () => {
      isDraining = true;
      const waits = [...flights.all()].flatMap(({ request, giveUp }) =>
        request.kind.blocking ? giveUp : [],
      );
      // Each becomes a read, whose response nothing else paces.
      inBatches(waits, (giveUp) => giveUp(), clock, TURN_BATCH);
    },
  };
}

/** Turns a throw into a rejection. */
function send(dispatch: Dispatch, request: PoolRequest): Promise<UpstreamResponse> {
  try {
    return dispatch(request);
  } catch (error) {
    return Promise.reject(error);
  }
}

function isSameRead(a: PoolRequest, b: PoolRequest): boolean {
  return a.target === b.target && varyingPart(a.headers) === varyingPart(b.headers);
}

/**
 * Separates the watchers whose upstream waits would hide the agent's limits from each other: those that leave the wait to
 * the agent, and stale ones whose waits differ by more than the jitter.
 */
function waitGroup({ kind }: PoolRequest): string {
  const requestedMs = kind.blocking?.requestedMs;
  if (requestedMs === undefined) return 'default';
  if (kind.maxStaleMs === undefined) return 'explicit';
  return String(Math.round(Math.log(requestedMs) / Math.log(longestWaitMs(1))));
}

function join(flight: Flight, request: PoolRequest, clock: Clock): Promise<UpstreamResponse> {
  const { waitMs = 0, requestedMs = waitMs } = request.kind.blocking ?? {};
  const nowMs = waitMs === 0 ? 0 : clock.monotonicMs();
  // A shortened wait keeps its jitter. Otherwise each caller with the same end would precede the last, and restart the wait.
  const jitterMs = longestWaitMs(requestedMs) - requestedMs;
  const latestMs = nowMs + waitMs + jitterMs;
  const { cancel, mayWait } = request;
  const { promise, resolve, reject } = Promise.withResolvers<UpstreamResponse>();
  const caller: Caller = { dueMs: nowMs + waitMs, latestMs, waitMs, cancel, mayWait, resolve, reject };
  if (flight.late === NO_CALLERS) flight.late = new Set();
  flight.late.add(caller);
  cancel.add(() => leave(flight, caller));
  // If this caller's deadline precedes the end of the upstream wait, restart it with a shorter one. Callers
  // with longer waits then span several upstream requests.
  if (waitMs > 0 && latestMs < flight.deadlineMs) flight.giveUp();
  return promise;
}

function leave(flight: Flight, caller: Caller): void {
  if (!flight.early.delete(caller) && !flight.late.delete(caller)) return;
  caller.reject(CALLER_LEFT);
  // A new request would start the agent's limit over for the late watchers.
  if (flight.early.size === 0 && (caller.waitMs === 0 || flight.late.size === 0)) flight.giveUp();
}

/** Assigns the callers that arrived during the last request to the next one. */
function admitLate(flight: Flight): void {
  if (flight.early.size === 0) flight.early = flight.late;
  else for (const caller of flight.late) flight.early.add(caller);
  flight.late = NO_CALLERS;
}

/**
 * Lets the late `?stale` watchers whose own wait is over share a response that timed out. The server produced it a whole
 * wait after they arrived, so another request would only repeat it.
 */
function admitElapsed(flight: Flight, receivedMs: number): void {
  if (flight.request.kind.maxStaleMs !== Number.POSITIVE_INFINITY) return;
  const elapsed = [...flight.late].filter(
    ({ dueMs, waitMs }) => waitMs >= MIN_SHARED_WAIT_MS && dueMs <= receivedMs,
  );
  for (const caller of elapsed) {
    flight.late.delete(caller);
    flight.early.add(caller);
  }
}

/**
 * Returns the longest wait that the earliest deadline allows. Any time within a caller's jitter window is
 * valid, and a later one lets more callers share the response.
 */
function upstreamWaitMs({ early }: Flight, nowMs: number, maxUpstreamWaitMs: number): number {
  let dueMs = Number.POSITIVE_INFINITY;
  let latestMs = Number.POSITIVE_INFINITY;
  for (const caller of early) {
    dueMs = Math.min(dueMs, caller.dueMs);
    latestMs = Math.min(latestMs, caller.latestMs);
  }
  const longestMs =
    early.size === 1 ? dueMs - nowMs : Math.max(dueMs - nowMs, (latestMs - nowMs) * (16 / 17));
  return Math.max(1, maxUpstreamWaitMs === 0 ? longestMs : Math.min(maxUpstreamWaitMs, longestMs));
}

/** The least that a complete wait takes on this clock, given the agent's clock rate and timer resolution. */
function shortestWaitMs(waitMs: number): number {
  return Math.max(waitMs / 2, 0.99 * waitMs - 20);
}

/** Whether the same query would block again. It also does with an index that is ahead of the agent's. */
function hasTimedOut({ kind: { blocking } }: PoolRequest, { status, headers }: UpstreamResponse): boolean {
  if (blocking === undefined || (status !== 200 && status !== 404)) return false;
  return Number(headerOf(headers, blocking.seenHeader)) <= Number(blocking.seen);
}

function endWaits(callers: ReadonlySet<Caller>, nowMs: number): void {
  for (const caller of callers) {
    caller.dueMs = nowMs;
    caller.latestMs = nowMs;
  }
}

/**
 * Whether the response completes all callers regardless of their deadlines. A 404 for a missing key blocks
 * like a 200.
 */
function hasChanged({ kind: { blocking } }: PoolRequest, { status, headers }: UpstreamResponse): boolean {
  if (blocking === undefined || (status !== 200 && status !== 404)) return true;
  return headerOf(headers, blocking.seenHeader) !== blocking.seen;
}

/** Removes and returns the callers whose wait has elapsed. */
function takeServed(flight: Flight, nowMs: number): Caller[] {
  const served: Caller[] = [];
  for (const caller of flight.early) if (caller.dueMs <= nowMs) served.push(caller);
  if (served.length === flight.early.size) flight.early = NO_CALLERS;
  else for (const caller of served) flight.early.delete(caller);
  return served;
}

/** A streamed response has one reader. Unless it can be buffered, the other callers resend with a minimal wait. */
function distribute(
  response: UpstreamResponse,
  served: readonly Caller[],
  request: PoolRequest,
  dispatch: Dispatch,
  clock: Clock,
): void {
  const [first] = served;
  if (isBuffered(response)) {
    const dated = served.length > BATCH_SIZE ? { receivedMs: clock.monotonicMs(), ...response } : response;
    inBatches(served, ({ resolve }) => resolve(dated), clock);
  } else if (first === undefined) discard(response);
  else if (served.length === 1) first.resolve(response);
  else {
    const resend = ({ cancel, mayWait, resolve, reject }: Caller) =>
      dispatch({ ...withWait(request, 1), cancel, mayWait }).then(resolve, reject);
    tryBuffering({ receivedMs: clock.monotonicMs(), ...response }, MAX_SHARED_BYTES).then(
      (result) => {
        if (isBuffered(result)) return distribute(result, served, request, dispatch, clock);
        first.resolve(result);
        inBatches(served.slice(1), resend, clock);
      },
      // The body broke off, and no retry covers it any more.
      () => inBatches(served, resend, clock),
    );
  }
}

/** Responses written per event loop iteration, which takes about 10 ms. */
export const BATCH_SIZE = 256;

/**
 * Calls `each` for every item in order: the first batch immediately, then one per event loop iteration.
 * `items` must not change meanwhile.
 */
export function inBatches<T>(
  items: readonly T[],
  each: (item: T) => void,
  clock: Clock,
  size = BATCH_SIZE,
  from = 0,
): void {
  const end = Math.min(items.length, from + size);
  for (let i = from; i < end; i++) each(items[i] as T);
  if (end < items.length) clock.setTimer(0, () => inBatches(items, each, clock, size, end), true);
}
