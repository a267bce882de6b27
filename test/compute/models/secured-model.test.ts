/** The model test of a secured cluster at greater length, and proof that it finds known faults. */

import { describe, expect, test } from 'vitest';
import { SEED } from '../../seed.ts';
import { simulate, testPlantedBugs } from '../../sim/run-command.ts';
import { REVERTS } from '../../sim/secured/reverts.ts';

const RUN = 'secured/run.ts';

test('generated histories match the model', async () => {
  expect(await simulate(RUN, `--seed=${SEED + 1}`, '--runs=10')).toContain(
    `10 histories from seed ${SEED + 1} match the model`,
  );
});

describe('the planted bug', () => testPlantedBugs(RUN, REVERTS));
