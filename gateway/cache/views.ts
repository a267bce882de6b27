/** Kept-fresh views: reads that may be a little old are answered from memory, which one blocking query per view keeps fresh. */

import type { Clock, Random, Timer } from '../../shared/env.ts';
import { type BufferedResponse, headerOf, isSameBody, withoutHeaders } from '../http/message.ts';
import { LruCache } from '../lru-cache.ts';
import type { Dispatch, PoolRequest } from '../upstream/request.ts';
import { allowedAgeMs, type ViewQuery, viewQuery } from './cache-key.ts';
import { follow } from './follow.ts';

/** An answer from memory. */
export interface ViewResponse extends BufferedResponse {
  /** When an agent last said so, monotonic milliseconds. */
  readonly confirmedMs: number;
}

export interface Views {
  /**
   * An answer from memory, or undefined when an agent has to be asked: the read isn't of the kind, isn't asked often
   * enough, its view isn't there yet or is too old for it.
   */
  lookup(request: PoolRequest): ViewResponse | undefined;
  /**
   * For readers that come back: opens the view at the first read and keeps it for `idleMs` after the last.
   *
   * @returns the answer once the view has one; undefined when it can't be kept
   */
  hold(request: PoolRequest, idleMs: number): Promise<ViewResponse | undefined>;
  /** Views open now, and bytes of the answers that they keep. */
  size(): { readonly count: number; readonly bytes: number };
  /** Closes all and opens no more. */
  stop(): void;
}

export interface ViewsOptions {
  readonly dispatch: Dispatch;
  /** Views at most, asked anew each time: each holds one wait at an agent. */
  readonly maxViews: () => number;
  /** Answers kept together at most, bytes. One answer may take a quarter of it. */
  readonly maxBytes: number;
  readonly onHit: () => void;
  readonly clock: Clock;
  readonly random: Random;
}

/** Reads within `OFTEN_MS` after which a view is worth its wait. */
const OFTEN = 3;
const OFTEN_MS = 10_000;
const IDLE_MS = 60_000;
/** So often an agent confirms a view that doesn't change. Shorter: less age reported, more requests. */
const WAIT_MS = 10_000;
/** The same for views held for readers that come seldom. */
const HELD_WAIT_MS = 55_000;
const SWEEP_MS = 5000;
/** A view read this lately isn't given up for another one: more hot reads than views must not make them change places. */
const HOT_MS = 5000;
/** What can't be viewed is tried again after this long. */
const REFUSED_MS = 60_000;
const MAX_COUNTED = 10_000;
/** An agent that is late by more than this, after the sixteenth that it may add, isn't believed to be watching. */
const LATE_MS = 2000;
/** Key, headers and bookkeeping of a view. */
const OVERHEAD_BYTES = 1500;

/** How often a read came lately, or until when it isn't to be viewed. */
interface Tally {
  count: number;
  readonly sinceMs: number;
  readonly refusedUntilMs: number;
}

interface View {
  readonly isCached: boolean;
  /** Monotonic milliseconds of the last use, and how long it is kept after it. */
  usedMs: number;
  idleMs: number;
  /** How often an agent is to confirm it, from its next question on. */
  waitMs: number;
  bytes: number;
  /** The last answer; not to be trusted while `isBroken`. */
  state: State | undefined;
  isBroken: boolean;
  /** Settles with the first answer or failure. */
  readonly ready: PromiseWithResolvers<void>;
  stop: () => void;
}

interface State extends BufferedResponse {
  readonly confirmedMs: number;
  /** Since the agent, or the server behind it, had heard of the leader. */
  readonly contactMs: number;
  /** What the agent's own cache said, milliseconds; 0 while that is connected. */
  readonly cacheAgeMs: number;
  /** What was answered last, and in which millisecond: whoever comes within it gets the same, rendered once. */
  rendered: { readonly response: ViewResponse; readonly contactMs: number } | undefined;
}

