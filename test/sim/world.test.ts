/**
 * Runs whole-cluster simulations and regression seeds, and verifies that planted bugs are detected.
 *
 * @module-tag long
 * @module-tag compute
 */

import { describe, expect, it } from 'vitest';
import { SEED } from '../seed.ts';
import { BUGS } from './bugs.ts';
import { regressionSeeds } from './regression-seeds.ts';
import { simulate, testPlantedBugs } from './run-command.ts';
import { shrink } from './shrink.ts';
import { runWorld } from './world/world.ts';

/** `npm run sim` explores more. A failure names its seed. */
const SEEDS = 12;

/** @returns the number of client operations in all histories */
async function operationsOf(...flags: readonly string[]): Promise<number> {
  const output = await simulate('run.ts', ...flags, '--no-shrink');
  return Number(/no violation: operations (\d+)/.exec(output)?.[1]);
}

describe('a cluster under faults', () => {
  it(`satisfies its invariants for ${SEEDS} seeds`, async () => {
    expect(await operationsOf(`--seed=${SEED}`, `--seeds=${SEEDS}`)).toBeGreaterThan(SEEDS * 20);
  });

  it('satisfies its invariants for the regression seeds', async () => {
    expect(await operationsOf('--kept')).toBeGreaterThan(regressionSeeds().length * 20);
  });

  it('runs the same history twice for the same seed', async () => {
    const trace = async () => {
      const output = await simulate('run.ts', '--seed=7', '--chaos-ms=2500', '--logs');
      // Progress lines depend on real time.
      return output.split('\n').filter((line) => !line.startsWith('1 histories, seed'));
    };
    const first = await trace();
    expect(first.length).toBeGreaterThan(100);
    expect(await trace()).toEqual(first);
  });
});

describe('the planted bug', () => testPlantedBugs('run.ts', BUGS));

describe('shrinking', () => {
  const fault = (atMs: number) => ({ atMs, kind: 'transfer' }) as const;

  it('keeps only the faults that the failure needs', async () => {
    const whole = { faults: Array.from({ length: 20 }, (_, i) => fault(i)), operations: 100 };
    const needs = [3, 11];
    const tried: number[] = [];
    const shrunk = await shrink(
      whole,
      'first',
      async ({ faults, operations }) => {
        tried.push(faults.length);
        const exists = needs.every((atMs) => faults.some((each) => each.atMs === atMs));
        return exists && operations >= 10 ? 'again' : undefined;
      },
      () => true,
    );
    expect(shrunk.faults.map(({ atMs }) => atMs)).toEqual(needs);
    expect(shrunk.operations).toBe(12);
    expect(shrunk.failure).toBe('again');
    expect(shrunk.runs).toBe(tried.length);
  });

  it('respects the run budget', async () => {
    let runs = 0;
    const whole = { faults: Array.from({ length: 50 }, (_, i) => fault(i)), operations: 100 };
    const shrunk = await shrink(
      whole,
      'always',
      async () => {
        runs++;
        return undefined;
      },
      (tried) => tried < 7,
    );
    expect(runs).toBe(7);
    expect(shrunk.faults).toEqual(whole.faults);
  });
});

it('refuses a fault phase that would let clients fail for a minute', async () => {
  await expect(runWorld({ seed: 1, chaosMs: 30_000 })).rejects.toThrow('doctor rule');
});
