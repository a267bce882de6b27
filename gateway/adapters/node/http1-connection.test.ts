/** @module-tag unit-isolated */

import { once } from 'node:events';
import { createServer, request as httpRequest, type Server } from 'node:http';
import { type AddressInfo, connect, type Socket } from 'node:net';
import { afterEach, beforeEach, describe, expect, onTestFinished, test } from 'vitest';
import { ledger } from '../../../shared/load/ledger.ts';
import { ConnectionSet } from '../../../shared/node/connection.ts';
import { createFastPath } from '../../../shared/node/http1/fast-path.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { simulatedEnv } from '../../../shared/testing/simulated-env.ts';
import { type BufferedResponse, textResponse } from '../../http/message.ts';
import { Http1Exchange } from './http1-exchange.ts';

let server: Server;
let connections: ConnectionSet;
let port: number;
let env: ReturnType<typeof simulatedEnv>;
/** Requests received by the fast path and by node:http, in order. */
let fastPathRequests: Http1Exchange[];
let fallbackRequests: string[];
/** The server's side of the last connection. */
let accepted: Socket | undefined;
let respond: (exchange: Http1Exchange) => Promise<unknown>;
const clients: Client[] = [];

class Client {
  readonly socket: Socket;
  seen = '';
  isClosed = false;

  constructor() {
    this.socket = connect(port, '127.0.0.1');
    this.socket.on('data', (chunk) => {
      this.seen += chunk.toString('latin1');
    });
    this.socket.on('close', () => {
      this.isClosed = true;
    });
    this.socket.on('error', () => undefined);
    clients.push(this);
  }

  send(text: string): this {
    this.socket.write(text, 'latin1');
    return this;
  }

  async waitForText(text: string): Promise<void> {
    await eventually(() => this.seen.includes(text), `${text} in ${this.seen}`);
  }
}

beforeEach(async () => {
  env = simulatedEnv(1);
  fastPathRequests = [];
  fallbackRequests = [];
  respond = async (exchange) => exchange.send(textResponse(200, `plain ${exchange.target}`));
  server = createServer((incoming, outgoing) => {
    fallbackRequests.push(`${incoming.method} ${incoming.url}`);
    incoming.resume();
    incoming.on('end', () => outgoing.end(`odd ${incoming.url}`));
  });
  const listeners = server.listeners('connection');
  server.removeAllListeners('connection');
  connections = new ConnectionSet(env.clock, undefined, 120_000, 300_000);
  const fastPath = createFastPath({
    requestTimeoutMs: 300_000,
    maxHeaderBytes: 1024 * 1024,
    clock: env.clock,
    openExchange: (socket, parts) => {
      const exchange = new Http1Exchange(socket, parts, { clock: env.clock });
      fastPathRequests.push(exchange);
      return Object.assign(exchange, { serve: (sent) => respond(exchange).then(sent) });
    },
    handOver: (socket: Socket) => {
      for (const listener of listeners) listener.call(server, socket);
      socket.resume();
    },
  });
  server.on('connection', (socket: Socket) => {
    accepted = socket;
    connections.accept(socket);
    fastPath(socket);
  });
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  port = (server.address() as AddressInfo).port;
});

afterEach(async () => {
  for (const { socket } of clients.splice(0)) socket.destroy();
  connections.destroyAll();
  server.closeAllConnections();
  await new Promise((resolve) => server.close(resolve));
});

const get = (path: string) => `GET ${path} HTTP/1.1\r\nHost: x\r\n\r\n`;

