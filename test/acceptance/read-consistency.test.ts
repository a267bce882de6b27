/** Every way of reading gives the leader's answer, and the test that shows it finds a fault in each response cache. */

import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, test } from 'vitest';
import { BUGS } from '../sim/read-consistency/bugs.ts';
import { documentedCaches, HIT_COUNTERS } from '../sim/read-consistency/caches.ts';

const RUN = join(import.meta.dirname, '../sim/read-consistency/run.ts');
const run = (...args) => promisify(execFile)(process.execPath, [RUN, '--seed=1', ...args]);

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
  expect((await run()).stdout).toMatch(/no violation in \d{5,} comparisons/);
});

test('with real processes, every answer is right and every cache has a hit', async () => {
  expect((await run('--processes')).stdout).toMatch(/no violation in \d{4,} comparisons/);
});

test.each(BUGS)('the planted bug $name is found', async ({ caughtBy, name }) => {
  const { code, stderr } = await run(`--bug=${name}`).catch((error) => error);
  expect(stderr).toMatch(/wrong answers/);
  expect(stderr).toMatch(caughtBy);
  expect(code).toBe(1);
});
