/** The settings that turn capacity sharing off, in real processes. */

import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { type LocalCluster, startCluster } from '../../../launch/local-cluster.ts';
import { CURRENT } from '../../../launch/member.ts';
import { OVERLOAD_MS } from '../../../shared/callers/scheduler.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { pace } from '../../timing.ts';

let cluster: LocalCluster;

beforeAll(async () => {
  cluster = await startCluster({
    servers: 1,
    clients: 1,
    isSecured: true,
    settings: { telemetry: { prometheus_retention_time: '1h' } },
    gatewayEnv: { GATEWAY_PROCESSES: '1', GATEWAY_RETRY_DEADLINE: '2m' },
  });
});
afterAll(() => cluster?.stop());

/** Uploads 10 MB, and later more, while the server is paused. @returns the number of requests that `member` delayed */
async function flood(member, metricsPath: string): Promise<number> {
  const delayed = async () => {
    const response = await fetch(member.url + metricsPath, { headers: { 'X-Consul-Token': cluster.token } });
    return Number(/^\w+_callers_delayed\S* (\d+)/m.exec(await response.text())[1]);
  };
  const before = await delayed();
  const [server] = cluster.servers;
  const puts = [];
  server.process.kill('SIGSTOP');
  for (const count of [20, 1, 1]) {
    for (let n = 0; n < count; n++)
      puts.push(cluster.call(member, 'kv/big', 'x'.repeat(500_000)).catch(String));
    await pace(OVERLOAD_MS);
  }
  server.process.kill('SIGCONT');
  expect(new Set(await Promise.all(puts))).toEqual(new Set([true]));
  return (await delayed()) - before;
}

test('a gateway delays a flood, except with GATEWAY_SHARE_CAPACITY=false', async () => {
  await eventually(async () => (await flood(cluster.firstGateway, '/metrics')) > 0, 'a delay');
  const plain = await cluster.gateway('plain', {
    GATEWAY_SHARE_CAPACITY: 'false',
    GATEWAY_PROCESSES: '1',
    GATEWAY_RETRY_DEADLINE: '2m',
  });
  await plain.run(CURRENT);
  await eventually(() => cluster.call(plain, 'kv/ready', 1));
  expect(await flood(plain, '/metrics')).toBe(0);
});

test('an agent delays a flood, until it reloads share_capacity = false', async () => {
  const [, client] = cluster.agents;
  const metrics = '/v1/agent/metrics?format=prometheus';
  await eventually(async () => (await flood(client, metrics)) > 0, 'a delay');
  const file = join(cluster.folder, `${client.name}.json`);
  const settings = JSON.parse(readFileSync(file, 'utf8'));
  writeFileSync(file, JSON.stringify({ ...settings, limits: { ...settings.limits, share_capacity: false } }));
  expect(await cluster.cli(client, ['reload'])).toMatchObject({ code: 0 });
  expect(await flood(client, metrics)).toBe(0);
});
