/** The programs survive an unhandled rejection in any thread or worker process. The libraries leave it to their host. */

import { execFileSync } from 'node:child_process';
import { expect, test } from 'vitest';
import { LocalCluster } from '../../../launch/local-cluster.ts';
import { takeUnhandledRejections } from '../../../launch/process.ts';
import { canSharePorts } from '../../../node/threads.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { requestText } from '../../../shared/testing/request.ts';

test.skipIf(!canSharePorts)('agents and gateways log and count it, and keep running', async () => {
  await using cluster = new LocalCluster({
    env: { NODE_OPTIONS: `--import=${import.meta.resolve('./plant-rejections.ts')}` },
  });
  const settings = { performance: { http_threads: 1 }, telemetry: { prometheus_retention_time: '1h' } };
  await cluster.add({ servers: 1, settings, gatewayEnv: { GATEWAY_PROCESSES: '2' } });
  await cluster.start();
  const [server, gateway] = [await cluster.leader(), cluster.firstGateway];
  await expect.poll(() => gateway.process.output().match(/gateway is listening/g)).toHaveLength(2);

  // The main, HTTP and DNS threads; the primary and two workers.
  for (const [{ process, url }, path, metric] of [
    [server, '/v1/agent/metrics?format=prometheus', 'consul_runtime_unhandled_rejections'],
    [gateway, '/metrics', 'proconsul_gateway_unhandled_rejections_total{event="logged"}'],
  ] as const) {
    const metrics = () => requestText(url + path, { token: cluster.token });
    expect(await metrics()).toContain(`${metric} 0\n`);
    process.kill('SIGUSR2');
    await eventually(async () => (await metrics()).includes(`${metric} 3\n`), metric);
    await expect.poll(() => process.output().match(/Error: planted/g)).toHaveLength(3);
    expect(process.output()).not.toMatch(/thread failed|process exited/);
    expect(takeUnhandledRejections()).toEqual([expect.stringContaining(process.name)]);
  }
  expect(await cluster.call(gateway, 'kv/alive', 1)).toBe(true);
});

test('the libraries install no handler', () => {
  const program = `
    await Promise.all([import('proconsul/client'), import('proconsul/testing')]);
    const { createGateway } = await import('proconsul/gateway');
    createGateway({ nodes: ['http://127.0.0.1:1'] });
    process.stdout.write(process.eventNames().map(String).join());
    process.exit();`;
  const events = execFileSync(process.execPath, ['--input-type=module', '-e', program], { encoding: 'utf8' });
  expect(events).toContain('warning');
  expect(events).not.toMatch(/unhandledRejection|uncaughtException/);
});
