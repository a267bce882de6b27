/**
 * Runs whole-cluster simulations and regression seeds, and verifies that planted bugs are detected.
 *
 * @module-tag long
 */

import { execFile } from 'node:child_process';
import { createHash } from 'node:crypto';
import { promisify } from 'node:util';
import { describe, expect, it } from 'vitest';
import { BUGS } from './bugs.ts';
import { regressionSeeds } from './regression-seeds.ts';
import { shrink } from './shrink.ts';
import { runWorld } from './world/world.ts';

/** The tests use fixed seeds, and `npm run sim` explores others. A failure names its seed. */
const SEEDS = 12;
const BATCH = 4;

const run = promisify(execFile);

async function checked(seed: number, chaosMs?: number) {
  return runWorld(chaosMs === undefined ? { seed } : { seed, chaosMs }).catch((error: unknown) => {
    throw new Error(`seed ${seed}: ${String(error)}\n  replay: npm run sim -- --seed ${seed}`, {
      cause: error,
    });
  });
}

describe('a cluster under faults', () => {
  const batches = Array.from({ length: SEEDS / BATCH }, (_, batch) => 1 + batch * BATCH);
  it.each(batches)(`satisfies its invariants for ${BATCH} seeds from %i`, async (first) => {
    let operations = 0;
    for (let seed = first; seed < first + BATCH; seed++) operations += (await checked(seed)).operations;
    expect(operations).toBeGreaterThan(BATCH * 20);
  });

  it('runs the same history twice for the same seed', async () => {
    const hashes = [];
    for (let i = 0; i < 2; i++) {
      const hash = createHash('sha256');
      let lines = 0;
      const trace = (line: string) => {
        lines++;
        hash.update(line);
      };
      await runWorld({ seed: 7, chaosMs: 2500, trace, withLogs: true });
      expect(lines).toBeGreaterThan(100);
      hashes.push(hash.digest('hex'));
    }
    expect(hashes[0]).toBe(hashes[1]);
  });
});

describe('regression seeds', () => {
  it.each(regressionSeeds())('seed $seed: $reason', async ({ chaosMs, seed }) => {
    expect((await checked(seed, chaosMs)).operations).toBeGreaterThan(0);
  });
});

describe('a planted bug', { concurrent: true }, () => {
  it.each(BUGS)('$name is noticed within $within seeds', async ({ caughtBy, from = 1, name, within }) => {
    // Use a separate process, so that the bug does not affect the modules of other tests.
    const flags = ['--bug', name, '--seed', String(from), '--seeds', String(within), '--no-shrink'];
    const failed = await run(process.execPath, [`${import.meta.dirname}/run.ts`, ...flags]).then(
      ({ stdout }) => ({ code: 0, stderr: stdout }),
      (error: { code: number; stderr: string }) => error,
    );
    expect(failed.stderr).toMatch(/^seed \d+: /);
    expect(failed.stderr).toMatch(caughtBy);
    expect(failed.code).toBe(1);
  });
});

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
