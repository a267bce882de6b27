import { expect, test } from 'vitest';
import { LocalCluster } from '../../../launch/local-cluster.ts';
import { CURRENT } from '../../../launch/member.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { releaseBuild } from '../../releases.ts';

const FIRST = releaseBuild('0.1.0');

test('a 0.1.0 cluster is refused a rolling upgrade, and works after all agents restart', async () => {
  await using cluster = new LocalCluster();
  const servers = [];
  for (const n of [1, 2, 3])
    servers.push(await cluster.agent(`n${n}`, { server: true, bootstrap_expect: 3 }));
  for (const server of servers) await server.run(FIRST);
  await cluster.waitForAgents();
  await eventually(() => cluster.call(servers[0], 'kv/kept', 1));
  const expectRefusal = async () => {
    for (const args of [['upgrade', 'check', 'n1'], ['doctor']])
      expect(await cluster.cli(servers[1], args)).toEqual({
        code: 1,
        output: expect.stringMatching(/n3 run 0\.1\.0.*restart all agents together/is),
      });
  };
  await expectRefusal();
  await servers[1].run(CURRENT);
  await eventually(async () => (await cluster.call(servers[1], 'agent/members')).length === 3);
  await expectRefusal();
  expect(servers[1].process.output()).toContain('runs 0.1.0');
  await Promise.all(servers.map((server) => server.run(CURRENT)));
  expect(await eventually(() => cluster.call(servers[2], 'kv/kept?raw'))).toBe(1);
});
