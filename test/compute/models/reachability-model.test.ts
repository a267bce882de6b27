/** The reachability simulation, and proof that its oracle finds planted bugs. */

import { describe, expect, test } from 'vitest';
import { SEED } from '../../seed.ts';
import { BUGS } from '../../sim/reachability/bugs.ts';
import { simulate, testPlantedBugs } from '../../sim/run-command.ts';

const RUN = 'reachability/run.ts';

test('two seeds of each theme satisfy the oracle', async () => {
  expect(await simulate(RUN, `--seed=${SEED - 1}`, '--seeds=34')).toMatch(/no violation, \d{3,} moves/);
});

describe('the planted bug', () => testPlantedBugs(RUN, BUGS));
