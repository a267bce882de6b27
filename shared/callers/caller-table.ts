/** The callers of one process, and what each uses. */

import { makeRoom } from '../collections/steady-table.ts';
import type { Clock } from '../env.ts';
import { Scheduler } from '../load/scheduler.ts';
import { WaitEnds } from '../load/wait-ends.ts';
import { MAX_FIELD_LENGTH } from '../model/consumers.ts';
import { Admission, type Arrival, CallerState, type WaitKey } from './admission.ts';
import { busiest } from './busiest.ts';
import { UploadGate } from './upload-gate.ts';

/** Stands for the token and the accessor of DNS clients. All of them share the real token, so deleting it is no remedy. */
export const DNS_CALLER = '(DNS)';
const REPORTED_PER_MEASURE = 25;
const MAX_CALLERS = 10_000;
/** Longer than any report interval. */
const MAX_IDLE_MS = 600_000;
/** A caller with nothing to report is forgotten sooner. */
const SWEEP_MS = 60_000;

export type CallerUsage = Pick<
  CallerState,
  'token' | 'address' | 'requests' | 'bytes' | 'delayed' | 'watchers'
>;

export class CallerTable {
  readonly scheduler: Scheduler;
  readonly clock: Clock;
  readonly waitEnds = new WaitEnds();
  readonly uploads = new UploadGate();
  readonly #onDelayed: (requests: number) => void;
  readonly #callers = new Map<string, CallerState>();
  /** Saves building a key for consecutive requests of one caller. */
  #found: CallerState | undefined;
  #sweptMs = 0;

  /** @param onDelayed called for requests that have waited for more than 100 ms, or were dropped from a queue */
  constructor(
    clock: Clock,
    onDelayed: (requests: number) => void = () => undefined,
    scheduler = new Scheduler(clock),
  ) {
    this.scheduler = scheduler;
    this.clock = clock;
    this.#onDelayed = onDelayed;
  }

  /** Returns the busiest of the callers that enter the cluster or wait here, and restarts all counts. */
  takeBusiest(): CallerUsage[] {
    const all = [...this.#callers.values()];
    const own = all.filter(({ requests, watchers, delayed }) => requests + watchers + delayed > 0);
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

  /** Counts requests that were not admitted here, such as those that were refused or dropped. */
  count(token: string, address: string, requests: number, bytes: number, delayed = 0): void {
    const caller = this.of(token, address);
    caller.requests += requests;
    caller.bytes += bytes;
    if (delayed > 0) caller.onDelayed(delayed);
  }

  admit(caller: CallerState, arrival: Arrival = {}, waitKey?: WaitKey): Admission {
    const admission = new Admission(caller, arrival, this, waitKey);
    if (caller.seenMs - this.#sweptMs > SWEEP_MS) this.#sweep(caller.seenMs);
    return admission;
  }

  #insert(key: string): CallerState {
    makeRoom(this.#callers, MAX_CALLERS, ({ requests, open }) => requests > 1 || open > 0);
    const split = key.indexOf('\n');
    const caller = new CallerState(key.slice(split + 1), key.slice(0, split), this.#onDelayed);
    caller.seenMs = this.clock.monotonicMs();
    this.#callers.set(key, caller);
    return caller;
  }

  #sweep(nowMs: number): void {
    this.#sweptMs = nowMs;
    this.#found = undefined;
    for (const [key, { open, requests, seenMs }] of this.#callers)
      if (open === 0 && nowMs - seenMs > (requests > 0 ? MAX_IDLE_MS : SWEEP_MS)) this.#callers.delete(key);
  }
}
