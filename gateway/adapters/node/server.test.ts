/** @module-tag e2e */

import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { FakePool } from '../../testing/fake-pool.ts';

const entry = join(import.meta.dirname, '../../../dist/gateway/server.js');

function run(args: readonly string[]) {
  const { GATEWAY_NODES: _, ...env } = process.env;
  const child = spawn(process.execPath, [entry, ...args], { env, stdio: ['ignore', 'pipe', 'pipe'] });
  const output = { stdout: '', stderr: '' };
  child.stdout.on('data', (chunk) => {
    output.stdout += chunk;
  });
  child.stderr.on('data', (chunk) => {
    output.stderr += chunk;
  });
  return { child, output, closed: once(child, 'close') };
}

function childrenOf({ pid }: ChildProcess): number[] {
  return readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8').trim().split(' ').map(Number);
}

test('logs its address, serves requests and exits 0 on a signal', async () => {
  const pool = await FakePool.start(['s1']);
  const { child, output, closed } = run([`-nodes=${pool.node('s1').url}`, '-listen=127.0.0.1:0']);
  while (!output.stdout.includes('gateway is listening')) await once(child.stdout, 'data');
  const url = /url=(\S+?)[\s:]*(?:nodes|\n)/.exec(output.stdout)?.[1] ?? '';
  expect((await fetch(`${url}/v1/catalog/nodes`)).status).toBe(200);
  child.kill('SIGTERM');
  expect(await closed).toEqual([0, null]);
  expect(output.stderr).toBe('');
  await pool.stop();
});

test('warns once about a setting without an effect, and starts', async () => {
  const pool = await FakePool.start(['s1']);
  const args = [`-nodes=${pool.node('s1').url}`, '-listen=127.0.0.1:0', '-processes=2', '-dns-token=t'];
  const { child, output, closed } = run(args);
  while (output.stdout.split('gateway is listening').length < 3) await once(child.stdout, 'data');
  child.kill('SIGTERM');
  await closed;
  expect(output.stdout.match(/-dns-token has no effect/g)).toHaveLength(1);
  await pool.stop();
});

test('reports a missing setting and its remedy on stderr', async () => {
  const { output, closed } = run([]);
  expect(await closed).toEqual([2, null]);
  expect(output.stderr).toContain('-nodes=http://127.0.0.1:8501');
});

test('reports an unreadable certificate on stderr', async () => {
  const { output, closed } = run(['-nodes=127.0.0.1:1', '-tls-cert=/none.pem', '-tls-key=/none.pem']);
  expect(await closed).toEqual([2, null]);
  expect(output.stderr).toContain('-tls-cert or GATEWAY_TLS_CERT names a file that can');
});

test('-help lists the settings', async () => {
  const { output, closed } = run(['-help']);
  expect(await closed).toEqual([0, null]);
  expect(output.stdout).toContain('-retry-deadline, GATEWAY_RETRY_DEADLINE');
});

test.each([1, 2])('exits 1 when the address is in use, with %i processes', async (processes) => {
  const pool = await FakePool.start(['s1']);
  const { host } = new URL(pool.node('s1').url);
  const { output, closed } = run([`-nodes=http://${host}`, `-listen=${host}`, `-processes=${processes}`]);
  expect(await closed).toEqual([1, null]);
  expect(output.stderr).toMatch(/^(proconsul-gateway: .*EADDRINUSE.*\n)+$/);
  await pool.stop();
});

test('worker processes share the port, rate limits and metrics', async () => {
  const pool = await FakePool.start(['s1']);
  const limit = '-rate-limit-address=0.001/20';
  const { child, output, closed } = run([
    `-nodes=${pool.node('s1').url}`,
    '-listen=127.0.0.1:0',
    '-processes=3',
    limit,
  ]);
  while (output.stdout.split('gateway is listening').length < 4) await once(child.stdout, 'data');
  const [url, ...others] = new Set(
    [...output.stdout.matchAll(/url=(\S+?)[\s:]*(?:nodes|\n)/g)].map(([, each]) => each),
  );
  expect(others).toEqual([]);
  const dispatch = () => fetch(`${url}/v1/catalog/nodes`, { headers: { Connection: 'close' } });
  const responses = await Promise.all(Array.from({ length: 60 }, dispatch));
  const statuses = Map.groupBy(responses, ({ status }) => status);
  expect([statuses.get(200)?.length, statuses.get(429)?.length]).toEqual([20, 40]);
  const metrics = await (await fetch(`${url}/metrics`)).text();
  expect(metrics).toContain('proconsul_gateway_rate_limited_total{by="address"} 40');
  expect(metrics).toContain('proconsul_gateway_pool_nodes{state="usable"} 1\n');
  child.kill('SIGTERM');
  expect(await closed).toEqual([0, null]);
  await pool.stop();
});

test('workers finish in-flight requests when all receive SIGTERM, as under systemd', async () => {
  const pool = await FakePool.start(['s1']);
  const { child, output, closed } = run([
    `-nodes=${pool.node('s1').url}`,
    '-listen=127.0.0.1:0',
    '-processes=2',
  ]);
  while (output.stdout.split('gateway is listening').length < 3) await once(child.stdout, 'data');
  for (const pid of childrenOf(child)) process.kill(pid, 'SIGTERM');
  while (output.stdout.split('stopping').length < 3) await once(child.stdout, 'data');
  child.kill('SIGTERM');
  expect(await closed).toEqual([0, null]);
  expect(output.stdout.split('gateway stopped').length).toBeGreaterThan(2);
  await pool.stop();
});

test('a worker crash during metrics aggregation does not affect other processes', async () => {
  const pool = await FakePool.start(['s1']);
  const { child, output, closed } = run([
    `-nodes=${pool.node('s1').url}`,
    '-listen=127.0.0.1:0',
    '-processes=2',
  ]);
  const listening = async (times: number) => {
    while (output.stdout.split('gateway is listening').length <= times) await once(child.stdout, 'data');
  };
  await listening(2);
  const url = /url=(\S+?)[\s:]*(?:nodes|\n)/.exec(output.stdout)?.[1] ?? '';
  const [silent = 0, asking = 0] = childrenOf(child);
  process.kill(silent, 'SIGSTOP');
  const dispatch = () => fetch(`${url}/metrics`, { headers: { Connection: 'close' } });
  // One of the two requests reaches the responsive worker and completes after its IPC timeout.
  await Promise.any([dispatch(), dispatch()]);
  // These requests may fail with the killed worker.
  void Promise.allSettled([dispatch(), dispatch()]);
  process.kill(asking, 'SIGKILL');
  process.kill(silent, 'SIGCONT');
  await listening(3);
  expect((await dispatch()).status).toBe(200);
  child.kill('SIGTERM');
  expect(await closed).toEqual([0, null]);
  await pool.stop();
});
