/** `proconsul/testing`, as built. */

import { readFileSync } from 'node:fs';
import { Server } from 'node:net';
import { createClient } from 'proconsul/client';
import { startServer } from 'proconsul/testing';
import { expect, onTestFinished, test, vi } from 'vitest';
import { childrenOf } from '../../bench/process-usage.ts';
import { startProcess } from '../../launch/process.ts';
import { eventually } from '../../shared/testing/eventually.ts';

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
])('no process remains when the parent %s', async (_, signal) => {
  const script = `const { port1 } = new MessageChannel();
    port1.ref();
    process.on('SIGUSR2', () => port1.close());
    require('proconsul/testing').startServer({ gateway: true }).then(() => console.log('ready'))`;
  const parent = startProcess({ name: 'parent', args: ['--no-experimental-require-module', '-e', script] });
  onTestFinished(() => parent.stop('SIGKILL'));
  expect(await eventually(() => parent.output() || undefined)).toBe('ready\n');
  const children = childrenOf(parent.pid);
  expect(children).toHaveLength(2);
  parent.kill(signal);
  await eventually(() => !children.some(isRunning));
});

test('a port that is taken before the agent binds it causes a retry', async () => {
  // Keeping the first probe's listener open has the same effect as another worker taking its port.
  const close = vi.spyOn(Server.prototype, 'close').mockImplementationOnce(function () {
    onTestFinished(() => void this.close());
    queueMicrotask(() => this.emit('close'));
    return this;
  });
  onTestFinished(() => close.mockRestore());
  await using server = await startServer();
  expect(server.address).not.toContain(`:${close.mock.contexts[0].address().port}`);
});
