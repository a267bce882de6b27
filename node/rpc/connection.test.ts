/** @module-tag unit-isolated */

import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { Duplex } from 'node:stream';
import { afterEach, describe, expect, test } from 'vitest';
import { realEnv } from '../../shared/env.ts';
import { ConsulError, refused } from '../../shared/errors.ts';
import { ledger, MEMORY_EXHAUSTED } from '../../shared/load/ledger.ts';
import { createLogger, type LogRecord, silentLogger } from '../../shared/log.ts';
import { eventually } from '../../shared/testing/eventually.ts';
import { SeededRandom, simulatedEnv } from '../../shared/testing/simulated-env.ts';
import { Connection } from '../../shared/wire/connection.ts';
import { FrameWriter, KIND } from '../../shared/wire/frames.ts';
import { bodyFrom, chunksOf } from './chunked-body.ts';
import { ConnectionPool } from './connection-pool.ts';
import { listenForRpc, PeerRefused, type RpcListener, type RpcListenerOptions } from './listener.ts';
import type { RpcReply, RpcRequest } from './messages.ts';
import { tcpNetwork } from './network.ts';
import { serveRpc } from './serve.ts';
import type { SnapshotService } from './snapshots.ts';
import { wholeText } from './testing/read-body.ts';

type Responder = (request: RpcRequest, signal: AbortSignal | undefined) => Promise<RpcReply>;

const cleanups: (() => unknown)[] = [];
afterEach(async () => {
  for (const cleanup of cleanups.splice(0).reverse()) await cleanup();
});

const noSnapshots: SnapshotService = {
  save: () => Promise.reject(refused('no snapshots')),
  restore: () => Promise.reject(refused('no snapshots')),
};

async function listen(answer: Responder, more: Partial<RpcListenerOptions> = {}): Promise<RpcListener> {
  const service = serveRpc({ serve: answer }, noSnapshots, realEnv.clock)();
  const listener = await listenForRpc({
    bindAddress: '127.0.0.1',
    port: 0,
    env: realEnv,
    log: silentLogger,
    admit: () => service,
    ...more,
  });
  cleanups.push(() => listener.stop());
  return listener;
}

function newPool(): ConnectionPool {
  const pool = new ConnectionPool(realEnv);
  cleanups.push(() => pool.close());
  return pool;
}

function request(kind: RpcRequest['kind'], args: object, minIndex = 0): RpcRequest {
  return {
    kind,
    name: 'Test.Echo',
    args,
    datacenter: '',
    token: '',
    consistency: 'default',
    maxStaleMs: undefined,
    minIndex,
    waitMs: 0,
    pretty: false,
    isForwarded: false,
    traceparent: undefined,
  };
}

async function until(isTrue: () => boolean): Promise<void> {
  while (!isTrue()) await new Promise(setImmediate);
}

const echo: Responder = async ({ args }) => ({ kind: 'write', result: args });
const addressOf = (listener: RpcListener) => `127.0.0.1:${listener.port}`;
const never = () => new Promise<never>(() => {});

async function failure(promise: Promise<unknown>): Promise<ConsulError> {
  const error = await promise.then(
    () => undefined,
    (thrown: unknown) => thrown,
  );
  expect(error).toBeInstanceOf(ConsulError);
  return error as ConsulError;
}

describe('a server without memory for more requests', () => {
  async function limited(respond: Responder) {
    ledger.limitBytes = 3_000_000;
    cleanups.push(() => Object.assign(ledger, { limitBytes: Number.POSITIVE_INFINITY }));
    const [listener, pool] = [await listen(respond), newPool()];
    return (call: RpcRequest) => pool.call(addressOf(listener), call);
  }

  test('refuses blocking queries first, and still accepts writes and the watches of agents', async () => {
    let waiting = 0;
    const send = await limited((call) => (call.minIndex > 0 && ++waiting ? never() : echo(call)));
    let refusal: ConsulError | undefined;
    for (let sent = 1; refusal === undefined; sent++) {
      send(request('json', {}, 9)).catch((error) => (refusal ??= error));
      await until(() => waiting === sent || refusal !== undefined);
    }
    expect([refusal.status, refusal.message]).toEqual([503, expect.stringContaining(MEMORY_EXHAUSTED)]);
    expect(await send(request('write', { n: 1 }))).toMatchObject({ result: { n: 1 } });
    const before = waiting;
    const watch = send({ ...request('read', {}, 1), name: 'Status.Leader' });
    await Promise.race([watch, until(() => waiting > before)]);
  });

  test.each([300_000, 500_000])('reports a refused write of %d bytes as not applied', async (size) => {
    const calls = [];
    const send = await limited((call) => calls.push(call) && echo(call));
    const error = await failure(send(request('write', { value: Buffer.alloc(size) })));
    expect([error.applied, calls.length]).toEqual(['no', 0]);
  });
});

