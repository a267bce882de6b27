/**
 * The simulation of damaged replicas, and proof that it finds planted bugs.
 *
 * @module-tag compute
 */

import { describe, expect, test } from 'vitest';
import { SEED } from '../../seed.ts';
import { simulate, testPlantedBugs } from '../run-command.ts';
import { BUGS } from './bugs.ts';

const RUN = 'replicas/run.ts';

test('the cluster survives every mistake', async () => {
  expect(await simulate(RUN, `--seed=${SEED}`, '--seeds=3')).toContain('no violation');
});

describe('the planted bug', () => testPlantedBugs(RUN, BUGS));