describe('a connection', () => {
  test('serves sequential and pipelined requests in order', async () => {
    const client = new Client().send(get('/v1/a') + get('/v1/b') + get('/v1/c'));
    await client.waitForText('plain /v1/c');
    expect(client.seen.match(/plain \/v1\/\w/g)).toEqual(['plain /v1/a', 'plain /v1/b', 'plain /v1/c']);
    client.send(get('/v1/d'));
    await client.waitForText('plain /v1/d');
    expect(fallbackRequests).toEqual([]);
  });

  test('parses a request split at any byte', async () => {
    const client = new Client();
    for (const character of 'PUT /v1/kv/a HTTP/1.1\r\nHost: x\r\nContent-Length: 3\r\n\r\nabc') {
      client.send(character);
      await new Promise((resolve) => setImmediate(resolve));
    }
    await client.waitForText('plain /v1/kv/a');
    expect(fastPathRequests[0]?.openBody()).toEqual(Buffer.from('abc'));
  });

  test('is handed to node:http with its unread bytes at the first unsupported request', async () => {
    const client = new Client().send(get('/v1/a') + get('/metrics') + get('/v1/b'));
    await client.waitForText('odd /v1/b');
    expect(fastPathRequests).toHaveLength(1);
    expect(fallbackRequests).toEqual(['GET /metrics', 'GET /v1/b']);
  });

  test('hands chunked and large bodies to node:http intact', async () => {
    const chunked =
      'PUT /v1/kv/a HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n0\r\n\r\n';
    await new Client().send(chunked).waitForText('odd /v1/kv/a');
    const long = `PUT /v1/kv/b HTTP/1.1\r\nHost: x\r\nContent-Length: 100000\r\n\r\n${'x'.repeat(100_000)}`;
    await new Client().send(long).waitForText('odd /v1/kv/b');
  });

  test('never forwards a request smuggled behind ambiguous framing', async () => {
    const client = new Client().send(
      'PUT /v1/kv/a HTTP/1.1\r\nHost: x\r\nContent-Length: 4\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\nGET /v1/kv/b HTTP/1.1\r\nHost: x\r\n\r\n',
    );
    await client.waitForText('HTTP/1.1 400');
    expect(fastPathRequests).toEqual([]);
  });

  test('signals a client disconnect once, and not after the response', async () => {
    let gone = 0;
    respond = (exchange) => {
      exchange.gone.add(() => gone++);
      return new Promise(() => undefined);
    };
    const client = new Client().send(get('/v1/a?index=5'));
    await eventually(() => fastPathRequests.length === 1, 'the request');
    client.socket.destroy();
    await eventually(() => gone === 1, 'the client disconnect');
    respond = async (exchange) => {
      exchange.gone.add(() => gone++);
      return exchange.send(textResponse(200, 'done'));
    };
    const other = new Client().send(get('/v1/b'));
    await other.waitForText('done');
    other.socket.destroy();
    await eventually(() => other.isClosed, 'the second disconnect');
    expect(gone).toBe(1);
  });

  test('stops reading when too many bytes are pipelined', async () => {
    respond = () => new Promise(() => undefined);
    const client = new Client().send(get('/v1/a'));
    await eventually(() => fastPathRequests.length === 1, 'the request');
    for (let i = 0; i < 400; i++) client.send(get(`/v1/${'x'.repeat(50_000)}`));
    await eventually(() => client.socket.writableLength > 0, 'backpressure');
    expect(fastPathRequests).toHaveLength(1);
  });
});

