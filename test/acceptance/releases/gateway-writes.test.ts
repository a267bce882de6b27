/** Patches and deregistrations through this release's gateway while a client agent still runs the last one. */

import { expect, test } from 'vitest';
import { LocalCluster } from '../../../launch/local-cluster.ts';
import { CURRENT } from '../../../launch/member.ts';
import { LAST_RELEASE, releaseBuild } from '../../releases.ts';

const PREVIOUS = releaseBuild(LAST_RELEASE);

test("with the last release's client agent, checks move, and a removal is final", async () => {
  await using cluster = new LocalCluster();
  await cluster.init(PREVIOUS, 1);
  const [server, client] = [await cluster.agent('server1'), await cluster.agent('client')];
  await server.run(CURRENT);
  await client.run(PREVIOUS);
  await cluster.waitForAgents();
  const pool = await cluster.call(client, 'internal/proconsul/pool');
  const GATEWAY_NODES = pool.map(({ httpsAddress }) => httpsAddress).join(',');
  const gateway = await cluster.gateway('gateway', { GATEWAY_NODES, GATEWAY_PROCESSES: '1' });
  await gateway.run(CURRENT);
  await cluster.waitUntilReady();
  const headers = { 'X-Consul-Token': cluster.token };
  const send = (method, path, body = undefined) => cluster.fetch(gateway, path, { method, headers, body });

  const Check = { TCP: '127.0.0.1:1', Interval: '1s' };
  await cluster.call(client, 'agent/service/register', {
    Name: 'web',
    Address: '127.0.0.1',
    Port: 1,
    Check,
  });
  const patch = JSON.stringify({ Port: server.ports.server });
  await expect.poll(async () => (await send('PATCH', 'agent/service/web', patch)).status).toBe(200);
  await expect.poll(() => cluster.call(server, 'health/service/web?passing')).toHaveLength(1);

  await client.crash();
  await expect
    .poll(
      async () =>
        (await send('PUT', 'agent/service/deregister/web')).headers.get('x-proconsul-warning') ?? '',
    )
    .toContain('They drop the service when they return');
  expect(await cluster.call(server, 'catalog/service/web')).toEqual([]);
});