describe('calls', () => {
  test('are multiplexed and may complete in any order', async () => {
    const waiting: (() => void)[] = [];
    const listener = await listen(async ({ args }) => {
      await new Promise<void>((resolve) => waiting.push(resolve));
      if (waiting.length === 0) throw new Error('unreachable');
      return { kind: 'write', result: args };
    });
    const pool = newPool();
    const calls = Array.from({ length: 50 }, (_, n) =>
      pool.call(addressOf(listener), request('write', { n })),
    );
    while (waiting.length < 50) await new Promise(setImmediate);
    for (const go of [...waiting].reverse()) go();
    const replies = await Promise.all(calls);
    expect(replies.map((reply) => (reply.kind === 'write' ? reply.result : undefined))).toEqual(
      Array.from({ length: 50 }, (_, n) => ({ n })),
    );
  });

  test('send a 512 KiB value and receive a 20 MiB body', async () => {
    const body = Buffer.alloc(20 * 1024 * 1024, 0x61);
    const listener = await listen(async ({ kind, args }) => {
      const meta = { index: 1, knownLeader: true, lastContactMs: 0 };
      return kind === 'json'
        ? { kind, reply: { meta, body, isEmpty: false } }
        : { kind: 'write', result: args };
    });
    const pool = newPool();
    const value = Buffer.alloc(512 * 1024, 0xff);
    const [sent, json] = await Promise.all([
      pool.call(addressOf(listener), request('write', { value })),
      pool.call(addressOf(listener), request('json', {})),
    ]);
    expect(sent.kind === 'write' && (sent.result as { value: Buffer }).value.equals(value)).toBe(true);
    expect(json.kind === 'json' && Buffer.compare(await wholeText(json.reply.body), body)).toBe(0);
  });

  test('a long body is streamed, and the caller can cancel it', async () => {
    let made = 0;
    let isLeft = false;
    async function* pieces(): AsyncGenerator<Uint8Array> {
      try {
        for (; made < 1000; made++) yield Buffer.alloc(1 << 20, made);
      } finally {
        isLeft = true;
      }
    }
    const listener = await listen(async () => {
      const meta = { index: 1, knownLeader: true, lastContactMs: 0 };
      return { kind: 'json', reply: { meta, body: await bodyFrom(pieces(), true), isEmpty: false } };
    });
    const json = await newPool().call(addressOf(listener), request('json', {}));
    if (json.kind !== 'json') throw new Error('no text');
    let bytes = 0;
    for await (const piece of chunksOf(json.reply.body)) {
      expect(piece.every((byte) => byte === bytes >> 20)).toBe(true);
      bytes += piece.length;
      if (bytes === 5 << 20) break;
    }
    await until(() => isLeft);
    expect(made).toBeLessThan(100);
  });

  test('a caller that leaves cancels a read that does not block', async () => {
    const served = Promise.withResolvers();
    const listener = await listen((_request, _signal, requester) => {
      served.resolve(requester);
      return never();
    });
    const caller = new AbortController();
    const call = newPool().call(addressOf(listener), request('json', {}), caller.signal);
    const requester = await served.promise;
    caller.abort('gone');
    await expect(call).rejects.toBe('gone');
    await eventually(() => requester.signal.aborted);
  });

  test('a request above the limit is refused without being sent', async () => {
    const listener = await listen(echo);
    const error = await failure(
      newPool().call(addressOf(listener), request('write', { value: Buffer.alloc(5 * 1024 * 1024) })),
    );
    expect([error.code, error.applied]).toEqual(['too-large', 'no']);
  });

  test('errors carry code and status, and the prefix once', async () => {
    const listener = await listen(async ({ args }) => {
      throw refused((args as { text: string }).text);
    });
    const pool = newPool();
    const call = (text: string) => failure(pool.call(addressOf(listener), request('write', { text })));
    expect((await call('Must provide node')).message).toBe('rpc error making call: Must provide node');
    expect((await call('rpc error making call: x')).message).toBe('rpc error making call: x');
    expect((await call('No cluster leader')).message).toBe('rpc error making call: No cluster leader');
    expect((await call('a')).status).toBe(500);
  });

  test('an abort cancels the blocking query at the other end', async () => {
    let reason: unknown;
    let isReceived = false;
    const listener = await listen((_request, signal) => {
      isReceived = true;
      signal?.addEventListener('abort', () => {
        reason = signal.reason;
      });
      return never();
    });
    const pool = newPool();
    const controller = new AbortController();
    const call = pool.call(addressOf(listener), request('read', {}, 5), controller.signal);
    while (!isReceived) await new Promise(setImmediate);
    controller.abort(new Error('gone'));
    await expect(call).rejects.toThrow('gone');
    while (reason === undefined) await new Promise(setImmediate);
    expect(reason).toBeInstanceOf(ConsulError);
  });

  test('closing a connection cancels its blocking queries', async () => {
    let isReceived = false;
    let isAborted = false;
    const listener = await listen((_request, signal) => {
      isReceived = true;
      signal?.addEventListener('abort', () => {
        isAborted = true;
      });
      return never();
    });
    const pool = new ConnectionPool(realEnv);
    const call = failure(pool.call(addressOf(listener), request('read', {}, 5)));
    await until(() => isReceived);
    pool.close();
    await call;
    await until(() => isAborted);
  });
});

