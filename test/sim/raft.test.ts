/**
 * Many short histories of Raft under faults.
 *
 * @module-tag long
 */

import { describe, expect, it } from 'vitest';
import { SEED } from '../seed.ts';
import { runWorld } from './raft-world.ts';

const SEEDS = 100;
const BATCH = 25;

describe('raft under faults', () => {
  it.each(Array.from({ length: SEEDS / BATCH }, (_, batch) => SEED + batch * BATCH))(
    `satisfies its invariants for ${BATCH} seeds from %i`,
    async (first) => {
      let acknowledged = 0;
      for (let seed = first; seed < first + BATCH; seed++)
        acknowledged += (await runWorld({ seed })).acknowledged;
      expect(acknowledged).toBeGreaterThan(BATCH * 10);
    },
  );

  it('runs the same history twice for the same seed', async () => {
    const lines: string[][] = [[], []];
    for (const trace of lines) await runWorld({ seed: 7, chaosMs: 1500, trace: (line) => trace.push(line) });
    expect(lines[0]?.length).toBeGreaterThan(10);
    expect(lines[0]).toEqual(lines[1]);
  });
});

/**
 * Seeds that exposed bugs, such as concurrent snapshots of one index and the removal of a snapshot in
 * progress.
 */
const REGRESSIONS = [
  { seed: 13845, chaosMs: 8000 },
  { seed: 6, chaosMs: 10_000 },
  { seed: 16, chaosMs: 10_000 },
  { seed: 64, chaosMs: 10_000 },
];

describe('regression seeds', () => {
  it.each(REGRESSIONS)('seed $seed over $chaosMs ms', async (options) => {
    expect((await runWorld(options)).committed).toBeGreaterThan(0);
  });
});
