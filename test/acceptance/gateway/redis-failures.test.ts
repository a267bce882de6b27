/** The gateway's Redis connection when a real server freezes, is demoted to a replica or runs in an unsupported mode. */

import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { createServer } from 'node:tls';
import { Redis } from 'ioredis';
import { expect, onTestFinished, test, vi } from 'vitest';
import { openRedis } from '../../../gateway/adapters/node/redis-server.ts';
import { startProcess } from '../../../launch/process.ts';
import { realEnv } from '../../../shared/env.ts';
import { silentLogger } from '../../../shared/log.ts';
import { eventually, turns } from '../../../shared/testing/eventually.ts';
import { freePorts } from '../../../shared/testing/ports.ts';
import { temporaryFolder } from '../../e2e/agent-process.ts';

function connect(url: string, logger = silentLogger) {
  const { redis } = openRedis(url, realEnv.clock, logger);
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

test.each(['sentinel', 'cluster'])('logs an error for a server in %s mode', async (mode) => {
  const [port, busPort] = await freePorts(2);
  const folder = temporaryFolder();
  onTestFinished(() => folder.remove());
  const config = join(folder.path, 'redis.conf');
  writeFileSync(config, `bind 127.0.0.1\nport ${port}\ndir "${folder.path}"\n`);
  const flags =
    mode === 'sentinel' ? ['--sentinel'] : ['--cluster-enabled', 'yes', '--cluster-port', String(busPort)];
  const server = startProcess({ name: 'redis', program: 'redis-server', args: [config, ...flags] });
  onTestFinished(() => server.stop('SIGKILL'));
  const error = vi.fn();
  const logger = { named: () => logger, info: vi.fn(), warn: vi.fn(), error };
  const write = connect(`redis://127.0.0.1:${port}`, logger);
  await eventually(() => error.mock.calls.length > 0);
  expect(error).toHaveBeenCalledExactlyOnceWith(expect.stringMatching(/REDIS_URL.*not supported/), { mode });
  expect(await write()).toBeUndefined();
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
