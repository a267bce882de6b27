import { createServer as createHttpServer } from 'node:http';
import { createServer as createHttp2Server, createSecureServer } from 'node:http2';
import { createServer as createHttpsServer } from 'node:https';
import { BlockList, createServer, type Server, type Socket } from 'node:net';
import { describe, expect, it, onTestFinished } from 'vitest';
import { pause } from '../../../shared/env.ts';
import { dialError } from '../../../shared/formats/go-errors.ts';
import type { CheckDefinition } from '../../../shared/model/definitions.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { SimulatedClock } from '../../../shared/testing/simulated-env.ts';
import { testCa } from '../../tls/testing/certificates.ts';
import { listenOnLoopback } from '../testing/loopback.ts';
import { HeldConnection } from './held-connection.ts';
import { createConnection } from './kinds.ts';

const TIMEOUT_MS = 60_000;
const pair = await testCa().issue('localhost');
const respond = (_: unknown, response: { end(body: string): unknown }) => void response.end('ok');
const http = (address: string) => ({ HTTP: `http://${address}/health` });
const https = (address: string) => ({ HTTP: `https://${address}/health`, TLSSkipVerify: true });

async function hold(server: Server, define: (address: string) => CheckDefinition, denied?: BlockList) {
  const sockets: Socket[] = [];
  server.on('connection', (socket) => sockets.push(socket.on('error', () => {})));
  const address = `127.0.0.1:${await listenOnLoopback(server)}`;
  const clock = new SimulatedClock();
  const events: string[] = [];
  const definition = { ...define(address), Interval: 5e9, Timeout: TIMEOUT_MS * 1e6 };
  const connect = createConnection(definition, { clock, outputMaxSize: 4096, tls: () => ({}), denied });
  const held = new HeldConnection(definition, connect, clock, {
    opened: () => events.push('opened'),
    lost: () => events.push('lost'),
    abandoned: () => events.push('abandoned'),
    missed: () => events.push('missed'),
  });
  const stop = () => held.stop();
  onTestFinished(() => {
    stop();
    for (const socket of sockets) socket.destroy();
    server.close();
  });
  const nextInMs = () => (clock.nextDueMs() ?? Number.NaN) - clock.monotonicMs();
  /** Waits until the next timer is due in `ms`, and fires it. */
  const pass = async (ms: number) => {
    await eventually(() => nextInMs() === ms, `a timer in ${ms} ms`);
    clock.advance(ms);
  };
  /** Waits until the concurrency test has passed and its connection is closed. */
  const tested = () => eventually(() => sockets[1]?.destroyed && clock.nextDueMs() === undefined);
  return { tested, sockets, clock, events, stop, pass };
}

/** A server that sends `response` to each request, and then closes the connection or not. */
const raw = (response: string, action: 'write' | 'end') =>
  createServer((socket) => socket.on('data', () => socket[action](response)));

