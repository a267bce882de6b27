/** The fuzzer's seeded source of random choices. */

import { SeededRandom } from '../../shared/testing/simulated-env.ts';

export class Dice {
  readonly #random: SeededRandom;

  constructor(seed: number) {
    this.#random = new SeededRandom(seed);
  }

  /** @returns an integer, 0 ≤ n < `limit` */
  below(limit: number): number {
    return Math.floor(this.#random.next() * limit);
  }

  /** @param probability 0 to 1 */
  chance(probability: number): boolean {
    return this.#random.next() < probability;
  }

  one<T>(choices: readonly T[]): T {
    return choices[this.below(choices.length)] as T;
  }

  /** Random bytes. The pattern repeats after 100 bytes. */
  bytes(length: number): Buffer {
    return Buffer.alloc(length, this.#random.bytes(Math.min(length, 100)));
  }

  /** A random count: usually below 4, occasionally very large. */
  count(limit = 3000): number {
    return this.chance(0.01) ? this.below(limit) : this.below(4);
  }

  /** Returns a corrupted copy: truncated, or with bytes duplicated, inserted, removed or replaced. */
  damaged(bytes: Uint8Array): Buffer {
    const result = Buffer.from(bytes);
    const [from, to] = [this.below(result.length + 1), this.below(result.length + 1)].sort((a, b) => a - b);
    switch (this.below(5)) {
      case 0:
        return result.subarray(0, to);
      case 1:
        return Buffer.concat([result.subarray(0, to), result.subarray(from)]);
      case 2:
        return Buffer.concat([result.subarray(0, from), this.bytes(this.below(20)), result.subarray(from)]);
      case 3:
        return Buffer.concat([result.subarray(0, from), result.subarray(to)]);
      default:
        for (let flips = this.below(4); flips >= 0 && result.length > 0; flips--)
          result[this.below(result.length)] = this.below(256);
        return result;
    }
  }
}
