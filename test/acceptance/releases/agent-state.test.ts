/** What only 0.10.0 and earlier releases could store keeps its meaning after a full restart. */

import { expect, test } from 'vitest';
import { startCluster } from '../../../launch/local-cluster.ts';
import { CURRENT } from '../../../launch/member.ts';
import { eventually, eventuallyHolds } from '../../../shared/testing/eventually.ts';
import { releaseBuild } from '../../releases.ts';

async function restartAll(cluster) {
  const members = [...cluster.agents, cluster.firstGateway];
  await Promise.all(members.map((member) => member.crash()));
  for (const member of members) await member.run(CURRENT);
  await cluster.waitUntilReady();
}

test('timed maintenance of 0.10.0, whose end is only in the output, keeps that end', async () => {
  await using cluster = await startCluster({ release: releaseBuild('0.10.0'), servers: 1, clients: 1 });
  const [[server], [client], gateway] = [cluster.servers, cluster.clients, cluster.firstGateway];
  for (const [Name, at] of Object.entries({ own: client, floating: gateway })) {
    await cluster.call(at, 'agent/service/register', { Name, Address: '127.0.0.9' });
    await cluster.call(at, `agent/service/maintenance/${Name}?enable=true&for=2h`, {});
  }

  await restartAll(cluster);
  await eventuallyHolds(async () => {
    const instances = await cluster.call(server, 'internal/proconsul/definitions');
    const left = instances.flatMap(({ MaintenanceEnd: end }) => (end ? Date.parse(end) - Date.now() : []));
    expect(left.map((ms) => Math.round(ms / 3_600_000))).toEqual([2, 2]);
  });
});

test('an oversized instance of 0.10.0 keeps running, and is discovered with the others', async () => {
  await using cluster = await startCluster({ servers: 1, release: releaseBuild('0.10.0') });
  const gateway = cluster.firstGateway;
  const service = (Name, tagCount, checkCount) => ({
    Name,
    Address: '10.0.0.5',
    Port: 80,
    Tags: Array.from({ length: tagCount }, (_, i) => `${i}`.padStart(20, 't')),
    Checks: Array(checkCount).fill({ TTL: '1h', Status: 'passing' }),
  });
  const send = async (path, body = undefined) => {
    const response = await cluster.fetch(gateway, path, { method: 'PUT', body: JSON.stringify(body) });
    return [response.status, await response.text()];
  };
  const large = service('large', 1000, 200);
  for (const each of [large, service('small', 1, 1)])
    await cluster.call(gateway, 'agent/service/register', each);
  await restartAll(cluster);

  const targets = await cluster.call(gateway, 'prometheus/sd?service=large&service=small');
  expect(targets.map(({ labels }) => labels.__meta_consul_service)).toEqual(['large', 'small']);
  expect(await (await cluster.fetch(gateway, 'prometheus/health')).text()).toContain('"small"');
  const headers = { 'X-Consul-Token': cluster.token };
  const dns = await (await fetch(`${gateway.url}/resolve?name=large.service.consul`, { headers })).json();
  expect(dns.Answer).toMatchObject([{ data: '10.0.0.5' }]);

  expect(await send('agent/service/register', large)).toEqual([200, '']);
  expect(await send('agent/service/register', service('large', 1000, 201))).toEqual([
    400,
    expect.stringContaining('is too large'),
  ]);
  expect(await send('agent/check/fail/service:large:1')).toEqual([200, '']);
  await eventually(async () => (await cluster.call(gateway, 'health/service/large?passing')).length === 0);
});
