/** The gateway's Redis connection when a real server freezes or is demoted to a replica. */

import { once } from 'node:events';
import type { AddressInfo } from 'node:net';
import { createServer } from 'node:tls';
import { Redis } from 'ioredis';
import { expect, onTestFinished, test } from 'vitest';
import { openRedis } from '../../gateway/adapters/node/backends.ts';
import { startProcess } from '../../launch/process.ts';
import { realEnv } from '../../shared/env.ts';
import { silentLogger } from '../../shared/log.ts';
import { eventually, turns } from '../../shared/testing/eventually.ts';
import { freePorts } from '../../shared/testing/ports.ts';

function connect(url: string) {
  const { redis } = openRedis(url, realEnv.clock, silentLogger);
  onTestFinished(() => redis?.close());
  return async () => redis?.attempt((client) => client.set('k', Buffer.of(1), 'PX', 1000));
}

async function startRedis() {
  const [port, closedPort = 0] = await freePorts(2);
  const server = startProcess({
    name: 'redis',
    program: 'redis-server',
    args: ['--port', String(port), '--bind', '127.0.0.1', '--save', ''],
  });
  onTestFinished(() => server.stop('SIGKILL'));
  const url = `redis://127.0.0.1:${port}`;
  const write = connect(url);
  await eventually(write);
  return { server, url, write, closedPort };
}

test('commands stop waiting for a frozen server, and resume when it does', async () => {
  const { server, write } = await startRedis();
  server.kill('SIGSTOP');
  await eventually(async () => {
    const written = write();
    const failsAtOnce = await Promise.race([written.then((reply) => reply === undefined), turns(1)]);
    await written;
    return failsAtOnce;
  });
  server.kill('SIGCONT');
  expect(await eventually(write)).toBe('OK');
});

test('reconnects when the server has become a replica', async () => {
  const { url, write, closedPort } = await startRedis();
  const admin = new Redis(url);
  onTestFinished(() => admin.disconnect());
  const connections = async () => Number(/total_connections_received:(\d+)/.exec(await admin.info())?.[1]);
  await admin.replicaof('127.0.0.1', closedPort);
  const before = await connections();
  expect(await write()).toBeUndefined();
  await eventually(async () => (await connections()) > before);
});

test('sends the TLS server name', async () => {
  const name = Promise.withResolvers<string>();
  const server = createServer({
    SNICallback: (given, done) => {
      name.resolve(given);
      done(new Error('no certificate'));
    },
  });
  onTestFinished(() => void server.close());
  await once(server.listen(0, '127.0.0.1'), 'listening');
  connect(`rediss://localhost:${(server.address() as AddressInfo).port}`);
  expect(await name.promise).toBe('localhost');
});