/** Invariant: `views` is ordered from least to most recently used; `bytes` is the sum over them. */
export function createViews(options: ViewsOptions): Views {
  const { clock, maxBytes, maxViews } = options;
  const views = new Map<string, View>();
  const tallies = new LruCache<string, Tally>(MAX_COUNTED);
  let bytes = 0;
  let sweeper: Timer | undefined;
  let isStopped = false;

  const close = (key: string, view: View): void => {
    view.stop();
    view.ready.resolve();
    if (views.delete(key)) bytes -= view.bytes;
  };
  const makeRoom = (count: number): boolean => {
    const nowMs = clock.monotonicMs();
    for (const [key, view] of views) {
      if (views.size <= count && bytes <= maxBytes) return true;
      if (views.size > count && nowMs - view.usedMs < HOT_MS) return false;
      close(key, view);
    }
    return views.size <= count;
  };
  const sweep = (): void => {
    const nowMs = clock.monotonicMs();
    for (const [key, view] of views) if (nowMs - view.usedMs > view.idleMs) close(key, view);
    makeRoom(maxViews());
    sweeper = views.size === 0 ? undefined : clock.setTimer(SWEEP_MS, sweep);
  };
  const grow = (view: View, by: number): void => {
    view.bytes += by;
    bytes += by;
    if (bytes > maxBytes) makeRoom(maxViews());
  };

  const open = (query: ViewQuery, idleMs: number, waitMs: number): View | undefined => {
    const { key, isCached } = query;
    if (isStopped || maxViews() < 1 || !makeRoom(maxViews() - 1)) return undefined;
    const view: View = {
      isCached,
      usedMs: clock.monotonicMs(),
      idleMs,
      waitMs,
      bytes: 0,
      state: undefined,
      isBroken: false,
      ready: Promise.withResolvers(),
      stop: () => undefined,
    };
    const refuse = () => {
      close(key, view);
      tallies.set(key, { count: 0, sinceMs: 0, refusedUntilMs: clock.monotonicMs() + REFUSED_MS });
    };
    views.set(key, view);
    view.stop = follow({
      ...options,
      target: query.target,
      headers: query.headers,
      waitMs: () => view.waitMs,
      limitBytes: maxBytes / 4,
      onResponse: (response) => {
        // With its cache turned off an agent answers `?cached` like any read: then there is nothing to take the place of.
        if (isCached && headerOf(response.headers, 'x-cache') === undefined) return refuse();
        const before = view.state?.body;
        view.state = stateOf(response, before, clock.monotonicMs());
        view.isBroken = false;
        view.ready.resolve();
        grow(view, response.body.length - (before?.length ?? 0));
      },
      onFailure: () => {
        view.isBroken = true;
        view.ready.resolve();
      },
      onRefusal: refuse,
    });
    sweeper ??= clock.setTimer(SWEEP_MS, sweep);
    grow(view, OVERHEAD_BYTES);
    return view;
  };
  const openIfOften = (query: ViewQuery): void => {
    const nowMs = clock.monotonicMs();
    const known = tallies.get(query.key);
    if (known !== undefined && nowMs < known.refusedUntilMs) return;
    const isCurrent = known !== undefined && nowMs - known.sinceMs <= OFTEN_MS;
    const tally = isCurrent ? known : { count: 0, sinceMs: nowMs, refusedUntilMs: 0 };
    if (++tally.count >= OFTEN) open(query, IDLE_MS, WAIT_MS);
    if (!isCurrent) tallies.set(query.key, tally);
  };
  /** Doesn't push others out: more held views than there is room for would push each other out at every turn. */
  const openHeld = (query: ViewQuery, idleMs: number): View | undefined => {
    const isRefused = (tallies.get(query.key)?.refusedUntilMs ?? 0) > clock.monotonicMs();
    if (isRefused || views.size >= maxViews() || bytes >= maxBytes) return undefined;
    return open(query, idleMs, HELD_WAIT_MS);
  };
  const use = (key: string, view: View): void => {
    view.usedMs = clock.monotonicMs();
    views.delete(key);
    views.set(key, view);
  };

  return {
    lookup: (request) => {
      const query = viewQuery(request);
      if (query === undefined) return undefined;
      const view = views.get(query.key);
      if (view === undefined) {
        openIfOften(query);
        return undefined;
      }
      const ageMs = allowedAgeMs(request.headers);
      if (ageMs === undefined) return undefined;
      use(query.key, view);
      view.waitMs = WAIT_MS;
      const maxStaleMs = request.kind.maxStaleMs ?? Number.POSITIVE_INFINITY;
      const found = currentResponse(view, Math.min(ageMs, trustedMs(WAIT_MS)), maxStaleMs, clock);
      if (found !== undefined) options.onHit();
      return found;
    },
    hold: async (request, idleMs) => {
      const query = viewQuery(request);
      if (query === undefined) return undefined;
      const view = views.get(query.key) ?? openHeld(query, idleMs);
      if (view === undefined) return undefined;
      view.idleMs = Math.max(view.idleMs, idleMs);
      use(query.key, view);
      await view.ready.promise;
      return currentResponse(view, trustedMs(HELD_WAIT_MS), Number.POSITIVE_INFINITY, clock);
    },
    size: () => ({ count: views.size, bytes }),
    stop: () => {
      isStopped = true;
      sweeper?.cancel();
      for (const [key, view] of views) close(key, view);
    },
  };
}

