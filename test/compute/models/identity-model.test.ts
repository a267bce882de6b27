/** The simulation of mistakes that involve two clusters, and proof that it finds known faults. */

import { describe, expect, test } from 'vitest';
import { SEED } from '../../seed.ts';
import { BUGS } from '../../sim/identity/bugs.ts';
import { simulate, testPlantedBugs } from '../../sim/run-command.ts';

const RUN = 'identity/run.ts';

test('a wrong join, returning dropped servers and wiped servers break no rule', async () => {
  expect((await simulate(RUN, `--seed=${SEED}`, '--runs=4')).match(/4 runs passed/g)).toHaveLength(3);
});

// `.ci/run sequences` runs them all.
test('a part of the sequences of operator actions breaks no rule', async () => {
  expect(await simulate('identity/enumerate.ts', '--part=1/23')).toContain('47 sequences passed');
});

describe('the planted bug', () => testPlantedBugs(RUN, BUGS));