describe('a held connection', () => {
  it.each<[string, () => Server, (address: string) => CheckDefinition]>([
    ['HTTP/1.1', () => createHttpServer(respond), http],
    [
      'HTTP/1.1 for a check that asks to close',
      () => createHttpServer(respond),
      (address) => ({ ...http(address), Header: { Connection: ['close'] } }),
    ],
    [
      'a chunked failure',
      () => raw('HTTP/1.1 503 No\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nno\r\n0\r\n\r\n', 'write'),
      http,
    ],
    ['HTTPS', () => createHttpsServer(pair, respond), https],
    ['HTTP/2', () => createSecureServer(pair, respond), https],
    ['gRPC', () => createHttp2Server(respond), (GRPC) => ({ GRPC })],
    [
      'gRPC with TLS',
      () => createSecureServer(pair, respond),
      (GRPC) => ({ GRPC, GRPCUseTLS: true, TLSSkipVerify: true }),
    ],
  ])('over %s is tested once, is replaced without a hint, and stops silently', async (_, server, define) => {
    const { sockets, clock, events, stop, pass, tested } = await hold(server(), define);
    await pass(100);
    await tested();
    sockets[0]?.destroy();
    await pass(100);
    await eventually(() => events.length === 2);

    sockets[2]?.resetAndDestroy();
    await pass(800);
    await pass(100);
    await eventually(() => events.length === 3);

    stop();
    await eventually(() => sockets[3]?.destroyed && clock.nextDueMs() === undefined);
    expect([sockets.length, events]).toEqual([4, ['opened', 'opened', 'opened']]);
  });

  it.each([
    ['is slow', () => 3000, false],
    ['pauses once', (request) => (request === 2 ? 5000 : 1), false],
    ['refuses a second connection', (_, open) => (open > 1 ? undefined : 1), true],
  ])('to a server that %s', async (_, responseMs, isAbandoned) => {
    const clock = new SimulatedClock();
    let [requests, open, abandoned] = [0, 0, false];
    const connect = async (signal, responded) => {
      const delayMs = responseMs(++requests, open + 1);
      if (delayMs === undefined) throw new Error('reset');
      open++;
      await pause(clock, delayMs, signal);
      responded();
      await pause(clock, 1e9, signal);
      open--;
    };
    new HeldConnection({}, connect, clock, { opened() {}, abandoned: () => (abandoned = true) });
    await clock.advanceAsync(600_000);
    expect({ requests, open, abandoned }).toEqual({
      requests: 4,
      open: isAbandoned ? 0 : 1,
      abandoned: isAbandoned,
    });
  });

  it('is not abandoned after crashes during its concurrency tests', async () => {
    const clock = new SimulatedClock();
    let [requests, abandoned] = [0, false];
    const connect = async (signal, responded) => {
      if (++requests % 3 !== 1) throw new Error('refused');
      responded();
      await pause(clock, 1e9, signal);
    };
    const events = { opened() {}, lost() {}, missed() {}, abandoned: () => (abandoned = true) };
    new HeldConnection({}, connect, clock, events);
    await clock.advanceAsync(10_000);
    expect([abandoned, requests > 9]).toEqual([false, true]);
  });

  it.each([
    ['says that it closes', 'HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 0\r\n\r\n', 'write'],
    ['speaks HTTP/1.0', 'HTTP/1.0 200 OK\r\nContent-Length: 0\r\n\r\n', 'write'],
    ['closes without notice', 'HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n', 'end'],
    ['does not speak HTTP', 'hello\r\n', 'write'],
  ] as const)('backs off to the interval, without events, from a server that %s', async (_, text, action) => {
    const { sockets, events, pass } = await hold(raw(text, action), http);
    for (const ms of [1_000, 2_000, 4_000, 5_000, 5_000]) await pass(ms);
    await eventually(() => sockets.length === 6 && sockets.every((socket) => socket.destroyed));
    expect(events).toEqual([]);
  });

  // Tomcat closes idle connections after a minute, and any connection after status 503.
  it('reports each failure to reopen, because a crash during the pause closes no connection', async () => {
    let response = 'HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n';
    const server = createServer((socket) => socket.on('data', () => socket.write(response)));
    const { sockets, events, pass, tested } = await hold(server, http);
    await pass(100);
    await tested();
    response = 'HTTP/1.1 503 No\r\nConnection: close\r\nContent-Length: 0\r\n\r\n';
    sockets[0]?.destroy();
    await eventually(() => sockets[2]?.destroyed);
    server.close();
    await pass(1_000);
    await pass(2_000);
    await pass(4_000);
    expect(events.slice(0, 4)).toEqual(['opened', 'lost', 'missed', 'missed']);
  });

  it('is dropped at the timeout if the response is incomplete', async () => {
    const { sockets, events, pass } = await hold(raw('HTTP/1.1 200 OK\r\n\r\nendless', 'write'), http);
    await eventually(() => (sockets[0]?.bytesWritten ?? 0) > 0);
    await pass(TIMEOUT_MS);
    await eventually(() => sockets[0]?.destroyed);
    expect(events).toEqual([]);
  });

  it.each([http, (GRPC: string) => ({ GRPC })])('does not reach a denied network', async (define) => {
    const denied = new BlockList();
    denied.addAddress('127.0.0.1');
    const { sockets, pass } = await hold(createHttpServer(respond), define, denied);
    await pass(1_000);
    await pass(2_000);
    expect(sockets).toEqual([]);
  });

  it('does not exist for other kinds of check', () => {
    expect(createConnection({ TCP: 'web:80' }, {})).toBeUndefined();
  });
});

it('reports a name as refused only if all of its addresses refused', () => {
  const text = (...codes: string[]) =>
    dialError(
      'tcp',
      'web',
      80,
      new AggregateError(codes.map((code, i) => ({ code, address: `127.0.0.${i + 1}` }))),
    );
  expect(text('ECONNREFUSED', 'ECONNREFUSED')).toBe('dial tcp 127.0.0.2:80: connect: connection refused');
  expect(text('ETIMEDOUT', 'ECONNREFUSED')).toBe('dial tcp 127.0.0.1:80: connect: connection timed out');
});
