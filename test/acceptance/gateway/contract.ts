/** The tests that the installed gateway passes on every runtime, in front of Proconsul and of Consul. */

import { once } from 'node:events';
import { createServer, type IncomingMessage, request } from 'node:http';
import { type AddressInfo, connect } from 'node:net';
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { LocalProcess } from '../../../launch/process.ts';
import type { AgentPorts } from '../../../launch/programs.ts';
import { AbortPolling, eventually } from '../../../shared/testing/eventually.ts';
import { freePorts } from '../../../shared/testing/ports.ts';
import type { Runtime } from '../gateway-runtimes.ts';

/** The origin in the agent's `Access-Control-Allow-Origin`. */
export const ORIGIN = 'https://app.example';

/** One default-deny server. */
export interface Registry {
  readonly agent: { readonly url: string; readonly ports: AgentPorts };
  readonly datacenter: string;
  /** The management token. */
  readonly token: string;
  /** A project with the package installed. */
  readonly project: string;
  readonly nodes: string;
  readonly settings: Readonly<Record<string, string>>;
}

/** @returns the gateway's port, once the tests run */
export function contractTests(
  { name, prefix, dotSegments = [], start }: Runtime,
  product: 'consul' | 'proconsul',
  registry: () => Registry,
): () => number {
  let server: LocalProcess;
  let port = 0;
  const auth = () => ({ 'X-Consul-Token': registry().token });
  const url = (path: string) => `http://127.0.0.1:${port}${prefix}${path}`;
  const call = (path: string, init: RequestInit = {}) =>
    fetch(url(path), { headers: auth(), redirect: 'manual', ...init });
  const put = (path: string, body: BodyInit = '') => call(path, { method: 'PUT', body });
  const text = async (path: string) => (await call(path)).text();
  const inFlight = async () =>
    Number(/^proconsul_gateway_in_flight (\d+)/m.exec(await text('/metrics'))?.[1]);
  const untilIdle = () => eventually(async () => (await inFlight()) === 0, 'no request in progress');

  const expectBlockingQuery = async () => {
    await put('/v1/kv/watched', 'old');
    const index = (await call('/v1/kv/watched')).headers.get('x-consul-index');
    const pending = text(`/v1/kv/watched?raw&index=${index}`);
    expect(await text(`/v1/kv/watched?raw&index=${index}&wait=50ms`)).toBe('old');
    await put('/v1/kv/watched', 'new');
    expect(await pending).toBe('new');
  };
  const expectWatch = async () => {
    const response = await call('/v1/watch?kv=events/');
    expect(response.headers.get('access-control-allow-origin')).toBe(ORIGIN);
    await put('/v1/kv/events/a', crypto.randomUUID());
    let events = '';
    for await (const chunk of response.body ?? []) {
      events += Buffer.from(chunk);
      if (events.includes('event: put')) break;
      await put('/v1/kv/events/a', crypto.randomUUID());
    }
    expect(events).toMatch(/event: snapshot.*event: put/s);
  };

  beforeAll(async () => {
    [port = 0] = await freePorts(1);
    const { project, nodes, settings } = registry();
    server = await start({ project, port, agentUrl: nodes, settings });
    await eventually(async () => {
      if (!server.isRunning()) throw new AbortPolling(server.output());
      return (await call('/ready')).ok;
    }, 'the gateway to be ready');
  });
  afterAll(() => server?.stop('SIGKILL'));

  test('streams a change of the last of 100 topics', async () => {
    const topics = Array.from({ length: 100 }, (_, i) => `kv=${port}/topic${i}/`);
    const response = await call(`/v1/watch?${topics.join('&')}`);
    let events = '';
    let written: Promise<unknown> | undefined;
    for await (const chunk of response.body ?? []) {
      events += Buffer.from(chunk);
      if (events.includes('event: put')) break;
      // Snapshots are produced on demand, so an earlier write could be part of one.
      if (events.includes('/topic99/')) written ??= put(`/v1/kv/${port}/topic99/a`, 'v');
      await written;
    }
    expect(events).toContain(`event: put\ndata: {"topic":"kv:${port}/topic99/"`);
  });

  test('serves its built-in endpoints', async () => {
    expect(await text('/health')).toBe('ok\n');
    expect(JSON.parse(await text('/openapi.json')).paths).toHaveProperty(['/v1/watch']);
    await expect.poll(() => text('/metrics')).toContain('proconsul_gateway_pool_nodes{state="leader"} 1');
  });

  test("passes /v1 through the host app's middleware", async () => {
    const response = await call('/v1/catalog/datacenters');
    expect(await response.json()).toEqual([registry().datacenter]);
    expect(response.headers.get('x-host-app')).toBe(prefix === '' ? null : 'seen');
  });

  test.each(['plain', 'a%2Fb', 'a%20b+c', '100%25', '%252e', 'a%3Fb%23c', '%E4%B8%AD', 'a%5Cb', '..a'])(
    'stores the key %s',
    async (key) => {
      expect(await (await put(`/v1/kv/${port}/${key}`, 'v')).json()).toBe(true);
      expect(JSON.parse(await text(`/v1/kv/${port}/${key}`))[0].Key).toBe(
        `${port}/${decodeURIComponent(key)}`,
      );
    },
  );

  const dotted = dotSegments.map((segment) => `/v1/kv/a/${segment}/b`);
  test.each(['/v1/kv//a', '/v1/kv/%zz', '/v1/kv/a%0Ab', '/v1/agent/service/a%0Ab', '/v1/unknown', ...dotted])(
    'responds to %s as the agent does',
    async (path) => {
      const direct = await rawGet(registry().agent.ports.http, path, auth());
      const proxied = await rawGet(port, prefix + path, auth());
      expect(proxied.statusCode).toBe(direct.statusCode);
      expect(proxied.headers.location).toBe(direct.headers.location && prefix + direct.headers.location);
    },
  );

  test('returns a compressible binary value intact', async () => {
    const value = Buffer.alloc(300_000, Uint8Array.of(0, 255, 128));
    await put('/v1/kv/binary', value);
    expect(value.equals(await (await call('/v1/kv/binary?raw')).bytes())).toBe(true);
  });

  test.each(['/v1/kv/big', '/v1/txn', '/v1/agent/service/register'])(
    'keeps serving after refusing 3 MB at %s',
    async (path) => {
      const response = await put(path, Buffer.alloc(3_000_000, ' '));
      expect([response.status, await response.text()]).toEqual([413, expect.stringContaining('large')]);
      expect((await call('/v1/kv/big')).status).toBe(404);
    },
  );

  test('registers, resolves and deregisters a service', async () => {
    const service = { Name: 'web', Address: '10.1.2.3', Port: 80, Check: { TTL: '10m' } };
    expect((await put('/v1/agent/service/register', JSON.stringify(service))).status).toBe(200);
    expect((await put('/v1/agent/check/pass/service:web')).status).toBe(200);
    expect(JSON.parse(await text('/v1/agent/services'))).toHaveProperty('web');
    expect(await text('/v1/prometheus/sd?service=web')).toContain('10.1.2.3:80');
    for (const query of ['', '?service=web'])
      await expect
        .poll(() => text(`/v1/prometheus/health${query}`))
        .toMatch(/^consul_up 1$.*^proconsul_service_instances{service_name="web",status="passing"} 1$/ms);
    expect((await fetch(url('/v1/prometheus/health'))).status).toBe(403);
    const lookup = '/resolve?name=web.service.consul';
    await expect.poll(() => text(lookup)).toContain('10.1.2.3');
    expect((await call(lookup)).headers.get('cache-control')).toMatch(/^private/);
    expect(await (await fetch(url(lookup))).text()).not.toContain('10.1.2.3');
    expect((await put('/v1/agent/service/deregister/web')).status).toBe(200);
    expect(JSON.parse(await text('/v1/catalog/service/web'))).toEqual([]);
  });

  test.each(['/v1/kv/binary', '/metrics'])('does not lend its token to %s', async (path) => {
    expect((await fetch(url(path))).status).toBe(403);
  });

  test.each(['/v1/watch?kv=a', '/v1/agent/services'])('refuses an unknown token at %s', async (path) => {
    expect((await call(path, { headers: { 'X-Consul-Token': crypto.randomUUID() } })).status).toBe(403);
  });

  test('completes a blocking query', expectBlockingQuery);

  test("streams changes with the agents' CORS headers", expectWatch);

  test("streams the agent's log", async () => {
    // Consul 1.8 declares this stream as compressed without compressing it.
    const headers = { ...auth(), ...(product === 'consul' && { 'Accept-Encoding': 'identity' }) };
    const reader = (await call('/v1/agent/monitor?loglevel=debug', { headers })).body?.getReader();
    const first = reader?.read();
    await fetch(`${registry().agent.url}/v1/agent/reload`, { method: 'PUT', headers: auth() });
    expect(Buffer.from((await first)?.value ?? []).toString()).toMatch(/\[[A-Z]+\]/);
    await reader?.cancel();
  });

  if (product === 'proconsul')
    test('holds a request, and rechecks the instance when its caller disconnects', async () => {
      const listener = createServer().listen(0, '127.0.0.1');
      await once(listener, 'listening');
      const accepted = once(listener, 'connection');
      const { port: Port } = listener.address() as AddressInfo;
      const service = { Name: 'held', Address: '127.0.0.1', Port, Check: { TTL: '1h', Status: 'passing' } };
      await put('/v1/agent/service/register', JSON.stringify(service));
      const reader = (await call('/v1/agent/service/hold/held')).body?.getReader();
      expect((await reader?.read())?.done).toBe(false);
      await accepted;
      await once(listener.close(), 'close');
      await reader?.cancel();
      // Workers may end a request without telling it.
      if (name.startsWith('workerd')) await put('/v1/agent/service/recheck/held');
      await eventually(async () => (await text('/v1/health/checks/held')).includes('stopped listening'));
      await put('/v1/agent/service/deregister/held');
    });

  test('streams a snapshot out and in', async () => {
    const archive = await (await call('/v1/snapshot')).bytes();
    expect((await put('/v1/snapshot', archive)).status).toBe(200);
  });

  test('serves the UI with relative URLs', async () => {
    expect((await call('/')).headers.get('location')).toBe(`${prefix}/ui/`);
    expect((await fetch(url(''), { headers: { Accept: 'text/html' } })).url).toBe(url('/ui/'));
    expect(await text('/ui/dc2/kv/a')).toContain('<base href="../../"');
    expect((await call('/ui/app.js')).headers.get('content-type')).toContain('javascript');
  });

  const resets = name.startsWith('workerd') ? 1000 : 40;
  test(`works after ${resets} connections are reset during lookups, blocking queries and watches`, async () => {
    const paths = [
      '/v1/catalog/nodes',
      '/resolve?name=a.service.consul',
      '/v1/kv/idle?index=9999999999',
      '/v1/watch?kv=idle',
    ];
    for (let round = 0; round < resets / 20; round++) {
      const sockets = Array.from({ length: 20 }, (_, i) => {
        const socket = connect(port, '127.0.0.1').resume();
        socket.write(
          `GET ${prefix}${paths[i % 4]} HTTP/1.1\r\nHost: localhost\r\nX-Consul-Token: ${registry().token}\r\n\r\n`,
        );
        return socket;
      });
      // Alternately while the requests are starting, and after the watches have begun to stream.
      const streaming = sockets.filter((_, i) => i % 4 === 3 && round % 2 === 1);
      await Promise.all([
        ...sockets.map((socket) => once(socket, 'connect')),
        ...streaming.map((socket) => once(socket, 'data')),
      ]);
      await text('/health');
      for (const socket of sockets) socket.resetAndDestroy();
    }
    expect((await call('/ready')).status).toBe(200);
    await expectBlockingQuery();
    await untilIdle();
    await expectWatch();
    expect(server.output()).not.toContain('request failed');
  });

  return () => port;
}

/** Unlike `fetch`, sends the path unchanged. */
async function rawGet(port: number, path: string, headers: Record<string, string>): Promise<IncomingMessage> {
  const [response] = await once(request({ host: '127.0.0.1', port, path, headers }).end(), 'response');
  return response.resume();
}