describe('a response', () => {
  const respondWith = (given: BufferedResponse) => {
    respond = async (exchange) => exchange.send(given);
  };

  test("has Content-Length, Date and the agent's headers", async () => {
    const body = Buffer.from('body');
    respondWith({ status: 404, headers: ['X-Consul-Index', '7', 'Content-Length', '99'], body });
    const client = new Client().send(get('/v1/a'));
    await client.waitForText('body');
    expect(client.seen).toBe(
      'HTTP/1.1 404 Not Found\r\nX-Consul-Index: 7\r\nDate: Thu, 01 Jan 1970 00:00:00 GMT\r\nConnection: keep-alive\r\nKeep-Alive: timeout=120\r\nContent-Length: 4\r\n\r\nbody'.replace(
        /Date: [^\r]*/,
        `Date: ${new Date(env.clock.nowMs()).toUTCString()}`,
      ),
    );
  });

  test('has no body or computed length with status 204 or 304', async () => {
    respondWith({ status: 204, headers: [], body: Buffer.from('lost') });
    const client = new Client().send(get('/v1/a'));
    await client.waitForText('\r\n\r\n');
    expect(client.seen).not.toMatch(/lost|Content-Length/);
  });

  test('cannot inject a header or a second response', async () => {
    respondWith({
      status: 200,
      headers: ['X-Reason', 'a\r\nSet-Cookie: b', 'X-Good', 'c'],
      body: Buffer.from('ok'),
    });
    const client = new Client().send(get('/v1/a'));
    await client.waitForText('ok');
    expect(client.seen).toContain('X-Good: c');
    expect(client.seen).not.toContain('Set-Cookie');
  });

  test('is the last one if its request has Connection: close', async () => {
    respondWith({ status: 200, headers: [], body: Buffer.from('bye') });
    const client = new Client().send(
      `GET /v1/a HTTP/1.1\r\nHost: a\r\nConnection: Close\r\n\r\n${get('/v1/b')}`,
    );
    await eventually(() => client.isClosed, 'the end');
    expect(fastPathRequests).toHaveLength(1);
    expect(client.seen).toMatch(/Connection: close.*bye$/s);
  });

  test('closes the connection on Connection: close or during shutdown', async () => {
    respondWith({ status: 200, headers: ['Connection', 'close'], body: Buffer.from('bye') });
    const client = new Client().send(get('/v1/a') + get('/v1/b'));
    await eventually(() => client.isClosed, 'the end');
    expect(client.seen.match(/bye/g)).toHaveLength(1);
    expect(client.seen).toContain('Connection: close');

    let finish: () => void = () => undefined;
    respond = (exchange) =>
      new Promise<void>((resolve) => {
        finish = () => {
          void exchange.send(textResponse(200, 'late'));
          resolve();
        };
      });
    const waiting = new Client().send(get('/v1/a'));
    const idle = new Client().send('');
    await eventually(() => fastPathRequests.length === 2, 'the request');
    connections.drain();
    await eventually(() => idle.isClosed, 'the idle one');
    finish();
    await eventually(() => waiting.isClosed, 'the waiting one');
    expect(waiting.seen).toContain('late');
  });

  test('has its headers serialized once when shared, and again when they differ', async () => {
    let serializations = 0;
    const value = {
      length: 1,
      charCodeAt() {
        serializations++;
        return '1'.charCodeAt(0);
      },
    };
    const shared = { status: 200, headers: ['A', value], body: Buffer.from('shared') };
    respondWith(shared);
    const many = Array.from({ length: 5 }, () => new Client().send(get('/v1/a')));
    for (const client of many) await client.waitForText('shared');
    expect([serializations, many.every(({ seen }) => seen.includes('A: 1\r\n'))]).toEqual([1, true]);
    respondWith({ ...shared, headers: ['A', '2'] });
    const other = new Client().send(get('/v1/a'));
    await other.waitForText('A: 2');
    respondWith({ ...shared, status: 500 });
    await other.send(get('/v1/a')).waitForText('HTTP/1.1 500');
  });

  test('is chunked when streamed, and aborted when the upstream fails', async () => {
    let sink: ReadableStreamDefaultController<Uint8Array> | undefined;
    respond = async (exchange) =>
      exchange.send({
        status: 200,
        headers: [],
        body: new ReadableStream({
          start: (controller) => {
            sink = controller;
          },
        }),
      });
    const client = new Client().send(get('/v1/agent/monitor'));
    await client.waitForText('\r\n\r\n');
    sink?.enqueue(Buffer.from('line\n'));
    await client.waitForText('5\r\nline\n\r\n');
    sink?.close();
    await client.waitForText('0\r\n\r\n');
    await client.send(get('/v1/agent/monitor')).waitForText('0\r\n\r\nHTTP/1.1 200');
    sink?.error(new Error('broken'));
    await eventually(() => client.isClosed, 'the aborted connection');
  });
});

