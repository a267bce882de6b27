/** Reads the complete list of an agent's placements. Of a long list, only the changes are transferred. */

import type { Clock } from '../../../shared/env.ts';
import type { FloatingPlace } from '../../../shared/model/floating.ts';
import type { Backend, ReadOptions, ReadReply } from '../../rpc/backend.ts';
import { isUpgradeRequired } from '../../rpc/call-level.ts';
import { floatingChanges, floatingOnNode } from '../../rpc/endpoints.ts';

type Listing = ReadReply<readonly FloatingPlace[]>;

/** A shorter list is cheap to read in full. */
export const MIN_PLACEMENTS = 64;
/** The time between complete transfers, and between attempts with servers before 0.5.0. */
export const MAX_AGE_MS = 60_000;

/** Invariant: `#last` is a complete list at its index. Concurrent reads may replace it in any order. */
export class PlacementReader {
  readonly #backend: Backend;
  readonly #clock: Clock;
  #last: Listing | undefined;
  #completeMs = 0;
  #unsupportedMs = Number.NEGATIVE_INFINITY;

  constructor(backend: Backend, clock: Clock) {
    this.#backend = backend;
    this.#clock = clock;
  }

  /** @throws ConsulError */
  async read(node: string, options: ReadOptions): Promise<Listing> {
    const [last, nowMs] = [this.#last, this.#clock.monotonicMs()];
    const mayMerge = nowMs - this.#completeMs < MAX_AGE_MS && nowMs - this.#unsupportedMs >= MAX_AGE_MS;
    const listing =
      mayMerge && last !== undefined
        ? await this.#readChanges(node, options, last)
        : await this.#readAll(node, options);
    this.#last = listing.value.length < MIN_PLACEMENTS ? undefined : listing;
    return listing;
  }

  async #readAll(node: string, options: ReadOptions): Promise<Listing> {
    const listing = await this.#backend.read(floatingOnNode, { node }, options);
    this.#completeMs = this.#clock.monotonicMs();
    return listing;
  }

  async #readChanges(node: string, options: ReadOptions, last: Listing): Promise<Listing> {
    const since = last.meta.index;
    const reply = await this.#backend.read(floatingChanges, { node, since }, options).catch((error) => {
      if (!isUpgradeRequired(error)) throw error;
      this.#unsupportedMs = this.#clock.monotonicMs();
    });
    if (reply === undefined) return this.#readAll(node, options);
    const { changed, count, generationSum } = reply.value;
    const ids = new Set(changed.map(({ id }) => id));
    const value = [...last.value.filter(({ id }) => !ids.has(id)), ...changed];
    // Changes omit removals, which leave a surplus. The sum reveals a server that lags, or has another history.
    const isComplete =
      value.length === count && value.reduce((sum, { generation }) => sum + generation, 0) === generationSum;
    return isComplete ? { ...reply, value } : this.#readAll(node, { ...options, minIndex: 0, waitMs: 0 });
  }
}
