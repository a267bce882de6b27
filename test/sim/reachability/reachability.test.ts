/** @module-tag long */

import { expect, test } from 'vitest';
import { SecuredCluster } from '../secured/cluster.ts';
import { runReachability, THEMES } from './world.ts';

test.each([...THEMES.keys()])(
  'the catalog tells the truth about floating services with seed %i',
  async (seed) => {
    expect((await runReachability(seed)).violations).toEqual([]);
  },
);

test('a change of leader does not make the client agents fail over to other servers', async () => {
  const lines = [];
  const scenario = async (cluster) => {
    await cluster.sleep(20_000);
    lines.length = 0;
    await cluster.changeLeader();
    await cluster.sleep(20_000);
  };
  await SecuredCluster.run(scenario, (line) => lines.push(line));
  expect(lines.join()).toContain('cluster leadership acquired');
  expect(lines.filter((line) => /contact with the leader.*lost|RPC failed/.test(line))).toEqual([]);
});
