/**
 * Reads that are the same share upstream requests, one at a time for each question. Whoever came before a request began
 * takes its answer; who came later the next one, because an answer that is on its way might not show what he knows.
 *
 * Blocking queries are questions like others whose answers may come late. The wait upstream is as long as the most
 * impatient caller allows, and each caller is answered within his own.
 */

import type { Clock } from '../../shared/env.ts';
import { ConsulError } from '../../shared/errors.ts';
import { SlotMap } from '../../shared/slots.ts';
import { headerOf, isBuffered, type UpstreamResponse } from '../http/message.ts';
import { withoutQuery } from '../http/target.ts';
import { Cancellation } from '../upstream/cancellation.ts';
import {
  type Dispatch,
  type Layer,
  longestWaitMs,
  type PoolRequest,
  withoutWait,
  withWait,
} from '../upstream/request.ts';
import { coalescingKey } from './cache-key.ts';

export interface CoalescerOptions {
  /** Otherwise each caller asks for himself. */
  readonly isOn: boolean;
  /** Longest wait of one upstream request; 0: as long as callers want. Milliseconds. */
  readonly maxUpstreamWaitMs: number;
  readonly clock: Clock;
  /** So many callers were served by the request of another. */
  readonly onShared: (by: 'read' | 'watch', callers: number) => void;
}

export interface Coalescer {
  readonly layer: Layer;
  /** From now on blocking queries are answered at once with what is known, as if their wait were over. */
  completeBlockingQueries(): void;
}

/** There may be tens of thousands, so this is all that is kept of each. */
interface Caller {
  /** When his wait is over, and the latest time at which an agent might have answered it. Monotonic milliseconds. */
  readonly dueMs: number;
  readonly latestMs: number;
  readonly cancel: Cancellation;
  readonly resolve: (response: UpstreamResponse) => void;
  readonly reject: (error: unknown) => void;
}

/** Invariant: it exists while an upstream request is under way for it. `early` came before that began, `late` after. */
interface Flight {
  readonly request: PoolRequest;
  early: Set<Caller>;
  late: Set<Caller>;
  /** When the wait under way is over at the latest. */
  endsMs: number;
  /** Ends the request under way. Its answer, should one still come, is not looked at. */
  giveUp: () => void;
}

/** Nobody is ever added to it: most questions have one caller, and need no sets. */
const NO_CALLERS = new Set<Caller>();
const NOTHING = (): void => undefined;

/** Thrown at a caller that left; nobody reads it. */
const callerLeft = (): ConsulError => new ConsulError('shutting-down', 503, 'The client went away.');

export function createCoalescer(options: CoalescerOptions): Coalescer {
  const { clock, isOn, maxUpstreamWaitMs, onShared } = options;
  const flights = new SlotMap<string | symbol, Flight>();
  let isEnding = false;

  const dispatchOnce = (
    dispatch: Dispatch,
    flight: Flight,
    waitMs: number,
  ): Promise<UpstreamResponse | 'given up'> =>
    new Promise((resolve, reject) => {
      const cancel = new Cancellation();
      flight.giveUp = () => {
        resolve('given up');
        cancel.cancel();
      };
      flight.endsMs = clock.monotonicMs() + longestWaitMs(waitMs);
      const { request: original } = flight;
      const request = isEnding && original.kind.blocking ? withoutWait(original) : withWait(original, waitMs);
      dispatch({ ...request, cancel }).then((response) => {
        if (cancel.isCancelled) discard(response);
        resolve(response);
      }, reject);
    });

  const run = async (dispatch: Dispatch, key: string | symbol, flight: Flight): Promise<void> => {
    const isWatch = flight.request.kind.blocking !== undefined;
    for (admitLate(flight); flight.early.size > 0; admitLate(flight)) {
      const startMs = clock.monotonicMs();
      const waitMs = isWatch ? upstreamWaitMs(flight, startMs, maxUpstreamWaitMs) : 0;
      try {
        const response = await dispatchOnce(dispatch, flight, waitMs);
        if (response !== 'given up') {
          const nowMs = clock.monotonicMs();
          // An agent that answers long before the wait is over doesn't block on this: asking again would go in circles.
          const isForAll = isEnding || hasChanged(flight.request, response) || nowMs - startMs < waitMs / 2;
          const served = takeServed(flight, isForAll ? Number.POSITIVE_INFINITY : nowMs);
          if (served.length > 1) onShared(isWatch ? 'watch' : 'read', served.length - 1);
          distribute(response, served, flight.request, dispatch, clock);
        }
      } catch (error) {
        inSlices(takeServed(flight, Number.POSITIVE_INFINITY), ({ reject }) => reject(error), clock);
      }
    }
    flights.delete(key);
  };

  /** Who is the first to read something asks for himself. */
  const lead = async (
    dispatch: Dispatch,
    key: string | symbol,
    flight: Flight,
  ): Promise<UpstreamResponse> => {
    try {
      return await dispatch(flight.request);
    } finally {
      if (flight.late === NO_CALLERS) flights.delete(key);
      else void run(dispatch, key, flight);
    }
  };

  const layer: Layer = (dispatch) => (request) => {
    const { blocking, isShareable } = request.kind;
    const isShared = isOn && isShareable;
    if (!isShared && blocking === undefined) return dispatch(request);
    const target = blocking === undefined ? request.target : withoutQuery(request.target, 'wait');
    const key = isShared ? coalescingKey(target, request.headers) : Symbol();
    const known = flights.get(key);
    if (known !== undefined) return join(known, request, clock);
    const flight: Flight = { request, early: NO_CALLERS, late: NO_CALLERS, endsMs: 0, giveUp: NOTHING };
    flights.set(key, flight);
    if (blocking === undefined) return lead(dispatch, key, flight);
    const response = join(flight, request, clock);
    void run(dispatch, key, flight);
    return response;
  };
  return {
    layer,
    completeBlockingQueries: () => {
      isEnding = true;
      for (const { request, giveUp } of flights.all()) if (request.kind.blocking) giveUp();
    },
  };
}

