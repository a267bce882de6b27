/** What the primary keeps, so that a gateway's processes behave like one: limits, stored responses and metrics. */

import { TokenBucket } from '../../../shared/async/token-bucket.ts';
import { LruCache } from '../../../shared/collections/lru-cache.ts';
import type { Clock } from '../../../shared/env.ts';
import type { MetricFamily } from '../../../shared/telemetry/telemetry-export.ts';
import { createMemoryState, type SharedState } from '../../cache/store.ts';
import { counterFamilies, createCounters } from '../../counters.ts';
import type { IpcChannel, IpcRequest } from './ipc-channel.ts';
import { MetricTotals } from './metric-totals.ts';

const MAX_BUCKETS = 100_000;
const STORE_BYTES = 64 * 1024 * 1024;

export class PrimaryState {
  /** The primary's own. */
  readonly counters = createCounters();
  readonly #clock: Clock;
  /** The running workers, each with its held requests by address. */
  readonly #workers = new Map<IpcChannel, Map<string, number>>();
  readonly #buckets = new LruCache<string, TokenBucket>(MAX_BUCKETS);
  readonly #metrics = new MetricTotals<IpcChannel | 'primary'>();
  readonly #store: SharedState;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#store = createMemoryState(STORE_BYTES, () => clock.monotonicMs());
  }

  add(worker: IpcChannel): void {
    this.#workers.set(worker, new Map());
  }

  remove(worker: IpcChannel): void {
    this.#workers.delete(worker);
    this.#metrics.retire(worker);
  }

  async reply(request: IpcRequest, from: IpcChannel): Promise<unknown> {
    switch (request.type) {
      case 'take': {
        const { key, limit, wanted } = request;
        const bucket = this.#buckets.get(key) ?? this.#buckets.put(key, new TokenBucket(limit));
        return { got: bucket.take(this.#clock.monotonicMs(), wanted), waitMs: bucket.waitMs };
      }
      case 'held':
        return this.#heldElsewhere(from, request.address, request.count);
      case 'get': {
        const value = await this.#store.get(request.key);
        return value && Buffer.from(value).toString('base64');
      }
      case 'set':
        // A small `Buffer` would retain its whole pool.
        return this.#store.set(
          request.key,
          new Uint8Array(Buffer.from(request.base64, 'base64')),
          request.ttlMs,
        );
      case 'delete':
        return this.#store.delete(request.key);
      case 'total':
        return this.#totalMetrics(from, request.own);
      default:
        return undefined;
    }
  }

  #heldElsewhere(from: IpcChannel, address: string, count: number): number {
    let elsewhere = 0;
    for (const [worker, held] of this.#workers) {
      if (worker !== from) elsewhere += held.get(address) ?? 0;
      else if (count > 0) held.set(address, count);
      else held.delete(address);
    }
    return elsewhere;
  }

  async #totalMetrics(from: IpcChannel, own: readonly MetricFamily[]): Promise<readonly MetricFamily[]> {
    const reports = [...this.#workers.keys()].map(async (worker) => {
      const report =
        worker === from ? own : ((await worker.call({ type: 'counts' })) as MetricFamily[] | undefined);
      if (report === undefined || !this.#workers.has(worker)) return [];
      this.#metrics.record(worker, report);
      return report;
    });
    this.#metrics.record('primary', counterFamilies(this.counters));
    return this.#metrics.total(await Promise.all(reports));
  }
}