describe('lost connections', () => {
  test('a sent request has an unknown outcome, and an unsent one was not applied', async () => {
    let sockets = 0;
    const listener = await listen(() => {
      sockets++;
      return never();
    });
    const pool = newPool();
    const lost = failure(pool.call(addressOf(listener), request('write', {})));
    while (sockets === 0) await new Promise(setImmediate);
    await listener.stop();
    const error = await lost;
    expect([error.code, error.applied]).toEqual(['outcome-unknown', 'unknown']);
    expect(error.message).toBe('rpc error making call: EOF');

    const unreached = await failure(pool.call(addressOf(listener), request('write', {})));
    expect([unreached.code, unreached.applied]).toEqual(['outcome-unknown', 'no']);
    expect(unreached.message).toMatch(
      /^rpc error getting client: failed to get conn: dial tcp .*connection refused$/,
    );
  });

  test('a peer that comes back is reached again', async () => {
    const first = await listen(echo);
    const port = first.port;
    const pool = newPool();
    await pool.call(addressOf(first), request('write', {}));
    await first.stop();
    await failure(pool.call(`127.0.0.1:${port}`, request('write', {})));
    await listen(echo, { port });
    for (;;) {
      const reply = await pool.call(`127.0.0.1:${port}`, request('write', { n: 1 })).catch(() => undefined);
      if (reply === undefined) continue;
      expect(reply).toEqual({ kind: 'write', result: { n: 1 } });
      return;
    }
  });

  test('a probe closes the connection to an unresponsive peer', async () => {
    const env = simulatedEnv(1);
    const sockets: Socket[] = [];
    let asked = 0;
    const silent = createServer((socket) => {
      sockets.push(socket);
      const connection = new Connection({
        clock: env.clock,
        hello: { service: 'rpc' },
        helloLimitMs: 1000,
        closed: () => undefined,
        admit: () => ({
          request() {
            asked++;
            // From now on it does not even read.
            socket.pause();
          },
        }),
      });
      connection.start(socket);
    });
    await new Promise<void>((resolve) => silent.listen(0, '127.0.0.1', resolve));
    cleanups.push(() => {
      for (const socket of sockets) socket.destroy();
      silent.close();
    });
    const address = `127.0.0.1:${(silent.address() as AddressInfo).port}`;
    const pool = new ConnectionPool(env);
    cleanups.push(() => pool.close());
    const ask = () => failure(pool.call(address, request('write', {})));
    const probed = ask();
    await until(() => asked === 1);
    pool.probe(address);
    env.clock.advance(1001);
    expect(await probed).toMatchObject({ message: 'rpc error making call: i/o timeout', applied: 'unknown' });
    const ignored = ask();
    await until(() => asked === 2);
    for (let i = 0; i < 4; i++) env.clock.advance(3001);
    expect((await ignored).message).toBe('rpc error making call: i/o timeout');
  });

  test.each([
    ['a busy server gets extra time for the handshake', false, 13_000],
    ['an unreachable server gets no extra time', true, 3000],
  ])('in a large cluster, %s', async (_, connecting, timeoutMs) => {
    const env = simulatedEnv(1);
    const socket = Object.assign(new Duplex({ read() {}, write() {} }), { connecting });
    const pool = new ConnectionPool(env, { ...tcpNetwork, connect: () => socket }, undefined, () => 10_000);
    const failed = failure(pool.call('127.0.0.1:1', request('write', {})));
    env.clock.advance(timeoutMs - 1);
    expect(socket.destroyed).toBe(false);
    env.clock.advance(1);
    expect(await failed).toMatchObject({ message: expect.stringContaining('i/o timeout'), applied: 'no' });
  });

  test('an unreachable peer is not redialed during backoff', async () => {
    const env = simulatedEnv(1);
    let dials = 0;
    const connect = (host: string, port: number) => {
      dials++;
      return tcpNetwork.connect(host, port);
    };
    const pool = new ConnectionPool(env, { ...tcpNetwork, connect });
    cleanups.push(() => pool.close());
    const ask = () => failure(pool.call('127.0.0.1:1', request('write', {})));
    const texts = [await ask(), await ask()].map(({ message }) => message);
    expect([dials, new Set(texts).size]).toEqual([1, 1]);
    env.clock.advance(100);
    await ask();
    expect(dials).toBe(2);
  });
});

