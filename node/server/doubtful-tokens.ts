/** The tokens that got a TTL while the leader's clock may have been behind. Kept in memory, across terms. */

import type { Clock } from '../../shared/env.ts';
import type { TokenDoubt } from '../rpc/replica-report.ts';

const MAX_TOKENS = 50_000;
/** A former leader repeats its latest tokens in each report for this long. */
const HANDOVER_MS = 60_000;
const MAX_HANDOVER_TOKENS = 1000;

export interface DoubtfulToken extends Omit<TokenDoubt, 'ageMs'> {
  /** The time of issue on the monotonic clock. */
  readonly atMs: number;
  shiftMs: number;
  lagsMs: number[];
}

export class DoubtfulTokens {
  readonly #clock: Clock;
  /** By creation index, oldest first. */
  readonly #tokens = new Map<number, DoubtfulToken>();
  #handoverEndMs = Number.NEGATIVE_INFINITY;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Keeps the existing entry of a known token. */
  add(token: DoubtfulToken): void {
    if (this.#tokens.has(token.createIndex)) return;
    if (this.#tokens.size >= MAX_TOKENS) this.#tokens.delete(this.#tokens.keys().next().value ?? 0);
    this.#tokens.set(token.createIndex, token);
  }

  delete({ createIndex }: DoubtfulToken): void {
    this.#tokens.delete(createIndex);
  }

  values(): Iterable<DoubtfulToken> {
    return this.#tokens.values();
  }

  /** Call when this server stops leading. */
  startHandover(): void {
    this.#handoverEndMs = this.#clock.monotonicMs() + HANDOVER_MS;
  }

  /** The entries for the next leader. */
  report(): TokenDoubt[] {
    const nowMs = this.#clock.monotonicMs();
    if (nowMs > this.#handoverEndMs) return [];
    const latest = [...this.#tokens.values()].slice(-MAX_HANDOVER_TOKENS);
    return latest.map(({ atMs, ...token }) => ({ ...token, ageMs: nowMs - atMs }));
  }

  /** @param askedMs when the report was requested, on the monotonic clock, so that a delay makes no token younger */
  adopt(report: readonly TokenDoubt[], askedMs: number): void {
    for (const { ageMs, ...token } of report) this.add({ ...token, atMs: askedMs - ageMs });
  }
}
