/** The reachability simulation at greater length, and proof that its oracle finds planted bugs. */

import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, test } from 'vitest';
import { BUGS } from '../sim/reachability/bugs.ts';

const RUN = join(import.meta.dirname, '../sim/reachability/run.ts');
const run = (...args) => promisify(execFile)(process.execPath, [RUN, ...args]);

test('60 seeds satisfy the oracle', async () => {
  expect((await run('--seed=100', '--seeds=60')).stdout).toMatch(/no violation, \d{3,} moves/);
});

test.each(BUGS)('the oracle finds $name', async ({ caughtBy, name }) => {
  await expect(run(`--bug=${name}`, '--seeds=20')).rejects.toMatchObject({
    code: 1,
    stderr: expect.stringMatching(caughtBy),
  });
});