describe('timeouts', () => {
  test('idle connections close after two minutes, unused ones and incomplete requests after one', async () => {
    const mute = new Client();
    const slow = new Client().send('GET /v1/a HTTP/1.1\r\n');
    const idle = new Client().send(get('/v1/a'));
    await idle.waitForText('plain');
    env.clock.advance(59_000);
    expect(slow.isClosed).toBe(false);
    env.clock.advance(7000);
    await eventually(() => slow.isClosed, 'the slow one');
    expect(slow.seen).toContain('408');
    await eventually(() => mute.isClosed, 'the unused connection');
    expect([mute.seen, idle.isClosed]).toEqual(['', false]);
    env.clock.advance(60_000);
    await eventually(() => idle.isClosed, 'the idle one');
  });

  test('a request that arrived during an event loop stall is served', async () => {
    const { clock } = env;
    const setTimer = clock.setTimer.bind(clock);
    // As with real timers, a timer set inside another fires after the next socket poll.
    clock.setTimer = (delayMs, fire) => {
      if (delayMs > 0) return setTimer(delayMs, fire);
      const turn = setImmediate(fire);
      return { cancel: () => clearImmediate(turn) };
    };
    const before = accepted;
    const client = new Client();
    await eventually(() => accepted !== before, 'the connection');
    client.send(get('/v1/a'));
    clock.advance(65_000);
    await client.waitForText('plain /v1/a');
  });

  test.each(['buffered', 'streamed'])(
    'a slow reader keeps its %s response until it stops reading',
    async (kind) => {
      const bytes = new Uint8Array(64 * 1024 * 1024);
      const body = kind === 'buffered' ? bytes : ReadableStream.from([bytes]);
      respond = async (exchange) => exchange.send({ status: 200, headers: [], body });
      const socket = connect(port, '127.0.0.1').on('error', () => undefined);
      onTestFinished(() => void socket.destroy());
      socket.write(get('/v1/a'));
      const chunks = socket[Symbol.asyncIterator]();
      // Each round reads more than the kernel buffers.
      for (let round = 1; round <= 3; round++) {
        while (socket.bytesRead < round * 14e6) expect((await chunks.next()).done).toBe(false);
        env.clock.advance(45_000);
        expect(accepted?.destroyed).toBe(false);
      }
      await eventually(() => {
        env.clock.advance(65_000);
        return accepted?.destroyed;
      }, 'the disconnect');
    },
  );

  test('an in-flight request does not time out', async () => {
    respond = () => new Promise(() => undefined);
    const client = new Client().send(get('/v1/a'));
    await eventually(() => fastPathRequests.length === 1, 'the request');
    env.clock.advance(600_000);
    await new Promise((resolve) => setImmediate(resolve));
    expect(client.isClosed).toBe(false);
  });

  test('a client that reads nothing for a minute is disconnected', async () => {
    const body = new Uint8Array(32 * 1024 * 1024);
    respond = async (exchange) => exchange.send({ status: 200, headers: [], body });
    const client = new Client();
    client.socket.pause();
    client.send(get('/v1/a'));
    await eventually(() => fastPathRequests.length === 1, 'the request');
    env.clock.advance(55_000);
    expect(accepted?.destroyed).toBe(false);
    env.clock.advance(15_000);
    await eventually(() => accepted?.destroyed === true, 'the end of the connection');
  });
});

test('the node:http client uses the fast path', async () => {
  const outgoing = httpRequest({
    host: '127.0.0.1',
    port,
    path: '/v1/kv/a',
    headers: { Connection: 'keep-alive' },
  });
  outgoing.end();
  const [response] = await once(outgoing, 'response');
  let text = '';
  for await (const chunk of response) text += chunk;
  expect([text, fastPathRequests.length]).toEqual(['plain /v1/kv/a', 1]);
});

test('idle connections with large headers leave room for incomplete requests', async () => {
  const { limitBytes } = ledger;
  ledger.limitBytes = 256 * 1024;
  onTestFinished(() => {
    ledger.limitBytes = limitBytes;
  });
  const request = `GET /v1/a HTTP/1.1\r\nHost: x\r\nCookie: ${'x'.repeat(7000)}\r\n\r\n`;
  for (let i = 0; i < 2; i++) await new Client().send(request).waitForText('plain /v1/a');
  const upload = new Client().send(request.slice(0, -2));
  await eventually(() => accepted.bytesRead === request.length - 2);
  expect(accepted.writable).toBe(true);
  await upload.send('\r\n').waitForText('plain /v1/a');
});
