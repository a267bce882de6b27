/** The callers of one process: what each uses, and the queues in which its excess waits while others are active. */

import { makeRoom } from '../consumers/steady-table.ts';
import type { Clock } from '../env.ts';
import { MAX_FIELD_LENGTH } from '../model/consumers.ts';
import { busiest } from './busiest.ts';
import { Lane, type LaneLimits, type Pressure, type Ticket } from './lane.ts';

/** Requests for one operation that differ in cost, or in what they wait for, have separate lanes. */
const LANES = {
  plain: { minWindow: 2, lightRequests: 8 },
  stale: { minWindow: 2, lightRequests: 8 },
  remote: { minWindow: 2, lightRequests: 8 },
  bulk: { minWindow: 1, lightRequests: 1, stallMs: 2000 },
  filtered: { minWindow: 1, lightRequests: 2, stallMs: 1000 },
  watch: { minWindow: 8, lightRequests: 32, isOpenEnded: true },
  poll: { minWindow: 8, lightRequests: 32, isOpenEnded: true, restFactor: 8 },
  dns: { minWindow: 4, lightRequests: 64 },
} satisfies Record<string, LaneLimits>;

export type LaneKind = keyof typeof LANES;

export const isWatcher = (kind: LaneKind): boolean => kind === 'watch' || kind === 'poll';

/** Stands for the token and the accessor of DNS clients. All of them share the real token, so deleting it is no remedy. */
export const DNS_CALLER = '(DNS)';
/** Starts the address of a caller behind another agent. */
export const RPC_PEER = 'RPC ';
/** A longer request body is `bulk`. */
export const BULK_BYTES = 64 * 1024;
/** A caller is alone if no other has sent a request for this long. An idle lane starts over after it. */
export const ACTIVE_MS = 15_000;
/** A longer wait is reported. */
const NOTABLE_WAIT_MS = 100;
const REPORTED_PER_MEASURE = 25;
const MAX_CALLERS = 10_000;
/** Per caller. Beyond it, those without a request in progress are forgotten. */
const MAX_OPERATIONS = 16;
/** Longer than any report interval. */
const MAX_IDLE_MS = 600_000;
/** A caller's lanes take several kilobytes, so one with nothing to report is forgotten sooner. */
const SWEEP_MS = 60_000;

/** A token at an address. */
export interface CallerState {
  /** The secret, which never leaves the process. */
  readonly token: string;
  readonly address: string;
  /** Since the last report. Counted only where a request enters the cluster. */
  requests: number;
  bytes: number;
  delayed: number;
  /** The open blocking queries and streams. */
  watchers: number;
  /** A gateway's HTTP requests in progress, waiting or not. */
  open: number;
  /** The unanswered DNS queries. */
  questions: number;
  seenMs: number;
  readonly lanes: Map<unknown, { [Kind in LaneKind]?: Lane }>;
}

export type CallerUsage = Omit<CallerState, 'open' | 'questions' | 'seenMs' | 'lanes'>;

export class CallerTable {
  readonly #clock: Clock;
  readonly #onDelayed: (requests: number) => void;
  readonly #callers = new Map<string, CallerState>();
  /** Saves building a key for consecutive requests of one caller. */
  #found: CallerState | undefined;
  #latest: CallerState | undefined;
  /** The time of the last request by another caller than `#latest`. */
  #otherMs = Number.NEGATIVE_INFINITY;
  #sweptMs = 0;
  readonly #pressure: Pressure = { untilMs: 0 };

  /** @param onDelayed called for requests that have waited for more than 100 ms, or were dropped from a queue */
  constructor(clock: Clock, onDelayed: (requests: number) => void = () => undefined) {
    this.#clock = clock;
    this.#onDelayed = onDelayed;
  }

