/** A request that servers may refuse, and whose callers have a fallback. */

import type { Clock } from '../../shared/env.ts';

/** How long a refusal is remembered. */
export const REFUSAL_MAX_AGE_MS = 60_000;

export class OptionalCall {
  readonly #clock: Pick<Clock, 'monotonicMs'>;
  readonly #isRefusal: (error: unknown) => boolean;
  #refusedUntilMs = Number.NEGATIVE_INFINITY;

  /** @param isRefusal selects the errors after which nothing was applied and the fallback may succeed */
  constructor(clock: Pick<Clock, 'monotonicMs'>, isRefusal: (error: unknown) => boolean) {
    this.#clock = clock;
    this.#isRefusal = isRefusal;
  }

  /** @returns undefined if the servers refuse the request, or did so recently @throws any other error */
  async attempt<T>(send: () => Promise<T>): Promise<T | undefined> {
    if (this.#clock.monotonicMs() < this.#refusedUntilMs) return undefined;
    try {
      return await send();
    } catch (error) {
      if (!this.#isRefusal(error)) throw error;
      this.#refusedUntilMs = this.#clock.monotonicMs() + REFUSAL_MAX_AGE_MS;
      return undefined;
    }
  }
}
