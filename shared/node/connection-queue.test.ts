import { once } from 'node:events';
import net from 'node:net';
import { PassThrough } from 'node:stream';
import { expect, onTestFinished, test, vi } from 'vitest';
import { countAcceptedConnection } from '../async/accepted-connections.ts';
import { realEnv } from '../env.ts';
import { eventually, turns } from '../testing/eventually.ts';
import { ConnectionQueue } from './connection-queue.ts';
import { createFastPath } from './http1/fast-path.ts';
import { parkSocket } from './parked-socket.ts';

test.runIf(process.platform === 'linux')("a new connection passes another address's burst", async () => {
  // The clients run on this thread too, and their CPU time would end the queue's yielding.
  using _cpu = vi.spyOn(process, 'threadCpuUsage').mockReturnValue({ user: 0, system: 0 });
  const served: string[] = [];
  const fastPath = createFastPath({
    maxHeaderBytes: 1024,
    idleMs: 60_000,
    clock: realEnv.clock,
    openExchange: (_, { clientAddress }) => ({ serve: () => served.push(clientAddress), abandon() {} }),
  });
  const server = net
    .createServer(fastPath.accept)
    .on('connection', countAcceptedConnection)
    .listen(0, '127.0.0.1');
  onTestFinished(() => {
    fastPath.destroyAll();
    server.close();
  });
  await once(server, 'listening');
  for (const localAddress of [...Array(300).fill('127.0.0.1'), '127.0.0.2'])
    net
      .connect({ host: '127.0.0.1', port: server.address().port, localAddress })
      .resume()
      .write('GET /v1/kv/a HTTP/1.1\r\nHost: a\r\n\r\n');
  await eventually(() => served.length === 301);
  expect(served.indexOf('127.0.0.2')).toBeLessThan(100);
});

test('an endless burst defers a bounded number of connections in their order, and no ordinary client', async () => {
  const queue = new ConnectionQueue();
  const started = { flood: [], other: [] };
  for (let i = 1; i <= 10_000; i++) {
    const address = i % 20 === 0 ? 'other' : 'flood';
    countAcceptedConnection();
    queue.addPlain(address, () => started[address].push(i) > 0);
    await new Promise(setImmediate);
    expect(started.other.length).toBe(Math.floor(i / 20));
  }
  expect(started.flood.length).toBeGreaterThanOrEqual(9500 - 8192);
  await eventually(() => started.flood.length === 9500);
  expect(started.flood).toEqual(started.flood.toSorted((a, b) => a - b));
});

test('plaintext connections outside a burst never wait', async () => {
  const queue = new ConnectionQueue();
  let started = 0;
  for (let i = 1; i <= 200; i++) {
    countAcceptedConnection();
    queue.addPlain('a', () => ++started > 0);
    expect(started).toBe(i);
    await turns(2);
  }
});

test('handshakes take turns by address, then by oldest and newest, without those that gave up', async () => {
  const queue = new ConnectionQueue();
  const started = [];
  for (const name of ['a1', 'a2', 'a3', 'a4', 'b1', 'gone']) {
    const socket = new PassThrough();
    parkSocket(socket, realEnv.clock, 10_000, (unpark) =>
      queue.addTls(name[0], () => unpark() && started.push(name) > 0),
    );
    socket.write('hello');
    await new Promise(process.nextTick);
    if (name === 'gone') socket.destroy();
  }
  await turns(4);
  expect(started).toEqual(['a1', 'b1', 'a4', 'a2', 'a3']);
});