  /** Returns the busiest of the callers that enter the cluster here, and restarts all counts. */
  takeBusiest(): CallerUsage[] {
    const all = [...this.#callers.values()];
    const own = all.filter(({ requests, watchers }) => requests > 0 || watchers > 0);
    const taken = busiest(own, ['delayed', 'requests', 'bytes', 'watchers'], REPORTED_PER_MEASURE).map(
      ({ token, address, requests, bytes, delayed, watchers }) => ({
        token,
        address,
        requests,
        bytes,
        delayed,
        watchers,
      }),
    );
    for (const caller of all) caller.requests = caller.bytes = caller.delayed = 0;
    return taken;
  }

  of(token: string, address: string): CallerState {
    if (this.#found?.token === token && this.#found.address === address) return this.#found;
    const key = `${address.slice(0, MAX_FIELD_LENGTH)}\n${token.slice(0, MAX_FIELD_LENGTH)}`;
    // A slice of the request would keep all of the request in memory.
    this.#found = this.#callers.get(key) ?? this.#insert(structuredClone(key));
    return this.#found;
  }

  /** Counts requests that entered no lane here, such as those that another thread has served. */
  count(token: string, address: string, requests: number, bytes: number, delayed = 0): void {
    const caller = this.of(token, address);
    caller.requests += requests;
    caller.bytes += bytes;
    caller.delayed += delayed;
    if (delayed > 0) this.#onDelayed(delayed);
  }

  /**
   * @param operation any value that identifies it, from a bounded set
   * @param isBackground the cluster's own request, which does not end another caller's time alone
   * @returns undefined if the caller is alone, and therefore not limited
   */
  enter(caller: CallerState, operation: unknown, kind: LaneKind, isBackground = false): Ticket | undefined {
    const nowMs = this.#clock.monotonicMs();
    const otherMs = isSameProgram(caller, this.#latest)
      ? this.#otherMs
      : (this.#latest?.seenMs ?? this.#otherMs);
    if (!isBackground) {
      caller.seenMs = nowMs;
      this.#latest = caller;
      this.#otherMs = otherMs;
    }
    if (nowMs - this.#sweptMs > SWEEP_MS) this.#sweep(nowMs);
    return nowMs - otherMs > ACTIVE_MS
      ? undefined
      : this.#laneOf(caller, operation, kind, nowMs).enter(nowMs);
  }

  #laneOf(caller: CallerState, operation: unknown, kind: LaneKind, nowMs: number): Lane {
    const { lanes } = caller;
    const byKind = lanes.get(operation) ?? {};
    const known = byKind[kind];
    if (known !== undefined && (nowMs - known.usedMs < ACTIVE_MS || !known.isIdle)) return known;
    if (lanes.size >= MAX_OPERATIONS)
      for (const [key, each] of lanes)
        if (Object.values(each).every(({ isIdle }) => isIdle)) lanes.delete(key);
    const lane = new Lane(LANES[kind], this.#clock, this.#pressure, (waitedMs) => {
      if (waitedMs <= NOTABLE_WAIT_MS) return;
      caller.delayed++;
      this.#onDelayed(1);
    });
    byKind[kind] = lane;
    lanes.set(operation, byKind);
    return lane;
  }

  #insert(key: string): CallerState {
    makeRoom(this.#callers, MAX_CALLERS, (each) => each.requests > 1 || isBusy(each));
    const split = key.indexOf('\n');
    const caller: CallerState = {
      token: key.slice(split + 1),
      address: key.slice(0, split),
      requests: 0,
      bytes: 0,
      delayed: 0,
      watchers: 0,
      open: 0,
      questions: 0,
      seenMs: this.#clock.monotonicMs(),
      lanes: new Map(),
    };
    this.#callers.set(key, caller);
    return caller;
  }

  #sweep(nowMs: number): void {
    this.#sweptMs = nowMs;
    this.#found = undefined;
    for (const [key, caller] of this.#callers) if (isExpired(caller, nowMs)) this.#callers.delete(key);
  }
}

/** The requests of one program reach a server through several agents, which hide its address. Its DNS queries have no token. */
function isSameProgram(a: CallerState, b: CallerState | undefined): boolean {
  if (a === b) return true;
  if (a.address === b?.address && (a.token === DNS_CALLER || b.token === DNS_CALLER))
    return a.token === '' || b.token === '';
  return (
    a.token !== '' &&
    a.token === b?.token &&
    (a.address.startsWith(RPC_PEER) || b.address.startsWith(RPC_PEER))
  );
}

const isBusy = ({ open, watchers }: CallerState): boolean => open > 0 || watchers > 0;

function isExpired(caller: CallerState, nowMs: number): boolean {
  const { lanes, questions, requests, seenMs } = caller;
  if (nowMs - seenMs <= SWEEP_MS || isBusy(caller)) return false;
  if (nowMs - seenMs > MAX_IDLE_MS) return true;
  const isUnused = ({ isIdle, usedMs }: Lane): boolean => isIdle && nowMs - usedMs > SWEEP_MS;
  return (
    requests + questions === 0 && [...lanes.values()].every((byKind) => Object.values(byKind).every(isUnused))
  );
}

const BLOCKS = /[?&](?:index=0*[1-9]|hash=[^&])/;
/** Under 10 s. */
const HAS_SHORT_WAIT = /[?&]wait=(?:[1-9]\d{0,3}ms|[1-9]s|\d\.\d+s)(?:&|$)/;
const IS_REMOTE = /[?&](?:dc|datacenter)=[^&]/;
const IS_BULK = /[?&](?:recurse|keys)(?:[=&]|$)/;
const IS_FILTERED = /[?&]filter=[^&]/;
const IS_STALE = /[?&](?:stale|max_stale|cached)(?:[=&]|$)/;

/** @param target the path and query as they were sent */
export function httpLaneKind(method: string, target: string, bodyBytes: number): LaneKind {
  if (bodyBytes > BULK_BYTES) return 'bulk';
  if (!target.includes('?')) return 'plain';
  if (method === 'GET' && BLOCKS.test(target)) return HAS_SHORT_WAIT.test(target) ? 'poll' : 'watch';
  if (IS_BULK.test(target)) return 'bulk';
  if (IS_FILTERED.test(target)) return 'filtered';
  if (IS_STALE.test(target)) return 'stale';
  return IS_REMOTE.test(target) ? 'remote' : 'plain';
}

/** A Content-Length that is absent or invalid counts as 0. */
export function declaredBytes(contentLength: string | undefined): number {
  const bytes = Number(contentLength ?? 0);
  return bytes > 0 && bytes < 2 ** 32 ? bytes : 0;
}
