/**
 * `proconsul/testing`, as built.
 *
 * @module-tag default-tier
 */

import { execFileSync } from 'node:child_process';
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { Server } from 'node:net';
import { join } from 'node:path';
import { createClient, RegistryUnavailableError } from 'proconsul/client';
import { startServer } from 'proconsul/testing';
import { expect, onTestFinished, test, vi } from 'vitest';
import { childrenOf } from '../../../bench/harness/process-usage.ts';
import { startProcess } from '../../../launch/process.ts';
import { GATEWAY_PROGRAM } from '../../../launch/programs.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { temporaryFolder } from '../../e2e/agent-process.ts';
import { canUseNamespaces } from '../../e2e/tools.ts';

function isRunning(pid: number): boolean {
  try {
    return !readFileSync(`/proc/${pid}/stat`, 'utf8').includes(') Z ');
  } catch {
    return false;
  }
}

test('parallel servers have their own seed data and end on close', async () => {
  await Promise.all(
    ['a', 'b', 'c'].map(async (Name) => {
      await using server = await startServer({ kv: { [Name]: '' }, services: [{ Name }] });
      expect(await server.client.kv.keys('')).toEqual([Name]);
      expect(await server.client.catalog.services()).toEqual({ [Name]: [], consul: [] });
    }),
  );
  expect(childrenOf(process.pid)).toEqual([]);
});

test('a long key keeps its leading byte order mark without the native msgpack addon', async () => {
  const key = `\uFEFF${'k'.repeat(80)}`;
  await using server = await startServer();
  await server.client.txn([{ KV: { Verb: 'set', Key: key, Value: '' } }]);
  expect(await server.client.kv.keys('')).toEqual([key]);
});

test('modules that load on first use work', async () => {
  await using server = await startServer({ services: [{ Name: 'web' }, { Name: 'db' }] });
  const services = await fetch(`${server.address}/v1/agent/services?filter=Service matches "^w.b"`);
  expect(Object.keys(await services.json())).toEqual(['web']);
  const host = await fetch(`${server.address}/v1/agent/host`);
  expect((await host.json()).Disk.total).toBeGreaterThan(0);
});

test('ACLs deny anonymous requests at the gateway and the agent', async () => {
  await using server = await startServer({ gateway: true, acl: true, kv: { a: '1' } });
  expect(await server.client.kv.text('a')).toBe('1');
  for (const address of [server.address, server.agentAddress])
    await expect(createClient({ address }).kv.get('a')).rejects.toMatchObject({ status: 403 });
});

test.each([
  [{ args: ['-no-such-flag'] }, 'no-such-flag'],
  [{ services: [{ Port: 1 }] }, 'Missing service name'],
  [{ timeoutMs: 1 }, 'did not start in time'],
])('a failed start with %j says why and leaves no process', async (options, reason) => {
  await expect(startServer(options)).rejects.toThrow(reason);
  expect(childrenOf(process.pid)).toEqual([]);
});

test.each([
  ['is killed', 'SIGKILL'],
  ['finishes without closing', 'SIGUSR2'],
])('no process or data remains when the parent %s', async (_, signal) => {
  const { path: TMPDIR, remove } = temporaryFolder();
  onTestFinished(remove);
  const script = `const { port1 } = new MessageChannel();
    port1.ref();
    process.on('SIGUSR2', () => port1.close());
    require('proconsul/testing').startServer({ gateway: true, persistent: true }).then(() => console.log('ready'))`;
  const directories = () => readdirSync(TMPDIR).filter((name) => name.startsWith('proconsul-test-'));
  const parent = startProcess({
    name: 'parent',
    args: ['--no-experimental-require-module', '-e', script],
    env: { TMPDIR },
  });
  onTestFinished(() => parent.stop('SIGKILL'));
  expect(await eventually(() => parent.output() || undefined)).toBe('ready\n');
  const children = childrenOf(parent.pid);
  expect([children.length, directories().length]).toEqual([2, 1]);
  parent.kill(signal);
  await eventually(() => !children.some(isRunning));
  expect(directories()).toEqual([]);
});

