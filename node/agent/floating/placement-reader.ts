/** Reads an agent's placements. Of a long list, only the changes are transferred and compared. */

import type { Clock } from '../../../shared/env.ts';
import type { ListedPlace, PlacementTotals } from '../../../shared/model/floating.ts';
import type { Backend, ReadOptions, ReadReply } from '../../rpc/backend.ts';
import { floatingChanges, floatingOnNode } from '../../rpc/endpoints.ts';
import { type LocalState, MIN_PLACEMENTS } from '../local/local-state.ts';

export interface Listing {
  readonly places: readonly ListedPlace[];
  /** Set if `places` holds only the changes since the last accepted listing. */
  readonly totals?: PlacementTotals;
}

type LocalPlacements = Pick<LocalState, 'placement' | 'placementTotals'>;

/** The time between complete comparisons. */
export const MAX_AGE_MS = 60_000;

export class PlacementReader {
  readonly #backend: Backend;
  readonly #clock: Clock;
  readonly #local: LocalPlacements;
  #since = 0;
  #completeMs = Number.NEGATIVE_INFINITY;

  constructor(backend: Backend, clock: Clock, local: LocalPlacements) {
    this.#backend = backend;
    this.#clock = clock;
    this.#local = local;
  }

  /** @throws ConsulError */
  async read(node: string, options: ReadOptions): Promise<ReadReply<Listing>> {
    const isRecent = this.#clock.monotonicMs() - this.#completeMs < MAX_AGE_MS;
    const isLong = this.#local.placementTotals.count >= MIN_PLACEMENTS;
    if (isRecent && isLong) return this.#readChanges(node, this.#since, options);
    const reply = await this.#backend.read(floatingOnNode, { node }, options);
    return { ...reply, value: { places: reply.value } };
  }

  /**
   * Adds the latest changes to a long, complete listing. A busy agent's writes overtake every such response, so reading
   * it again would not help.
   *
   * @returns `listed` if it cannot be updated, as after a removal
   * @throws ConsulError
   */
  async catchUp(node: string, listed: ReadReply<Listing>, options: ReadOptions): Promise<ReadReply<Listing>> {
    if (listed.value.totals !== undefined || listed.value.places.length < MIN_PLACEMENTS) return listed;
    const changes = await this.#readChanges(node, listed.meta.index, options);
    if (changes.meta.index < listed.meta.index) return listed;
    const { places: changed, totals } = changes.value;
    const changedIds = new Set(changed.map(({ id }) => id));
    const places = [...listed.value.places.filter(({ id }) => !changedIds.has(id)), ...changed];
    const generationSum = places.reduce((sum, { generation }) => sum + generation, 0);
    const isComplete = places.length === totals?.count && generationSum === totals.generationSum;
    return isComplete ? { ...changes, value: { places } } : listed;
  }

  /**
   * Call before applying a listing. Later changes are read from its index.
   *
   * @returns false if the agent's placements would still differ from the servers'. The next read is then complete.
   */
  accept({ places, totals }: Listing, index: number): boolean {
    if (totals === undefined) this.#completeMs = this.#clock.monotonicMs();
    else if (!this.#addsUp(places, totals)) {
      this.invalidate();
      return false;
    }
    this.#since = index;
    return true;
  }

  /** Makes the next read complete. */
  invalidate(): void {
    this.#completeMs = Number.NEGATIVE_INFINITY;
  }

  /** Changes omit removals, which cause a count mismatch. The sum reveals a lagging server or a restored state. */
  #addsUp(changed: readonly ListedPlace[], totals: PlacementTotals): boolean {
    let { count, generationSum } = this.#local.placementTotals;
    for (const { id, generation } of changed) {
      const local = this.#local.placement(id);
      if (local === undefined) count++;
      generationSum += generation - (local?.generation ?? 0);
    }
    return count === totals.count && generationSum === totals.generationSum;
  }

  async #readChanges(node: string, since: number, options: ReadOptions): Promise<ReadReply<Listing>> {
    const reply = await this.#backend.read(floatingChanges, { node, since }, options);
    const { changed: places, ...totals } = reply.value;
    return { ...reply, value: { places, totals } };
  }
}
