/** Which removals of a service end its alert, in the health metrics of a secured cluster. */

import { expect, test } from 'vitest';
import { startCluster } from '../../../launch/local-cluster.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { pace } from '../../timing.ts';

test('only a failing service that was deregistered on request, and that no client looks up, is retired', async () => {
  await using cluster = await startCluster({ servers: 1, clients: 2, isSecured: true });
  const gateway = cluster.firstGateway;
  const [server, client, leaver] = cluster.agents;
  const register = async (at, Name, more = {}, check = {}) => {
    const Check = { TTL: '1s', ...check };
    await cluster.call(at, 'agent/service/register', { Name, Address: '127.0.9.1', Check, ...more });
  };
  const retired = async (token = cluster.token) => {
    const response = await fetch(`${gateway.url}/v1/prometheus/health`, {
      headers: { 'X-Consul-Token': token },
    });
    expect(response.status).toBe(200);
    const samples = (await response.text()).matchAll(
      /^proconsul_service_retired{service_name="(.*)"} (\d)$/gm,
    );
    return Object.fromEntries(samples.map(([, name, value]) => [name, Number(value)]));
  };
  for (const name of ['dead', 'used', 'once-used', 'returned']) await register(gateway, name);
  await register(client, 'local');
  await register(leaver, 'rebooted');
  await register(client, 'reaped', {}, { DeregisterCriticalServiceAfter: '1m' });
  await register(gateway, 'healthy', {}, { TTL: '1h', Status: 'passing' });
  await register(client, 'pod', { Meta: { 'external-source': 'kubernetes' } });
  await register(client, 'task', { ID: '_nomad-task-1' });
  const Check = { Name: 'up', ServiceID: 'external', Status: 'critical', Output: 'down' };
  await cluster.call(server, 'catalog/register', {
    Node: 'ext',
    Address: '127.0.9.2',
    Service: { Service: 'external' },
    Check,
  });
  const lookUp = (name) => cluster.call(gateway, `health/service/${name}`);
  await Promise.all(['used', 'once-used'].map(lookUp));
  await pace(40_000);
  expect(await retired()).toEqual({});

  await register(gateway, 'stopped', {}, { TTL: '1h', Status: 'passing' });
  await cluster.call(gateway, 'agent/check/fail/service:stopped', {});
  for (const id of ['dead', 'used', 'once-used', 'returned', 'local', 'healthy', 'stopped', 'pod'])
    await cluster.call(gateway, `agent/service/deregister/${id}`, {});
  await cluster.call(client, 'agent/service/deregister/_nomad-task-1', {});
  await cluster.call(server, 'catalog/deregister', { Node: 'ext' });
  await cluster.cli(leaver, ['leave']);
  await register(gateway, 'returned');
  const seen = new Set();
  await eventually(async () => {
    await pace(1000);
    await lookUp('used');
    const found = await retired();
    seen.add(found.used);
    return 'used' in found && 'once-used' in found;
  });
  expect(seen).not.toContain(1);
  await expect.poll(() => cluster.call(gateway, 'catalog/services')).toEqual({ consul: [], returned: [] });
  expect(await retired()).toEqual({ dead: 1, external: 1, local: 1, 'once-used': 1, used: 0 });

  const { SecretID } = await cluster.call(server, 'acl/token', {
    Policies: [
      await cluster
        .call(server, 'acl/policy', {
          Name: 'one',
          Rules: 'node_prefix "" { policy = "read" }\nservice "dead" { policy = "read" }',
        })
        .then(({ ID }) => ({ ID })),
    ],
  });
  expect(await retired(SecretID)).toEqual({ dead: 1 });
});
