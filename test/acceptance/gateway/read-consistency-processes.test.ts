/** The read-consistency test on real processes, for the caches that the simulator does not run. */

import { expect, test } from 'vitest';
import { BUGS } from '../../sim/read-consistency/bugs.ts';
import { runCommand, simulate } from '../../sim/run-command.ts';

const RUN = 'read-consistency/run.ts';

test('with real processes, every answer is right and every cache has a hit', async () => {
  expect(await simulate(RUN, '--seed=1', '--processes')).toMatch(/no violation in \d{4,} comparisons/);
});

test.each(BUGS.filter(({ driver }) => driver === 'processes'))(
  'the planted bug $name is caught',
  async ({ caughtBy, name }) => {
    const { isSuccess, output } = await runCommand(RUN, '--seed=1', `--bug=${name}`);
    expect(output).toMatch(/wrong answers/);
    expect(output).toMatch(caughtBy);
    expect(isSuccess).toBe(false);
  },
);
