/** The client library's locks in simulated clusters, with faults in the servers, the network and the holders. */

import { expect, test } from 'vitest';
import { runWorld } from '../../sim/world/world.ts';

test('holds never overlap and fencing tokens increase', async () => {
  let holds = 0;
  for (let seed = 1; seed <= 6; seed++) {
    const run = runWorld({ seed, chaosMs: 20_000, operations: 5, usesClientLibrary: true });
    await expect(run, `seed ${seed}`).resolves.toBeDefined();
    holds += (await run).lockHolds;
  }
  expect(holds).toBeGreaterThan(20);
});
