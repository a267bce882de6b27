/** Client agents that keep running while all servers restart. */

import { appendFileSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { startCluster } from '../../../launch/local-cluster.ts';
import { eventually } from '../../../shared/testing/eventually.ts';

const SECURED = { servers: 1, hasGateway: false, isSecured: true };

/** The removal of a node without an agent shows that the leader has reaped. */
async function untilReaped(cluster) {
  const [server] = cluster.servers;
  const Check = { CheckID: 'serfHealth', Name: 'Serf', Status: 'passing' };
  await eventually(() =>
    cluster.call(server, 'catalog/register', { Node: 'gone', Address: '127.0.0.1', Check }),
  );
  await eventually(async () => (await cluster.call(server, 'catalog/node/gone')) === null);
}

/** Starts a client agent without join addresses. */
async function startAlone(cluster, name) {
  const agent = await cluster.agent(name, { retry_join: [] }, 'client');
  agent.start();
  await eventually(() => cluster.fetch(agent, 'unknown'));
  return agent;
}

test('a client keeps its session if the server rejoins through a member that does not know it', async () => {
  const settings = { gossip_lan: { suspicion_mult: 60 } };
  await using cluster = await startCluster({ ...SECURED, clients: 1, settings });
  const [server, client] = cluster.agents;
  const { ID } = await eventually(() => cluster.call(client, 'session/create', {}));
  // Like another server that has just restarted, it has an empty member list.
  const other = await startAlone(cluster, 'other');
  const snapshot = join(server.dataDir, 'serf', 'local.snapshot');
  await eventually(() => readFileSync(snapshot, 'utf8').includes('alive: client1'));

  await server.crash();
  // The server picks a random line.
  for (let i = 0; i < 1000; i++) appendFileSync(snapshot, `alive: other${i} ${other.gossipAddress}\n`);
  server.start();

  await untilReaped(cluster);
  expect(await cluster.call(server, `session/info/${ID}`)).toMatchObject([{ ID, Node: 'client1' }]);
});

test('a client keeps its session if it is slow to rejoin a server that had left', async () => {
  await using cluster = await startCluster({ ...SECURED, settings: { leave_on_terminate: true } });
  const [server] = cluster.servers;
  const client = await startAlone(cluster, 'client1');
  const joinClient = () => cluster.fetch(server, `agent/join/${client.gossipAddress}`, { method: 'PUT' });
  await joinClient();
  const { ID } = await eventually(() => cluster.call(client, 'session/create', {}));

  await server.process.stop('SIGTERM', 60_000);
  server.start();

  await untilReaped(cluster);
  expect(await cluster.call(server, 'agent/members')).toMatchObject([{ Name: 'server1' }]);
  await joinClient();
  await cluster.waitForAgents();
  expect(await cluster.call(client, `session/info/${ID}`)).toMatchObject([{ ID, Node: 'client1' }]);
});
