/** `services update` with real probes, on a secured cluster. */

import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { startCluster } from '../../../launch/local-cluster.ts';
import { CURRENT } from '../../../launch/member.ts';
import { freePorts } from '../../../shared/testing/ports.ts';

test('checks move with the port, and stay there after a restart', async () => {
  const [closed, open] = await freePorts(2);
  await using exporter = createServer((_, response) => response.end()).listen(open, '127.0.0.1');
  await once(exporter, 'listening');
  await using cluster = await startCluster({
    servers: 1,
    clients: 1,
    isSecured: true,
  });
  const [[server], [client], gateway] = [cluster.servers, cluster.clients, cluster.firstGateway];
  const Check = { HTTP: `http://127.0.0.1:${closed}/`, Interval: '1s' };
  for (const [Name, at] of [
    ['floating', gateway],
    ['own', client],
  ])
    await cluster.call(at, 'agent/service/register', { Name, Address: '127.0.0.1', Port: closed, Check });
  const update = async (id, ...flags) =>
    (await cluster.cli(gateway, ['services', 'update', `-id=${id}`, ...flags], CURRENT)).output;
  const move = (id) => update(id, `-port=${open}`);
  const ports = async (path) =>
    (await cluster.call(server, `health/service/${path}`)).map(({ Service }) => Service.Port);

  for (const id of ['floating', 'own']) {
    await expect.poll(() => move(id)).toBe(`Updated service: ${id}\n`);
    await expect.poll(() => ports(`${id}?passing`)).toEqual([open]);
  }
  await client.run(CURRENT, 'SIGKILL');
  for (const id of ['floating', 'own']) {
    await expect.poll(() => cluster.call(gateway, `agent/service/${id}`)).toMatchObject({ Port: open });
    await expect.poll(() => ports(`${id}?passing`)).toEqual([open]);
  }

  const checks = [
    { id: 'filed', name: 'filed', service_id: 'own', tcp: `127.0.0.1:${open}`, interval: '1s' },
  ];
  writeFileSync(join(cluster.folder, `${client.name}.json`), JSON.stringify({ ...client.settings, checks }));
  expect((await cluster.cli(client, ['reload'])).code).toBe(0);
  expect(await update('own', '-port=1')).toMatch(/409.*"filed" cannot move/);
  expect(await update('own', '-add-tag=x')).toBe('Updated service: own\n');
  expect(await cluster.call(client, 'agent/service/own')).toMatchObject({ Port: open, Tags: ['x'] });
});
