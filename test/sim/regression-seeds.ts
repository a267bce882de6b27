/** Reads the regression seeds from `regression-seeds.txt`. */

import { readFileSync } from 'node:fs';

export interface RegressionSeed {
  readonly seed: number;
  readonly chaosMs: number;
  readonly reason: string;
}

/** @throws Error that names a line that is not `seed milliseconds why` */
export function regressionSeeds(): readonly RegressionSeed[] {
  const text = readFileSync(new URL('regression-seeds.txt', import.meta.url), 'utf8');
  const lines = text.split('\n').filter((line) => line !== '' && !line.startsWith('#'));
  return lines.map((line) => {
    const [, seed, chaosMs, reason] = /^(\d+) (\d+) (.+)$/.exec(line) ?? [];
    if (reason === undefined)
      throw new Error(`regression-seeds.txt: "${line}" is not "seed milliseconds reason"`);
    return { seed: Number(seed), chaosMs: Number(chaosMs), reason };
  });
}
