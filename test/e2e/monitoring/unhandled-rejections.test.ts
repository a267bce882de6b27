/** The programs survive an unhandled rejection in any process. The libraries leave it to their host. */

import { execFileSync } from 'node:child_process';
import { expect, test } from 'vitest';
import { LocalCluster } from '../../../launch/local-cluster.ts';
import { takeUnhandledRejections } from '../../../launch/process.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { requestText } from '../../../shared/testing/request.ts';

test.skipIf(process.platform === 'win32')(
  'agents and gateways log and count it, and keep running',
  async () => {
    await using cluster = new LocalCluster({
      env: { NODE_OPTIONS: `--import=${import.meta.resolve('./plant-rejections.ts')}` },
    });
    const settings = { telemetry: { prometheus_retention_time: '1h' } };
    await cluster.add({ servers: 1, settings, gatewayEnv: { GATEWAY_PROCESSES: '2' } });
    await cluster.start();
    const [server, gateway] = [await cluster.leader(), cluster.firstGateway];
    await expect.poll(() => gateway.process.output().match(/gateway is listening/g)).toHaveLength(2);

    // The gateway has a primary and two workers.
    for (const [{ process, url }, path, metric, count] of [
      [server, '/v1/agent/metrics?format=prometheus', 'consul_runtime_unhandled_rejections', 1],
      [gateway, '/metrics', 'proconsul_gateway_unhandled_rejections_total{event="logged"}', 3],
    ] as const) {
      const metrics = () => requestText(url + path, { token: cluster.token });
      expect(await metrics()).toContain(`${metric} 0\n`);
      process.kill('SIGUSR2');
      await eventually(async () => (await metrics()).includes(`${metric} ${count}\n`), metric);
      await expect.poll(() => process.output().match(/Error: planted/g)).toHaveLength(count);
      expect(process.output()).not.toMatch(/process exited/);
      expect(takeUnhandledRejections()).toEqual([expect.stringContaining(process.name)]);
    }
    expect(await cluster.call(gateway, 'kv/alive', 1)).toBe(true);
  },
);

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
