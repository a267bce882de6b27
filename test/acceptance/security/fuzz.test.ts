/** No input crashes, stalls or exhausts a process. `npm run fuzz` runs for longer. */

import { expect, test } from 'vitest';
import { fetchJson } from '../../../launch/programs.ts';
import { fuzz, PROTOCOLS } from '../../fuzz/fuzz.ts';
import { startTarget } from '../../fuzz/target.ts';
import { SEED } from '../../seed.ts';

test('a server, a client agent and a gateway survive fuzzed input', async () => {
  const target = await startTarget();
  try {
    expect(
      await fuzz(target, { seed: SEED, batches: { first: 0, count: 60 }, protocols: PROTOCOLS }),
    ).toEqual([]);
    // Some inputs must have been accepted and committed.
    const self = await fetchJson<{ Stats: { raft: { applied_index: string } } }>(
      `http://127.0.0.1:${target.http[0]}/v1/agent/self?token=${target.token}`,
    );
    expect(Number(self?.Stats.raft.applied_index)).toBeGreaterThan(40);
  } finally {
    await target.stop();
  }
});
