/** Client agents that keep running while all servers restart. */

import { appendFileSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { startCluster } from '../../../launch/local-cluster.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { requestJson } from '../../../shared/testing/request.ts';

test('a client keeps its session if the server rejoins through a member that does not know it', async () => {
  const settings = { gossip_lan: { suspicion_mult: 60 } };
  await using cluster = await startCluster({ servers: 1, clients: 1, hasGateway: false, settings });
  const [server, client] = cluster.agents;
  const api = (agent, path, body?) => requestJson(`${agent.url}/v1/${path}`, { body });
  const { ID } = await eventually(() => api(client, 'session/create', {}));
  // Like another server that has just restarted, it has an empty member list.
  const other = await cluster.agent('other');
  other.settings.retry_join = [];
  other.start();
  await eventually(() => api(other, 'agent/members'));
  const snapshot = join(server.dataDir, 'serf', 'local.snapshot');
  await eventually(() => readFileSync(snapshot, 'utf8').includes('alive: client1'));

  await server.crash();
  // The server picks a random line.
  for (let i = 0; i < 1000; i++) appendFileSync(snapshot, `alive: other${i} ${other.gossipAddress}\n`);
  server.start();

  // The removal of a node without an agent shows that the leader has reaped.
  const Check = { CheckID: 'serfHealth', Name: 'Serf', Status: 'passing' };
  await eventually(() => api(server, 'catalog/register', { Node: 'gone', Address: '127.0.0.1', Check }));
  await eventually(async () => (await api(server, 'catalog/node/gone')) === null);
  expect(await api(server, `session/info/${ID}`)).toMatchObject([{ ID, Node: 'client1' }]);
});