/** How old an answer may be that an agent confirms every `waitMs`. */
function trustedMs(waitMs: number): number {
  return waitMs * (17 / 16) + LATE_MS;
}

/** Told anew with each answer. */
const RENEWED: ReadonlySet<string> = new Set(['age', 'date', 'x-cache', 'x-consul-lastcontact']);

/** An answer like the one before keeps that one's bytes, so that what was made of them stays good. */
function stateOf(
  { status, headers, body }: BufferedResponse,
  before: Uint8Array | undefined,
  nowMs: number,
): State {
  return {
    status,
    headers: withoutHeaders(headers, RENEWED),
    body: before !== undefined && isSameBody(before, body) ? before : body,
    confirmedMs: nowMs,
    contactMs: wholeNumber(headerOf(headers, 'x-consul-lastcontact')),
    cacheAgeMs: wholeNumber(headerOf(headers, 'age')) * 1000,
    rendered: undefined,
  };
}

/**
 * The answer as of now, undefined while there is none that can be trusted or it is older than either bound.
 *
 * @param maxAgeMs   since an agent last confirmed it
 * @param maxStaleMs as `max_stale`: since that agent, or the server behind it, last heard of the leader
 */
function currentResponse(
  { state, isBroken, isCached }: View,
  maxAgeMs: number,
  maxStaleMs: number,
  clock: Clock,
): ViewResponse | undefined {
  if (state === undefined || isBroken) return undefined;
  const sinceMs = clock.monotonicMs() - state.confirmedMs;
  const contactMs = state.contactMs + sinceMs;
  if (sinceMs > maxAgeMs || contactMs > maxStaleMs) return undefined;
  const wholeMs = Math.floor(contactMs);
  if (state.rendered?.contactMs === wholeMs) return state.rendered.response;
  const headers = [...state.headers, 'X-Consul-Lastcontact', String(wholeMs)];
  const ageMs = state.cacheAgeMs === 0 ? 0 : state.cacheAgeMs + sinceMs;
  if (isCached) headers.push('X-Cache', 'HIT', 'Age', String(Math.floor(ageMs / 1000)));
  const response = { status: state.status, body: state.body, headers, confirmedMs: state.confirmedMs };
  state.rendered = { response, contactMs: wholeMs };
  return response;
}

function wholeNumber(text: string | undefined): number {
  return text !== undefined && /^\d{1,15}$/.test(text) ? Number(text) : 0;
}
