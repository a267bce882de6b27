/** Smooth weighted round-robin over a service's healthy instances, with passive ejection. */

import { type Backoff, backoffMs } from '../async/backoff.ts';

export type Outcome = 'success' | 'server-error' | 'no-response';

interface OriginState {
  credit: number;
  /** Consecutive 5xx responses. */
  errors: number;
  /** Consecutive ejections. */
  ejections: number;
  ejectedUntilMs: number;
}

const ERRORS_TO_EJECT = 3;
const EJECTION: Backoff = { initialMs: 5000, maxMs: 60_000 };

/** Invariant: `#origins` has an entry for exactly the URLs of the last update. */
export class Balancer {
  #origins = new Map<string, { readonly weight: number; readonly state: OriginState }>();

  update(instances: readonly { readonly url: string; readonly weight: number }[]): void {
    const stateOf = (url: string) =>
      this.#origins.get(url)?.state ?? { credit: 0, errors: 0, ejections: 0, ejectedUntilMs: 0 };
    this.#origins = new Map(instances.map(({ url, weight }) => [url, { weight, state: stateOf(url) }]));
  }

  /** Picks an ejected instance only if no other is left. @returns its URL, or undefined if all were tried */
  pick(nowMs: number, tried: readonly string[]): string | undefined {
    const untried = [...this.#origins].filter(([url]) => !tried.includes(url));
    const admitted = untried.filter(([, { state }]) => state.ejectedUntilMs <= nowMs);
    let best: { url: string; state: OriginState } | undefined;
    let total = 0;
    for (const [url, { weight, state }] of admitted.length > 0 ? admitted : untried) {
      state.credit += weight;
      total += weight;
      if (best === undefined || state.credit > best.state.credit) best = { url, state };
    }
    if (best !== undefined) best.state.credit -= total;
    return best?.url;
  }

  report(nowMs: number, url: string, outcome: Outcome): void {
    const state = this.#origins.get(url)?.state;
    if (state === undefined) return;
    if (outcome === 'success') Object.assign(state, { errors: 0, ejections: 0, ejectedUntilMs: 0 });
    else if (
      state.ejectedUntilMs <= nowMs &&
      (outcome === 'no-response' || ++state.errors >= ERRORS_TO_EJECT)
    )
      state.ejectedUntilMs = nowMs + backoffMs(EJECTION, state.ejections++);
  }
}
