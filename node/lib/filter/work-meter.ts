/** Bounds the matching that runs without a pause. A unit is one instruction of a pattern on one character, at worst 20 ns. */

const MAX_UNITS = 16_000_000;

export class WorkMeter {
  readonly #refusal: () => Error;
  #used = 0;

  constructor(refusal: () => Error) {
    this.#refusal = refusal;
  }

  get used(): number {
    return this.#used;
  }

  /** Call it before the work. @throws the refusal if the work would exceed the limit */
  add(units: number): void {
    this.#used += units;
    if (this.#used > MAX_UNITS) throw this.#refusal();
  }

  reset(): void {
    this.#used = 0;
  }
}
