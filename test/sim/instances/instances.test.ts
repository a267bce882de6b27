/** Random histories of hosts and agents, against the model. `run.ts` searches further. */

import { expect, test } from 'vitest';
import { randomSteps } from './random-steps.ts';
import { runSteps } from './world.ts';

/** Their histories have exposed a revived, a duplicated and a lost instance, and a wrong refusal. */
test.each([10, 34, 41, 13])('seed %i breaks no property', async (seed) => {
  const { statuses, violations } = await runSteps(seed, randomSteps(seed));
  expect(violations).toEqual([]);
  expect([...statuses.values()]).toContain(200);
});
