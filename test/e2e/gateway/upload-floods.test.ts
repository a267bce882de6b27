/** Capacity sharing during a flood of uploads, in real processes. */

import { afterAll, beforeAll, expect, test } from 'vitest';
import { type LocalCluster, startCluster } from '../../../launch/local-cluster.ts';
import { OVERLOAD_MS } from '../../../shared/load/limits.ts';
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

test('a gateway delays a flood', async () => {
  await expect.poll(() => flood(cluster.firstGateway, '/metrics')).toBeGreaterThan(0);
});

test('an agent delays a flood', async () => {
  await expect.poll(() => flood(cluster.agents[1], '/v1/agent/metrics?format=prometheus')).toBeGreaterThan(0);
});
