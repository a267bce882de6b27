import { spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import http, { type IncomingMessage } from 'node:http';
import http2, { type ClientHttp2Session, type ClientHttp2Stream, type OutgoingHttpHeaders } from 'node:http2';
import { connect } from 'node:net';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { realEnv } from '../../../shared/env.ts';
import { eventually, turns } from '../../../shared/testing/eventually.ts';
import type { GatewaySettings } from '../../settings.ts';
import { FakePool } from '../../testing/fake-pool.ts';
import { startTestGateway } from '../../testing/harness.ts';
import type { RunningGateway } from './start.ts';

let pool: FakePool;
let gateway: RunningGateway;
let session: ClientHttp2Session;

beforeEach(async () => {
  pool = await FakePool.start(['s1']);
  await open({});
});

afterEach(async () => {
  session.destroy();
  await gateway.stop();
  await pool.stop();
});

async function open(changes: Partial<GatewaySettings>): Promise<void> {
  gateway = await startTestGateway(pool, changes);
  session = http2.connect(gateway.url);
}

async function reopen(changes: Partial<GatewaySettings>): Promise<void> {
  session.destroy();
  await gateway.stop();
  await open(changes);
}

interface Reply {
  readonly status: number;
  readonly headers: Readonly<Record<string, unknown>>;
  readonly text: string;
}

async function replyOf(stream: ClientHttp2Stream): Promise<Reply> {
  const [headers] = (await once(stream, 'response')) as [Record<string, unknown>];
  const chunks: Buffer[] = [];
  for await (const chunk of stream) chunks.push(chunk as Buffer);
  return { status: Number(headers[':status']), headers, text: Buffer.concat(chunks).toString() };
}

const dispatch = (path: string, headers: OutgoingHttpHeaders = {}) =>
  replyOf(session.request({ ':path': path, ...headers }));

function send(path: string, body: string | Buffer, headers: OutgoingHttpHeaders = {}): Promise<Reply> {
  const stream = session.request({ ':method': 'PUT', ':path': path, ...headers });
  stream.end(body);
  return replyOf(stream);
}

/** Sends each part separately and collects the response until the connection closes or `isEnough` is true. */
async function raw(parts: readonly string[], isEnough = (_: Buffer) => false): Promise<Buffer> {
  const socket = connect({ port: Number(new URL(gateway.url).port), host: '127.0.0.1', noDelay: true });
  const chunks: Buffer[] = [];
  socket.on('data', (chunk) => chunks.push(Buffer.from(chunk)));
  for (const part of parts) {
    socket.write(part, 'latin1');
    await turns(3);
  }
  await eventually(() => socket.destroyed || isEnough(Buffer.concat(chunks)));
  socket.destroy();
  return Buffer.concat(chunks);
}

describe('one port', () => {
  test('serves HTTP/2 with prior knowledge and HTTP/1.1 with keep-alive', async () => {
    pool.cluster.put('k', 'v');
    const reply = await dispatch('/v1/kv/k');
    expect(reply.status).toBe(200);
    expect(JSON.parse(reply.text)).toEqual([{ Key: 'k', Value: btoa('v') }]);
    const agent = new http.Agent({ keepAlive: true, maxSockets: 1 });
    const ports: (number | undefined)[] = [];
    for (let i = 0; i < 3; i++) {
      const request = http.get(`${gateway.url}/v1/kv/k`, { agent });
      const [response] = (await once(request, 'response')) as [IncomingMessage];
      ports.push(response.socket.localPort);
      for await (const _ of response);
      expect(response.statusCode).toBe(200);
    }
    expect(new Set(ports).size).toBe(1);
    agent.destroy();
  });

  test('waits for enough bytes to detect the protocol', async () => {
    const http1 = await raw([
      'P',
      'UT /v1/kv/a HTTP/1.1\r\nHost: x\r\nConnection: close\r\n',
      'Content-Length: 1\r\n\r\n',
      'b',
    ]);
    expect(http1.toString()).toMatch(/^HTTP\/1.1 200 OK/);
    expect(pool.cluster.keys.get('a')?.value).toBe('b');
    const settingsFrame = '\0\0\0\u0004\0\0\0\0\0';
    const preface = ['PRI * HT', 'TP/2.0\r\n', '\r\nSM\r\n\r\n', settingsFrame];
    const response = await raw(preface, (bytes) => bytes.length > 3);
    // The gateway starts with a SETTINGS frame; the fourth byte is the frame type.
    expect(response[3]).toBe(4);
  });

  test('closes a connection with a corrupt preface and keeps serving', async () => {
    const response = await raw(['PRI * HTTP/2.0\r\n\r\nXX\r\n\r\n']);
    expect(response.toString('latin1')).not.toContain('HTTP/1.1');
    expect((await raw(['\u0016\u0003\u0001 no http at all\r\n\r\n'])).toString()).toMatch(/^HTTP\/1.1 400 /);
    expect((await dispatch('/health')).text).toBe('ok\n');
  });

  test('cleans up after a client that disconnects without sending', async () => {
    const socket = connect(Number(new URL(gateway.url).port), '127.0.0.1');
    await once(socket, 'connect');
    socket.end('PR');
    await once(socket, 'close');
    expect((await dispatch('/health')).status).toBe(200);
  });
});

describe('over HTTP/2', () => {
  test('unusual targets reach the agent byte for byte', async () => {
    const targets = [
      '/v1/kv/a/../b?x',
      '/v1/kv//a/./b',
      '/v1/kv/a%2F%2e%2e',
      '/v1/kv/a\\b',
      '/v1/kv/%zz?%zz',
    ];
    pool.override = (_node, _request, response) => {
      response.end('seen');
      return true;
    };
    for (const target of targets) expect((await dispatch(target)).text).toBe('seen');
    for (const target of targets) expect(pool.node('s1').requests).toContain(`GET ${target}`);
  });

  test('forwards headers without pseudo-headers and adds the client address', async () => {
    await dispatch('/v1/kv/none', { 'x-consul-token': 'secret', cookie: ['a=1', 'b=2'], te: 'trailers' });
    const { lastHeaders } = pool.node('s1');
    expect(Object.keys(lastHeaders).filter((name) => name.startsWith(':'))).toEqual([]);
    expect(lastHeaders).toMatchObject({
      'x-consul-token': 'secret',
      cookie: 'a=1; b=2',
      'x-forwarded-for': '127.0.0.1',
    });
    expect(lastHeaders.te).toBeUndefined();
  });

  test("strips the agent's hop-by-hop headers and preserves repeated ones", async () => {
    pool.override = (_node, _request, response) => {
      response.writeHead(200, ['Connection', 'close', 'Vary', 'a', 'Vary', 'b', 'X-Consul-Index', '7']);
      response.end('{}');
      return true;
    };
    const { headers } = await dispatch('/v1/kv/k');
    expect(headers.connection).toBeUndefined();
    expect(headers.vary).toBe('a, b');
    expect(headers['x-consul-index']).toBe('7');
    expect(headers['content-length']).toBe('2');
  });

  test('serves HEAD, unknown paths and built-in endpoints', async () => {
    const head = await replyOf(session.request({ ':method': 'HEAD', ':path': '/v1/catalog/nodes' }));
    expect([head.status, head.text]).toEqual([200, '']);
    expect((await dispatch('/v1/nothing')).status).toBe(404);
    expect((await send('/v1/agent/leave', '')).status).toBe(403);
  });

  test('handles bodies with and without a length, empty and oversized', async () => {
    await reopen({ bodyLimitBytes: 1000 });
    expect((await send('/v1/kv/a', 'abc', { 'content-length': 3 })).text).toBe('true');
    expect(pool.node('s1').lastHeaders['content-length']).toBe('3');
    expect((await send('/v1/kv/b', 'abc')).text).toBe('true');
    expect(pool.node('s1').lastHeaders['content-length']).toBe('3');
    const empty = session.request({ ':method': 'PUT', ':path': '/v1/kv/c' }, { endStream: true });
    expect((await replyOf(empty)).text).toBe('true');
    expect((await send('/v1/kv/d', 'x'.repeat(300_000))).text).toBe('true');
    const values = ['a', 'b', 'c', 'd'].map((key) => pool.cluster.keys.get(key)?.value);
    expect(values).toEqual(['abc', 'abc', '', 'x'.repeat(300_000)]);
  });

  test('a large response reaches a slow client intact', async () => {
    const text = 'y'.repeat(3_000_000);
    pool.override = (_node, _request, response) => {
      response.end(text);
      return true;
    };
    for (const path of ['/v1/kv/large', '/v1/snapshot']) {
      const stream = session.request({ ':path': path });
      await once(stream, 'response');
      await turns(100);
      let length = 0;
      for await (const chunk of stream) length += (chunk as Buffer).length;
      expect(length).toBe(text.length);
    }
    expect((await send('/v1/query', 'body that the agent does not read')).text.length).toBe(text.length);
  });

  test('streams incrementally, cancels upstream on disconnect and signals truncation', async () => {
    let closed = 0;
    let cut: (() => void) | undefined;
    pool.override = (_node, request, response) => {
      if (!request.url?.startsWith('/v1/agent/monitor')) return false;
      response.writeHead(200).write('first line\n');
      response.on('close', () => closed++);
      cut = () => response.destroy();
      return true;
    };
    const stream = session.request({ ':path': '/v1/agent/monitor' });
    expect(String((await once(stream, 'data'))[0])).toBe('first line\n');
    stream.close(http2.constants.NGHTTP2_CANCEL);
    await eventually(() => closed === 1, 'the stream upstream ends');
    const second = session.request({ ':path': '/v1/agent/monitor' });
    await once(second, 'data');
    const failed = once(second, 'error');
    cut?.();
    expect(String((await failed)[0])).toContain('NGHTTP2_INTERNAL_ERROR');
  });

  test('a blocking query is cancelled upstream when its client cancels or disconnects', async () => {
    pool.cluster.put('k', 'old');
    let closed = 0;
    pool.override = (_node, _request, response) => {
      response.on('close', () => closed++);
      return false;
    };
    const target = `/v1/kv/k?index=${pool.cluster.index}`;
    const cancelled = session.request({ ':path': target });
    await eventually(() => pool.node('s1').requests.length === 1, 'the upstream blocking query');
    cancelled.close(http2.constants.NGHTTP2_CANCEL);
    await eventually(() => closed === 1, 'the upstream query to end');
    session.request({ ':path': target }).on('error', () => undefined);
    await eventually(() => pool.node('s1').requests.length === 2, 'the second upstream query');
    session.destroy();
    await eventually(() => closed === 2, 'the second upstream query to end');
  });
});

describe('limits over HTTP/2', () => {
  test('a session allows more concurrent streams than Go does', async () => {
    pool.cluster.put('k', 'old');
    const [settings] = (await once(session, 'remoteSettings')) as [http2.Settings];
    expect(settings.maxConcurrentStreams).toBe(16_384);
    const target = `/v1/kv/k?index=${pool.cluster.index}&wait=30s`;
    const waiting = Array.from({ length: 260 }, () => dispatch(target));
    await eventually(async () =>
      (await (await fetch(`${gateway.url}/metrics`)).text()).includes('in_flight 260\n'),
    );
    pool.cluster.put('k', 'new');
    expect(new Set((await Promise.all(waiting)).map(({ status }) => status))).toEqual(new Set([200]));
  });

  test('oversized headers are rejected without closing the session', async () => {
    await reopen({ maxHeaderBytes: 4096 });
    const [settings] = (await once(session, 'remoteSettings')) as [http2.Settings];
    expect(settings.maxHeaderListSize).toBe(4096);
    const stream = session.request({ ':path': '/v1/kv/a', 'x-long': 'x'.repeat(8000) });
    expect(String((await once(stream, 'error'))[0])).toContain('ENHANCE_YOUR_CALM');
    expect((await dispatch('/health')).status).toBe(200);
    expect(pool.node('s1').requests).toEqual([]);
  });
});

test('shutdown sends GOAWAY and lets requests finish', async () => {
  await reopen({ drainMs: 3000 });
  pool.cluster.put('k', 'old');
  const waiting = dispatch(`/v1/kv/k?index=${pool.cluster.index}&wait=30s`);
  await eventually(() => pool.node('s1').requests.length > 0, 'the upstream blocking query');
  const goaway = once(session, 'goaway');
  const stopped = gateway.stop();
  await goaway;
  pool.cluster.put('k', 'new');
  expect((await waiting).status).toBe(200);
  await stopped;
});

test('shutdown responds to every stream of a flood that it has accepted', async () => {
  // The pool's clock advances by one small step per turn, and these turns are long.
  Object.assign(pool, { env: realEnv });
  // Streams are dropped at the deadline, which a busy machine must not reach.
  await reopen({ drainMs: 600_000 });
  const goaway = once(session, 'goaway');
  const unanswered = [];
  // Probes do not count as requests in progress.
  const probe = async () => {
    while (!session.closed && !session.destroyed) {
      const stream = session.request({ ':path': '/health' }).on('error', () => undefined);
      const { id } = stream;
      await new Promise((resolve) => stream.resume().on('close', resolve));
      if (stream.rstCode !== 0 || !stream.readableDidRead) unanswered.push(id);
    }
  };
  await dispatch('/health');
  await Promise.all([...Array.from({ length: 1000 }, probe), gateway.stop()]);
  const [, lastAcceptedId] = await goaway;
  expect(unanswered.filter((id) => id <= lastAcceptedId)).toEqual([]);
});

test.runIf(process.platform === 'linux')('queues a burst of connections while the event loop is busy', () => {
  const count = Math.min(800, Number(readFileSync('/proc/sys/net/core/somaxconn', 'utf8')));
  const burst = `let open = 0;
    for (let i = 0; i < ${count}; i++)
      net.connect(${new URL(gateway.url).port}, '127.0.0.1', () => ++open === ${count} && process.exit());
    process.on('exit', () => fs.writeSync(1, String(open)));
    process.on('SIGTERM', () => process.exit());`;
  // The gateway runs in this process, so it accepts nothing during the call.
  expect(Number(spawnSync(process.execPath, ['-e', burst], { timeout: 120_000 }).stdout)).toBe(count);
});
