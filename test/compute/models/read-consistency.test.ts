/** Every way of reading gives the leader's answer, and the test that shows it finds a fault in each response cache. */

import { describe, expect, test } from 'vitest';
import { SEED } from '../../seed.ts';
import { BUGS } from '../../sim/read-consistency/bugs.ts';
import { documentedCaches, HIT_COUNTERS } from '../../sim/read-consistency/caches.ts';
import { simulate, testPlantedBugs } from '../../sim/run-command.ts';

const RUN = 'read-consistency/run.ts';
const SIMULATED_BUGS = BUGS.filter(({ driver }) => driver === 'simulator');

test('every response cache in the architecture page has a hit counter and a planted bug', () => {
  const rows = documentedCaches();
  for (const { row } of HIT_COUNTERS)
    expect(
      rows.filter((text) => text.startsWith(row)),
      row,
    ).toHaveLength(1);
  for (const text of rows) {
    const names = HIT_COUNTERS.filter(({ row }) => text.startsWith(row)).map(({ name }) => name);
    expect(names, `hit counters of ${text}`).not.toEqual([]);
    expect(
      BUGS.filter(({ cache }) => names.includes(cache)),
      `planted bugs of ${text}`,
    ).not.toEqual([]);
  }
});

test('in the simulator, every answer is right and every cache has a hit', async () => {
  expect(await simulate(RUN, `--seed=${SEED}`)).toMatch(/no violation in \d{5,} comparisons/);
});

describe('the planted bug', () => testPlantedBugs(RUN, SIMULATED_BUGS));
