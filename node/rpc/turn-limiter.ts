/** Spreads a burst of work over several event loop turns, so that Raft's messages and timers run in between. */

/** Invariant: callers wait only while the turn's quota is used up, and are admitted in order. */
export class TurnLimiter {
  readonly #perTurn: number;
  readonly #waiting: (() => void)[] = [];
  #admitted = 0;

  constructor(perTurn: number) {
    this.#perTurn = perTurn;
  }

  get waiting(): number {
    return this.#waiting.length;
  }

  /** @returns undefined if the caller may continue in this turn, otherwise a promise for a later one */
  admit(): Promise<void> | undefined {
    if (this.#admitted >= this.#perTurn) return new Promise((resolve) => this.#waiting.push(resolve));
    if (this.#admitted++ === 0) setImmediate(this.#nextTurn);
    return undefined;
  }

  readonly #nextTurn = (): void => {
    const batch = this.#waiting.splice(0, this.#perTurn);
    this.#admitted = batch.length;
    if (batch.length > 0) setImmediate(this.#nextTurn);
    for (const resume of batch) resume();
  };
}
