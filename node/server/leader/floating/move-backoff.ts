/** Limits how often disagreements may move one service, so that a flapping instance stays in place. Pure. */

import { LruCache } from '../../../../shared/lru-cache.ts';

const FIRST_BACKOFF_MS = 15_000;
const MAX_BACKOFF_MS = 32 * 60_000;
/** A service that was quiet for this long after its backoff starts over. */
const RESET_MS = 10 * 60_000;
const MAX_SERVICES = 100_000;

export class MoveBackoff {
  #services: LruCache<string, { readonly backoffMs: number; readonly untilMs: number }> | undefined;

  mayMove(id: string, nowMs: number): boolean {
    return nowMs >= (this.#services?.get(id)?.untilMs ?? nowMs);
  }

  /** Records a move that a disagreement caused. */
  moved(id: string, nowMs: number): void {
    this.#services ??= new LruCache(MAX_SERVICES);
    const last = this.#services.get(id);
    const isRepeated = last !== undefined && nowMs - last.untilMs < RESET_MS;
    const backoffMs = isRepeated ? Math.min(MAX_BACKOFF_MS, 2 * last.backoffMs) : FIRST_BACKOFF_MS;
    this.#services.set(id, { backoffMs, untilMs: nowMs + backoffMs });
  }
}