test('a port that is taken before the agent binds it causes a retry', async () => {
  // Keeping the first probe's listener open has the same effect as another worker taking its port.
  const close = vi.spyOn(Server.prototype, 'close').mockImplementationOnce(function () {
    onTestFinished(() => void this.close());
    return this;
  });
  onTestFinished(() => close.mockRestore());
  await using server = await startServer();
  expect(server.address).not.toContain(`:${close.mock.contexts[0].address().port}`);
});

test.each([
  [{}, { a: 'seed' }],
  [
    { persistent: true, gateway: true, acl: true },
    { a: 'changed', b: 'added' },
  ],
])('with %j, a restart on the same ports has %j', async (options, expected) => {
  await using server = await startServer({
    ...options,
    kv: { 'app/a': 'seed' },
    services: [{ Name: 'web' }],
  });
  const { client } = server;
  await client.kv.put('app/a', 'changed');
  await client.kv.put('app/b', 'added');
  await Promise.all([server.stop(), server.stop()]);
  expect(childrenOf(process.pid)).toEqual([]);
  await expect(client.kv.get('a')).rejects.toThrow(RegistryUnavailableError);
  await Promise.all([server.start(), server.start()]);
  const config = await client.config('app');
  await config.close();
  expect(config.value).toEqual(expected);
  expect(await client.health.service('web', { passing: true })).toHaveLength(1);
  await server.close();
  await expect(server.start()).rejects.toThrow('closed');
  expect(childrenOf(process.pid)).toEqual([]);
});

test.runIf(canUseNamespaces())(
  'a stopped server keeps its ports while others take all that they can get',
  () => {
    const script = `import { once } from 'node:events';
    import { writeFileSync } from 'node:fs';
    import { createServer } from 'node:net';
    import { startServer } from 'proconsul/testing';
    import { reservePorts } from '${import.meta.resolve('../../../shared/testing/ports.ts')}';
    const setEphemeralRange = (range) => writeFileSync('/proc/sys/net/ipv4/ip_local_port_range', range);
    const listen = (port) => once(createServer().listen(port, '127.0.0.1').unref(), 'listening');
    const exhaust = async (take) => { while (await take().catch(() => false)); };
    setEphemeralRange('40000 40199');
    const server = await startServer({ gateway: true, kv: { a: 'restarted' } });
    await server.stop();
    await exhaust(() => listen(0));
    await exhaust(async () => listen((await reservePorts(1)).ports[0]));
    setEphemeralRange('50000 50999');
    await server.start();
    console.log(await server.client.kv.text('a'));
    await server.close();
    await (await startServer()).close();`;
    const ownNetwork = join(import.meta.dirname, '../../../.ci/own-network');
    const args = [process.execPath, '--input-type=module', '-e', script];
    expect(execFileSync(ownNetwork, args, { encoding: 'utf8' })).toBe('restarted\n');
  },
);

test.each([false, true])('start() replaces a killed process (gateway: %s)', async (gateway) => {
  await using server = await startServer({ gateway, persistent: true });
  await server.client.kv.put('a', 'kept');
  const [pid] = childrenOf(process.pid);
  process.kill(pid, 'SIGKILL');
  await eventually(() => !existsSync(`/proc/${pid}`));
  await server.start();
  expect(childrenOf(process.pid)).toHaveLength(gateway ? 2 : 1);
  expect(await server.client.kv.text('a')).toBe('kept');
});

test("the application's values of the gateway's variables reach neither process", async () => {
  const help = execFileSync(process.execPath, [GATEWAY_PROGRAM, '-h'], { encoding: 'utf8' });
  const names = [...help.match(/\b[A-Z]+_[A-Z\d_]+\b/g), 'NOTIFY_SOCKET'];
  expect(names).toContain('REDIS_URL');
  for (const name of names) vi.stubEnv(name, 'of-the-application');
  onTestFinished(() => vi.unstubAllEnvs());
  await using _server = await startServer({ gateway: true });
  const isInherited = (pid) => readFileSync(`/proc/${pid}/environ`, 'utf8').includes('of-the-application');
  expect(childrenOf(process.pid).map(isInherited)).toEqual([false, false]);
});
