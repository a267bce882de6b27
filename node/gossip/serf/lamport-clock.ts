/** A Lamport clock, which orders events without relying on wall time. */

/** No pool counts to 2^63. A corrupt time near 2^64 would leave no later one for refutations and new events. */
export function isPlausible(time: bigint): boolean {
  return time < 2n ** 63n;
}

/** Invariant: `time` never decreases. */
export class LamportClock {
  #time: bigint;

  constructor(time = 1n) {
    this.#time = time;
  }

  get time(): bigint {
    return this.#time;
  }

  increment(): void {
    this.#time += 1n;
  }

  /** Advances past an observed time. */
  witness(seen: bigint): void {
    if (seen >= this.#time && isPlausible(seen)) this.#time = seen + 1n;
  }
}
