/** The comparison of timers in simulated time, and proof that it finds planted bugs. */

import { describe, expect, test } from 'vitest';
import { SEED } from '../../seed.ts';
import { simulate, testPlantedBugs } from '../../sim/run-command.ts';
import { BUGS } from '../../sim/timers/bugs.ts';

const RUN = 'timers/run.ts';

test('instances fail and are removed through a gateway as at an agent', async () => {
  expect(await simulate(RUN, `--seed=${SEED}`)).toContain('no difference');
});

describe('the planted bug', () => testPlantedBugs(RUN, BUGS));
