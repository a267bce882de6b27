/** Refuses a write that its agent has given up on, so that it cannot arrive late and overwrite a newer one. */

import { LruCache } from '../../../shared/collections/lru-cache.ts';
import type { Writer } from '../../rpc/messages.ts';
import { unreachable } from '../../rpc/rpc-errors.ts';

/** Only agents that have abandoned a write have an entry. */
const MAX_WRITERS = 16_384;

export class AbandonedWrites {
  readonly #epochs = new LruCache<number, number>(MAX_WRITERS);

  /** @throws ConsulError, as not applied, if a write of a later epoch came first */
  admit({ epoch, id }: Writer): void {
    const newest = this.#epochs.get(id) ?? 0;
    if (epoch < newest) throw unreachable('a later request of this agent arrived first');
    if (epoch > newest) this.#epochs.set(id, epoch);
  }
}