describe('the listener', () => {
  function rawConnection(
    listener: RpcListener,
  ): Promise<{ socket: Socket; closed: Promise<void>; received: Buffer[] }> {
    return new Promise((resolve) => {
      const received: Buffer[] = [];
      const socket = connect({ host: '127.0.0.1', port: listener.port });
      const closed = new Promise<void>((done) => socket.on('close', () => done()));
      socket.on('error', () => {});
      socket.on('data', (chunk: Buffer) => received.push(chunk));
      socket.on('connect', () => resolve({ socket, closed, received }));
    });
  }

  const written = (write: (frames: FrameWriter) => void): Buffer => {
    const frames = new FrameWriter();
    write(frames);
    return Buffer.concat(frames.take());
  };
  const HELLO = written((frames) => frames.frame(KIND.hello, Buffer.from('{"service":"rpc"}')));

  test('silently closes connections with another protocol', async () => {
    const { socket, closed, received } = await rawConnection(await listen(echo));
    socket.write('GET / HTTP/1.1\r\n\r\n');
    await closed;
    expect(received).toEqual([]);
  });

  test('returns an error for a malformed request and keeps serving', async () => {
    const listener = await listen(echo);
    const pool = newPool();
    const malformed = pool.request(addressOf(listener), '', Buffer.from([0xc1]));
    expect(await failure(malformed)).toMatchObject({
      status: 400,
      message: 'rpc error making call: malformed RPC message',
    });
    const unknown = pool.request(addressOf(listener), 'kind=destroy', Buffer.alloc(0));
    expect((await failure(unknown)).message).toBe('malformed RPC message');
    await pool.call(addressOf(listener), request('write', {}));
  });

  test('survives random bytes', async () => {
    const listener = await listen(echo);
    const random = new SeededRandom(11);
    for (let run = 0; run < 50; run++) {
      const { socket } = await rawConnection(listener);
      socket.end(Buffer.concat([run % 2 === 0 ? HELLO : Buffer.alloc(0), Buffer.from(random.bytes(300))]));
    }
    const reply = await newPool().call(addressOf(listener), request('write', { ok: true }));
    expect(reply).toEqual({ kind: 'write', result: { ok: true } });
  });

  test('closes a connection that sends no handshake', async () => {
    const env = simulatedEnv(1);
    const listener = await listen(echo, { env, handshakeTimeoutMs: 20 });
    const { socket } = await rawConnection(listener);
    // Connections are accepted in order, so the first one's timer is running once the second is served.
    expect(await isServed(listener)).toBe(true);
    expect(socket.closed).toBe(false);
    env.clock.advance(20);
    await eventually(() => socket.closed);
  });

  test('enforces the per-client connection limit', async () => {
    const records: LogRecord[] = [];
    const sink = { wants: (level) => level === 'WARN', write: (record) => void records.push(record) };
    let refusals = 0;
    const listener = await listen(echo, {
      maxConnectionsPerClient: 2,
      log: createLogger('rpc', [sink], () => 0),
      onLimit: () => refusals++,
    });
    for (const expected of [true, true, false, false]) expect(await isServed(listener)).toBe(expected);
    expect(refusals).toBe(2);
    expect(records).toMatchObject([{ fields: { setting: 'limits.rpc_max_conns_per_client' } }]);
  });

  async function isServed(listener: RpcListener): Promise<boolean> {
    const { received, socket } = await rawConnection(listener);
    socket.write(HELLO);
    await eventually(() => socket.closed || received.length > 0);
    return received.length > 0;
  }
});