/** A function of its own, so that what stays in memory of each caller is this and nothing of how he asked. */
function join(flight: Flight, request: PoolRequest, clock: Clock): Promise<UpstreamResponse> {
  const waitMs = request.kind.blocking?.waitMs ?? 0;
  const nowMs = waitMs === 0 ? 0 : clock.monotonicMs();
  const { cancel } = request;
  return new Promise((resolve, reject) => {
    const latestMs = nowMs + longestWaitMs(waitMs);
    const caller: Caller = { dueMs: nowMs + waitMs, latestMs, cancel, resolve, reject };
    if (flight.late === NO_CALLERS) flight.late = new Set();
    flight.late.add(caller);
    cancel.add(() => {
      if (!flight.early.delete(caller) && !flight.late.delete(caller)) return;
      reject(callerLeft());
      if (flight.early.size === 0) flight.giveUp();
    });
    // Whoever must be answered before the wait under way ends can't be made to wait for it: a shorter one takes its
    // place. From then on waits are as short as the shortest asked for, and those who wait longer span several.
    if (waitMs > 0 && latestMs < flight.endsMs) flight.giveUp();
  });
}

/** Those who came while a request was under way are served by the next. */
function admitLate(flight: Flight): void {
  if (flight.early.size === 0) flight.early = flight.late;
  else for (const caller of flight.late) flight.early.add(caller);
  flight.late = NO_CALLERS;
}

/**
 * As long as the most impatient allows: anything between the end of his wait and what an agent might add to it is right
 * for him; the later, the more callers one answer serves.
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

/** Whether an answer ends every wait, whatever time is left. A key that isn't there answers 404 for the whole wait. */
function hasChanged({ kind: { blocking } }: PoolRequest, { status, headers }: UpstreamResponse): boolean {
  if (blocking === undefined || (status !== 200 && status !== 404)) return true;
  return headerOf(headers, blocking.seenHeader) !== blocking.seen;
}

/** Takes out those whose wait is over. */
function takeServed(flight: Flight, nowMs: number): Caller[] {
  const served: Caller[] = [];
  for (const caller of flight.early) if (caller.dueMs <= nowMs) served.push(caller);
  if (served.length === flight.early.size) flight.early = NO_CALLERS;
  else for (const caller of served) flight.early.delete(caller);
  return served;
}

/** A streamed answer has one reader; the other callers ask again, without a wait. */
function distribute(
  response: UpstreamResponse,
  served: readonly Caller[],
  request: PoolRequest,
  dispatch: Dispatch,
  clock: Clock,
): void {
  if (isBuffered(response)) {
    inSlices(served, ({ resolve }) => resolve(response), clock);
    return;
  }
  const [first, ...others] = served;
  if (first === undefined) discard(response);
  else first.resolve(response);
  const again = ({ cancel, resolve, reject }: Caller) =>
    dispatch({ ...withWait(request, 1), cancel }).then(resolve, reject);
  inSlices(others, again, clock);
}

function discard(response: UpstreamResponse): void {
  // Nobody reads it; that its stream may have broken already tells nobody anything.
  if (!isBuffered(response)) response.body.cancel().catch(() => undefined);
}

/** What is answered in one turn of the event loop: some ten milliseconds of writing. Others get their turn between. */
export const SLICE = 256;

/** Calls `each` for every item in order: the first slice at once, the others one a turn. `items` must not change meanwhile. */
export function inSlices<T>(items: readonly T[], each: (item: T) => void, clock: Clock, from = 0): void {
  const end = Math.min(items.length, from + SLICE);
  for (let i = from; i < end; i++) each(items[i] as T);
  if (end < items.length) clock.setTimer(0, () => inSlices(items, each, clock, end), true);
}
