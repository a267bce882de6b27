import { once } from 'node:events';
import { createConnection } from 'node:net';
import { connect as connectSecurely } from 'node:tls';
import { afterEach, describe, expect, test } from 'vitest';
import { badRequest } from '../../../shared/errors.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { CacheValidity } from '../../cache/cache-validity.ts';
import { Metrics } from '../../lib/metrics.ts';
import type { ReadOptions } from '../../rpc/backend.ts';
import { canSharePorts } from '../../threads.ts';
import { testCa } from '../../tls/testing/certificates.ts';
import { send, startTestServer, type TestServer } from '../testing/test-server.ts';
import { COUNTS_BYTES, forgetCounts, sharedCounts } from './shared-counts.ts';

const started: TestServer[] = [];

async function start(
  ...[config, overrides, listener]: Parameters<typeof startTestServer>
): Promise<TestServer> {
  const server = await startTestServer(config, overrides, { threads: 2, ...listener });
  started.push(server);
  return server;
}

afterEach(async () => {
  await Promise.all(started.splice(0).map((each) => each.server.close()));
});

describe.runIf(canSharePorts)('HTTP worker threads', () => {
  test('respond like the main thread', async () => {
    const server = await start();
    server.backend.stub('Status.Leader', () => '127.0.0.1:8300');
    server.backend.stub('KVS.Apply', ({ value }: { value: Uint8Array }) => value.length === 100_000);
    server.backend.stub('KVS.List', () => {
      throw badRequest('no');
    });
    expect(await send(server, 'GET', '/v1/status/leader')).toMatchObject({
      status: 200,
      text: '"127.0.0.1:8300"',
      headers: { 'content-type': 'application/json', 'content-length': '16', connection: 'close' },
    });
    const value = 'x'.repeat(100_000);
    expect((await send(server, 'PUT', '/v1/kv/a', { body: value })).text).toBe('true');
    expect((await send(server, 'PUT', '/v1/kv/a', { body: [value.slice(1), 'x'] })).text).toBe('true');
    expect(await send(server, 'GET', '/v1/kv/a?recurse')).toMatchObject({ status: 400, text: 'no' });
    expect(await send(server, 'HEAD', '/v1/status/leader')).toMatchObject({ status: 405, text: '' });
  });

  test('serve a cached response until it is invalidated, and report it in metrics', async () => {
    const cacheValidity = new CacheValidity();
    const metrics = new Metrics();
    const server = await start({}, { metrics }, { threads: 1, cacheValidity });
    const { backend } = server;
    let value = 0;
    backend.stub('Catalog.ListNodes', () => [++value]);
    const asked = async (token = '') => {
      const headers = { 'x-consul-token': token };
      const { headers: got, status, text } = await send(server, 'GET', '/v1/catalog/nodes', { headers });
      expect([status, got['x-consul-index'], got['x-proconsul-validity']]).toEqual([200, '7', undefined]);
      return JSON.parse(text)[0];
    };
    const mark = cacheValidity.allocate() ?? 0;
    backend.stamp = cacheValidity.stamp(mark);
    expect([await asked(), await asked()]).toEqual([1, 2]);
    cacheValidity.renewLease(() => 1e6);
    expect([await asked(), await asked(), await asked('other')]).toEqual([2, 2, 3]);
    cacheValidity.invalidate(mark);
    expect([await asked(), await asked()]).toEqual([4, 5]);
    backend.stamp = cacheValidity.stamp(cacheValidity.allocate() ?? 0);
    expect([await asked(), await asked()]).toEqual([6, 6]);
    backend.stub('KVS.List', () => 'x'.repeat(300_000));
    const long = await send(server, 'GET', '/v1/kv/?recurse');
    expect([long.text.length, long.headers['x-proconsul-validity']]).toEqual([300_002, undefined]);
    const withBody = await send(server, 'GET', '/v1/catalog/nodes', { body: 'x' });
    expect([withBody.text, withBody.headers['x-proconsul-validity']]).toEqual(['[7]', undefined]);
    cacheValidity.invalidateAll();
    expect([await asked(), await asked()]).toEqual([8, 8]);
    backend.stub('Health.ServiceNodes', () => []);
    for (let i = 0; i < 3; i++) await send(server, 'GET', '/v1/health/service/a%20b?tag=v1');
    cacheValidity.revokeLease();
    expect(await asked()).toBe(9);
    await eventually(async () => {
      const { Counters } = metrics.report();
      return Counters.some(({ Name, Count }) => Name.endsWith('api.catalog_nodes') && Count === 13);
    }, 'all to be counted');
    // The stub backend counts nothing, so these are the worker's hits.
    const hits = () => metrics.report().Counters.filter(({ Labels }) => Labels.service === 'a b');
    await eventually(() => hits().length > 0);
    expect(hits().map(({ Name }) => Name.split('.').at(-1))).toEqual([
      'not-found',
      'query',
      'query-tag',
      'query-tags',
    ]);
  });

  test.each([0, 1])('%i threads execute pipelined requests in order', async (threads) => {
    const server = await start({}, {}, { threads });
    const asked: string[] = [];
    const written = Promise.withResolvers<boolean>();
    server.backend.stub('KVS.Apply', () => {
      asked.push('write');
      return written.promise;
    });
    server.backend.stub('KVS.Get', () => {
      asked.push('read');
      return undefined;
    });
    const { hostname, port } = new URL(server.url);
    const socket = createConnection({ host: hostname, port: Number(port) });
    const write = 'PUT /v1/kv/a HTTP/1.1\r\nHost: a\r\nContent-Length: 1\r\n\r\nx';
    socket.write(`${write}GET /v1/kv/a HTTP/1.1\r\nHost: a\r\n\r\n`);
    await eventually(() => asked.length > 0, 'the write');
    expect(asked).toEqual(['write']);
    written.resolve(true);
    await eventually(() => asked.length > 1, 'the read');
    socket.destroy();
  });

  test('stream long responses', async () => {
    const server = await start({ responseHeaders: { 'X-Test': 'ü' } });
    const entry = {
      Key: 'a',
      Value: 'eA=='.repeat(1000),
      Flags: 0,
      LockIndex: 0,
      CreateIndex: 1,
      ModifyIndex: 1,
    };
    server.backend.stub('KVS.List', () => Array.from({ length: 2000 }, () => entry));
    const { bytes, headers } = await send(server, 'GET', '/v1/kv/?recurse');
    expect(bytes.length).toBeGreaterThan(8_000_000);
    expect(headers['x-test']).toBe('ü');
    expect(headers['content-length']).toBe(String(bytes.length));
    expect(JSON.parse(bytes.toString())).toHaveLength(2000);
  });

  test('forward the client address and cancellation', async () => {
    const server = await start({ allowWriteHttpFrom: ['10.0.0.0/8'] });
    expect((await send(server, 'PUT', '/v1/kv/a')).text).toBe('Access is restricted');
    let signal: AbortSignal | undefined;
    server.backend.stub('KVS.Get', (_args, options: ReadOptions) => {
      ({ signal } = options);
      return new Promise(() => undefined);
    });
    const client = new AbortController();
    const waiting = send(server, 'GET', '/v1/kv/a?index=5', { signal: client.signal });
    await eventually(async () => signal !== undefined, 'the RPC call');
    client.abort();
    await expect(waiting).rejects.toThrow();
    await eventually(async () => signal?.aborted === true, 'its end');
  });

  test('respond to clients that send the whole body before reading', async () => {
    const server = await start();
    const { hostname, port } = new URL(server.url);
    const socket = createConnection({ host: hostname, port: Number(port) }).pause();
    const res = Promise.withResolvers<string>();
    socket.on('error', res.reject);
    const sent = (bytes: string | Uint8Array) => new Promise((resolve) => socket.write(bytes, resolve));
    await sent('PUT /v1/kv/a HTTP/1.1\r\nHost: a\r\nContent-Length: 14000000\r\n\r\n');
    for (let i = 0; i < 14; i++) await sent(new Uint8Array(1_000_000));
    socket.on('data', (bytes) => res.resolve(bytes.toString('latin1', 0, 12))).resume();
    expect(await res.promise).toBe('HTTP/1.1 413');
    socket.destroy();
  });

  test('share one large body among many slow readers', { tags: 'long' }, async () => {
    const asset = { body: new Uint8Array(30_000_000), contentType: 'text/plain' };
    let asked = 0;
    const uiAssets = () => {
      asked++;
      return asset;
    };
    const server = await start({ uiEnabled: true, uiAssets });
    const { hostname, port } = new URL(server.url);
    const sockets = Array.from({ length: 12 }, () => {
      const socket = createConnection({ host: hostname, port: Number(port) }).pause();
      socket.write('GET /ui/a.txt HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n');
      return socket;
    });
    await eventually(async () => asked >= sockets.length, 'all requests to arrive');
    const ends = sockets.map(async (socket) => {
      let length = 0;
      for await (const bytes of socket) length += (bytes as Buffer).length;
      return length > asset.body.length;
    });
    expect(await Promise.all(ends)).toEqual(sockets.map(() => true));
  });

  test('fail only the affected request on an invalid header', async () => {
    const server = await start({ responseHeaders: { 'not a name': 'x' } });
    server.backend.stub('Status.Leader', () => '127.0.0.1:8300');
    let signal: AbortSignal | undefined;
    server.backend.stub('KVS.Get', (_args, options: ReadOptions) => {
      ({ signal } = options);
      return new Promise(() => undefined);
    });
    const client = new AbortController();
    send(server, 'GET', '/v1/kv/a?index=5', { signal: client.signal }).catch(() => undefined);
    await eventually(async () => signal !== undefined, 'the RPC call');
    for (let i = 0; i < 4; i++) await expect(send(server, 'GET', '/v1/status/leader')).rejects.toThrow();
    expect(signal?.aborted).toBe(false);
    client.abort();
  });

  test('use reloaded certificates immediately', async () => {
    const authority = testCa();
    const [before, after] = [await authority.issue('before'), await authority.issue('after')];
    let tls = { ...before };
    const server = await start({}, {}, { tls: () => tls });
    const shown = async () => {
      const { hostname, port } = new URL(server.url);
      const socket = connectSecurely({ host: hostname, port: Number(port), rejectUnauthorized: false });
      await once(socket, 'secureConnect');
      const { subject } = socket.getPeerCertificate();
      socket.end();
      await once(socket, 'close');
      return subject.CN;
    };
    expect(await shown()).toBe('before');
    tls = { ...after };
    server.server.setMaxConnectionsPerClient(200);
    await eventually(async () => (await shown()) === 'after', 'the other certificate');
  });

  test('share the per-address connection limit', async () => {
    const metrics = new Metrics();
    const server = await start({ maxConnectionsPerClient: 3 }, { metrics });
    const { hostname, port } = new URL(server.url);
    const open = () => createConnection({ host: hostname, port: Number(port) }).on('error', () => undefined);
    const sockets = Array.from({ length: 8 }, open);
    const responses = [];
    for (const socket of sockets) socket.once('data', (bytes) => responses.push(String(bytes).slice(0, 12)));
    await eventually(() => responses.length === 5, 'all above the limit to get a response');
    expect(new Set(responses)).toEqual(new Set(['HTTP/1.1 429']));
    const counter = () => metrics.report().Counters.find(({ Name }) => Name.endsWith('limit.refused'));
    await eventually(() => counter()?.Count === 5, 'the main thread to count them');
    for (const socket of sockets) socket.destroy();
  });

  test('detect an address that is already in use', async () => {
    const server = await start();
    const { port } = new URL(server.url);
    await expect(startTestServer({}, {}, { threads: 1, port: Number(port) })).rejects.toThrow(
      `listen tcp 127.0.0.1:${port}: bind: address already in use`,
    );
  });
});

test("releases a worker's connection counts when it exits", () => {
  const [all, first, second] = [1, 2, 3].map(() => new SharedArrayBuffer(COUNTS_BYTES));
  if (all === undefined || first === undefined || second === undefined) throw new Error('no memory');
  const [count, other] = [sharedCounts(all, first), sharedCounts(all, second)];
  expect([count('a', 1), other('a', 1), count('a', 1), count('b', 1)]).toEqual([1, 2, 3, 1]);
  forgetCounts(all, first);
  expect([other('a', 1), other('b', 1)]).toEqual([2, 1]);
});