test('reports an invalid address', async () => {
  const error = await failure(newPool().call('nonsense', request('write', {})));
  expect(error.message).toBe(
    'rpc error getting client: failed to get conn: dial tcp: address nonsense: missing port in address',
  );
});

test('logs repeated rejections of a peer once', async () => {
  const records: LogRecord[] = [];
  const sink = { wants: () => true, write: (record: LogRecord) => void records.push(record) };
  let refusedCount = 0;
  const listener = await listen(echo, {
    log: createLogger('agent.server.rpc', [sink], () => 0),
    admit() {
      refusedCount++;
      throw new PeerRefused('no server of this datacenter');
    },
  });
  for (let i = 0; i < 3; i++) await failure(newPool().call(addressOf(listener), request('read', {})));
  expect(refusedCount).toBe(3);
  expect(records.filter(({ level }) => level === 'WARN')).toHaveLength(1);
});

test('a burst of requests or cancellations is handled in order, over several event loop turns', async () => {
  const count = 3000;
  const served: unknown[] = [];
  let cancelled = 0;
  const listener = await listen(({ args }, signal) => {
    served.push(args);
    signal?.addEventListener('abort', () => cancelled++);
    return never();
  });
  const largestBatch = async (progress: () => number) => {
    let largest = 0;
    for (let before = 0; before < count; before = progress()) {
      await new Promise(setImmediate);
      largest = Math.max(largest, progress() - before);
    }
    return largest;
  };
  const pool = newPool();
  const sent = Array.from({ length: count }, (_, n) => ({ n }));
  void Promise.allSettled(sent.map((args) => pool.call(addressOf(listener), request('read', args, 1))));
  expect(await largestBatch(() => served.length)).toBeLessThanOrEqual(512);
  expect(served).toEqual(sent);
  pool.close();
  expect(await largestBatch(() => cancelled)).toBeLessThanOrEqual(512);
});

test('after a dial timeout, agents spread their next dials and wait longer for the handshake', async () => {
  const env = simulatedEnv(1);
  const sockets: Duplex[] = [];
  const silent = () => {
    const socket = new Duplex({ read() {}, write: (_bytes, _encoding, done) => done() });
    sockets.push(socket);
    return socket;
  };
  for (let i = 0; i < 100; i++) {
    const pool = new ConnectionPool(env, { ...tcpNetwork, connect: silent }, undefined, () => 10_000);
    const call = (address: string) => pool.call(address, request('read', {}));
    void Promise.allSettled([call('127.0.0.1:1').catch(() => call('127.0.0.1:2'))]);
  }
  const open = () => sockets.filter(({ destroyed }) => !destroyed).length;
  expect(open()).toBe(100);
  await env.clock.advanceAsync(14_000);
  expect(open()).toBeLessThan(25);
  await env.clock.advanceAsync(11_000);
  expect(open()).toBe(100);
  await env.clock.advanceAsync(11_000);
  expect(open()).toBe(0);
});

test('an overloaded server tells the clients of one agent apart', async () => {
  const { clock } = simulatedEnv(1);
  const order = [];
  const serve = async ({ clientAddress }) => {
    clock.advance(10);
    order.push(clientAddress);
    return { kind: 'write', result: true };
  };
  const { port } = await listen(serve, { admit: () => serveRpc({ serve }, noSnapshots, clock)('10.0.0.1') });
  const pool = newPool();
  const clients = [...Array(300).fill('10.0.0.2'), '10.0.0.3'];
  await Promise.all(
    clients.map((clientAddress) =>
      pool.call(`127.0.0.1:${port}`, { ...request('write', {}), clientAddress }),
    ),
  );
  expect(order.indexOf('10.0.0.3')).toBeLessThan(100);
});
