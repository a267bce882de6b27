/** A deregistration through a gateway while the instance's agent is killed, with real data directories. */

import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { startCluster } from '../../../launch/local-cluster.ts';
import { CURRENT } from '../../../launch/member.ts';

test("a restarted agent drops what was deregistered, except its files' services and a newer registration", async () => {
  await using cluster = await startCluster({ servers: 1, clients: 1 });
  const [[server], [client], gateway] = [cluster.servers, cluster.clients, cluster.firstGateway];
  const register = (Name) =>
    cluster.call(client, 'agent/service/register', { Name, Port: 80, Check: { TTL: '1h' } });
  const listed = async () => Object.keys(await cluster.call(server, 'catalog/services')).sort();
  const names = ['again', 'dropped', 'file'];
  const settings = { ...client.settings, services: [{ name: 'file' }] };
  writeFileSync(join(cluster.folder, `${client.name}.json`), JSON.stringify(settings));
  await client.run(CURRENT, 'SIGKILL');
  await expect.poll(listed).toContain('file');
  for (const name of ['again', 'dropped', 'untouched']) await register(name);
  await expect.poll(listed).toEqual(['again', 'consul', 'dropped', 'file', 'untouched']);

  await client.crash();
  for (const name of names) {
    const path = `agent/service/deregister/${name}`;
    const init = { method: 'PUT' };
    await expect.poll(async () => (await cluster.fetch(gateway, path, init)).status).toBe(200);
  }
  expect(await listed()).toEqual(['consul', 'untouched']);

  // The newer registration cannot reach a server before the agent restarts once more.
  await server.crash();
  client.start();
  await expect.poll(() => cluster.call(client, 'agent/services').catch(() => ({}))).toHaveProperty('again');
  await register('again');
  await client.crash();
  for (const member of [server, client]) member.start();
  await expect.poll(() => listed().catch(() => [])).toEqual(['again', 'consul', 'file', 'untouched']);
  await expect
    .poll(async () => Object.keys(await cluster.call(client, 'agent/services')).sort())
    .toEqual(['again', 'file', 'untouched']);
});
