/** Limits how often one service is moved, so that a flapping instance stays in place. Pure. */

import { type Backoff, backoffMs } from '../../../../shared/async/backoff.ts';
import { LruCache } from '../../../../shared/collections/lru-cache.ts';

const BACKOFF: Backoff = { initialMs: 15_000, maxMs: 32 * 60_000 };
/** A service that was quiet for this long after its backoff starts over. */
const RESET_MS = 10 * 60_000;
const MAX_SERVICES = 100_000;

export class MoveBackoff {
  #services: LruCache<string, { readonly repeats: number; readonly untilMs: number }> | undefined;

  mayMove(id: string, nowMs: number): boolean {
    return nowMs >= (this.#services?.get(id)?.untilMs ?? nowMs);
  }

  /** Records a move, or an attempt that should not be repeated at once. */
  moved(id: string, nowMs: number): void {
    this.#services ??= new LruCache(MAX_SERVICES);
    const last = this.#services.get(id);
    const isRepeated = last !== undefined && nowMs - last.untilMs < RESET_MS;
    const repeats = isRepeated ? last.repeats + 1 : 0;
    this.#services.set(id, { repeats, untilMs: nowMs + backoffMs(BACKOFF, repeats) });
  }
}
