/** Members of a release before the last one are refused, and the log and the CLI name the upgrade step. */

import { expect, test } from 'vitest';
import { startCluster } from '../../../launch/local-cluster.ts';
import { CURRENT } from '../../../launch/member.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { releaseBuild } from '../../releases.ts';

const OUTDATED = releaseBuild('0.10.0');
const STEP = 'Upgrade every member to 0.11.0 first, or stop all members and start them with this release';

const logs = (member, text) => eventually(() => member.process.output().includes(text), text);

test('an outdated server receives no entry, and rejoins once it is upgraded', async () => {
  const settings = { autopilot: { cleanup_dead_servers: false } };
  await using cluster = await startCluster({ release: OUTDATED, servers: 3, hasGateway: false, settings });
  const [first, second, outdated] = cluster.servers;
  await cluster.call(first, 'kv/before', 1);
  await expect.poll(() => cluster.call(outdated, 'kv/?keys&stale')).toEqual(['before']);
  for (const server of [first, second]) await server.run(CURRENT, 'SIGKILL');
  await eventually(() => cluster.call(first, 'kv/after', 1));

  await logs(first, `Refusing server server3: it runs a release before 0.11.0. ${STEP}`);
  expect(await cluster.cli(first, ['upgrade', 'check'], CURRENT)).toEqual({
    code: 1,
    output: expect.stringContaining(`would refuse server3 (0.10.0). ${STEP}`),
  });
  // The entry that raises the level would end it.
  expect(await cluster.call(outdated, 'kv/?keys&stale')).toEqual(['before']);

  await outdated.run(CURRENT, 'SIGKILL');
  await expect.poll(() => cluster.call(outdated, 'kv/?keys&stale')).toEqual(['after', 'before']);
});

test('an outdated client agent is refused, and its floating services move away', async () => {
  await using cluster = await startCluster({ release: OUTDATED, servers: 1, clients: 1 });
  const [[server], [client], gateway] = [cluster.servers, cluster.clients, cluster.firstGateway];
  const register = (Name) => cluster.call(gateway, 'agent/service/register', { Name, Address: '127.0.0.9' });
  const nodeOf = async (name) => (await cluster.call(server, `catalog/service/${name}`))[0]?.Node;
  await register('before');
  expect(await nodeOf('before')).toBe('client1');
  for (const member of [gateway, server]) await member.run(CURRENT);

  await logs(server, `Refusing the agent at ${client.address}: it runs a release before 0.11.0. ${STEP}`);
  await expect.poll(() => nodeOf('before')).toBe('server1');
  await register('after');
  expect(await nodeOf('after')).toBe('server1');
});

test('a client agent refuses outdated servers', async () => {
  await using cluster = await startCluster({ release: OUTDATED, servers: 1, clients: 1, hasGateway: false });
  const [client] = cluster.clients;
  await client.run(CURRENT);
  await logs(client, STEP);
  expect((await cluster.fetch(client, 'catalog/nodes')).status).toBe(500);
});
