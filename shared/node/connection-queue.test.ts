import { EventEmitter, once } from 'node:events';
import net from 'node:net';
import { PassThrough } from 'node:stream';
import { expect, onTestFinished, test, vi } from 'vitest';
import { countAcceptedConnection } from '../async/accepted-connections.ts';
import { realEnv } from '../env.ts';
import { eventually, turns } from '../testing/eventually.ts';
import { ConnectionQueue } from './connection-queue.ts';
import { createFastPath } from './http1/fast-path.ts';
import { onPacedStream } from './http2-pacing.ts';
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
    parkSocket(socket, realEnv.clock, 10_000, (unpark, first) =>
      queue.addTls(name[0], () => unpark() && started.push(name) > 0, first),
    );
    socket.write('hello');
    await new Promise(process.nextTick);
    if (name === 'gone') socket.destroy();
  }
  await turns(4);
  expect(started).toEqual(['a1', 'b1', 'a4', 'a2', 'a3']);
});

function hello(length) {
  return Buffer.from([22, 3, 1, length >> 8, length]);
}

test("a program passes the storm of another one at its address, and an address's programs share one turn", async () => {
  const queue = new ConnectionQueue();
  const started = [];
  const add = (address, name, first) => queue.addTls(address, () => started.push(name) > 0, first);
  for (let i = 0; i < 50; i++) {
    add('a', 'storm', hello(1500));
    if (i === 25) add('a', 'program', hello(1600));
    if (i === 25) add('a', 'split', Buffer.from([22]));
  }
  for (let i = 0; i < 3; i++) add('b', 'other', hello(1500));
  await eventually(() => started.length === 55);
  expect(started.slice(0, 7)).toEqual(['storm', 'other', 'program', 'other', 'split', 'other', 'storm']);
});

test('the newest connection passes a storm whose first messages all differ in length', async () => {
  const queue = new ConnectionQueue();
  const started = [];
  for (let i = 1; i <= 100; i++) queue.addTls('a', () => started.push(i) > 0, hello(1000 + i));
  await eventually(() => started.length === 100);
  expect(started.indexOf(100)).toBeLessThan(20);
});

/** A listener with an HTTP/2 connection, on a thread whose turns take 1 ms of CPU time. */
function stormModel() {
  let cpuMs = 0;
  const cpu = vi.spyOn(process, 'threadCpuUsage');
  cpu.mockImplementation(() => ({ user: cpuMs * 1000, system: 0 }));
  onTestFinished(() => cpu.mockRestore());
  const queue = new ConnectionQueue();
  const session = new EventEmitter();
  const count = { handshakes: 0, reads: 0 };
  onPacedStream(session, realEnv.clock, () => count.reads++);
  const read = (reads) => {
    for (let i = 0; i < reads; i++) session.emit('stream', new EventEmitter(), { ':method': 'GET' }, 0, []);
  };
  const accept = async (connections, sendsHello = true) => {
    for (let i = 0; i < connections; i++, cpuMs++) {
      countAcceptedConnection();
      if (sendsHello) queue.addTls('a', () => ++count.handshakes > 0, hello(1500));
      await new Promise(setImmediate);
    }
  };
  return { accept, count, read };
}

test('handshakes and queued HTTP/2 reads wait until a storm has been accepted', async () => {
  const { accept, count, read } = stormModel();
  await accept(10);
  read(1000);
  await accept(990);
  expect(count.reads).toBe(64);
  expect(count.handshakes).toBeGreaterThan(30);
  expect(count.handshakes).toBeLessThan(50);
  await eventually(() => count.reads === 1000 && count.handshakes === 1000);
});

test('a storm delays no HTTP/2 connection that stays within its batch', async () => {
  const { accept, count, read } = stormModel();
  await accept(100);
  for (let turn = 1; turn <= 20; turn++) {
    read(64);
    expect(count.reads).toBe(turn * 64);
    await accept(1);
  }
  await eventually(() => count.handshakes === 120);
});

test('a flood of probes that only connect has no priority over handshakes and reads', async () => {
  const { accept, count, read } = stormModel();
  await accept(60);
  read(1000);
  await accept(300, false);
  expect(count).toEqual({ handshakes: 60, reads: 1000 });
});

test('an endless storm loses its priority after two seconds, and the next one has it again', async () => {
  const { accept, count, read } = stormModel();
  await accept(10);
  read(1000);
  await accept(2000);
  const { handshakes } = count;
  await accept(400);
  expect(count.reads).toBe(1000);
  expect(count.handshakes - handshakes).toBe(100);
  await eventually(() => count.handshakes === 2410);
  await turns(2);
  await accept(10);
  read(1000);
  await accept(100);
  expect(count.reads).toBe(1064);
  await eventually(() => count.reads === 2000 && count.handshakes === 2520);
});
