/** `leave` and signals on servers, with and without a quorum among the others. */

import { expect, test } from 'vitest';
import { startCluster } from '../../../launch/local-cluster.ts';
import { CURRENT } from '../../../launch/member.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { LAST_RELEASE, releaseBuild } from '../../releases.ts';

const settings = {
  autopilot: { min_quorum: 3, server_stabilization_time: '0s' },
  performance: { leave_drain_time: '100ms' },
};
const THREE = { servers: 3, hasGateway: false, isSecured: true, joinsAll: true, settings };

test('a server that the quorum needs refuses to leave, and a signal stops it as a member', async () => {
  await using cluster = await startCluster({ ...THREE, settings: { ...settings, leave_on_terminate: true } });
  const leader = await cluster.leader();
  const [dead, follower] = cluster.servers.filter((server) => server !== leader);
  await dead.crash();
  for (const result of await Promise.all([leader, follower].map((server) => cluster.cli(server, ['leave']))))
    expect(result).toEqual({ code: 1, output: expect.stringMatching(`would lack a quorum.*${dead.name}`) });
  await eventually(() => cluster.call(follower, 'kv/still', 'writable'));

  follower.process.kill('SIGTERM');
  expect(await follower.process.exited).toMatchObject({ code: 1 });
  dead.start();
  await eventually(() => cluster.call(leader, 'kv/again', 'writable'));
  expect(await cluster.call(leader, 'status/peers')).toHaveLength(3);
});

test.each(['leader', 'follower'])('healthy servers leave in turn, the %s first', async (role) => {
  await using cluster = await startCluster(THREE);
  const leader = await cluster.leader();
  const followers = cluster.servers.filter((server) => server !== leader);
  for (const server of role === 'leader' ? [leader, ...followers] : [...followers, leader]) {
    expect(await cluster.cli(server, ['leave'])).toEqual({ code: 0, output: 'Graceful leave complete\n' });
    expect(await server.process.exited).toMatchObject({ code: 0 });
  }
});

test('a removal that the others do not confirm is reported', async () => {
  await using cluster = await startCluster(THREE);
  const leader = await cluster.leader();
  const [leaving, other] = cluster.servers.filter((server) => server !== leader);
  const result = cluster.cli(leaving, ['leave']);
  // It leaves the WAN pool first, which takes seconds.
  await eventually(() => leaving.process.output().includes('server starting leave'));
  await Promise.all([leader.crash(), other.crash()]);
  expect(await result).toEqual({
    code: 1,
    output: expect.stringContaining('removal from Raft is unconfirmed'),
  });
  // Any other status would make systemd restart it.
  expect(await leaving.process.exited).toMatchObject({ code: 0 });
});

test('a server hands over its floating services on SIGTERM', async () => {
  // Rules out a failover.
  await using cluster = await startCluster({
    ...THREE,
    hasGateway: true,
    settings: { ...settings, floating_move_after: '1h' },
  });
  const gateway = cluster.firstGateway;
  for (let i = 0; i < 12; i++)
    await cluster.call(gateway, 'agent/service/register', {
      ID: `web${i}`,
      Name: 'web',
      Address: '192.0.2.1',
      Check: { TTL: '1h', Status: 'passing' },
    });
  const nodes = async () => (await cluster.call(gateway, 'catalog/service/web')).map(({ Node }) => Node);
  const leader = await cluster.leader();
  expect(await nodes()).toContain(leader.name);
  leader.process.kill('SIGTERM');
  await leader.process.exited;
  expect((await nodes()).filter((name) => name !== leader.name)).toHaveLength(12);
});

test('servers of the last release confirm a leave', async () => {
  await using cluster = await startCluster({ ...THREE, release: releaseBuild(LAST_RELEASE) });
  const [upgraded, old] = cluster.servers;
  await upgraded.crash();
  await upgraded.run(CURRENT);
  await cluster.waitUntilReady();
  expect(await cluster.cli(upgraded, ['leave'])).toMatchObject({ code: 0 });
  await expect.poll(() => cluster.call(old, 'status/peers')).toHaveLength(2);
});
