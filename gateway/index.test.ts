import { Hono } from 'hono';
import { bearerAuth } from 'hono/bearer-auth';
import { compress } from 'hono/compress';
import { etag } from 'hono/etag';
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import manifest from '../package.json' with { type: 'json' };
import { eventually, turns } from '../shared/testing/eventually.ts';
import { createGateway as createNodeGateway } from './adapters/node/index.ts';
import { mountOf } from './http/web-exchange.ts';
import { createGateway, type GatewayOptions } from './index.ts';
import { FakePool } from './testing/fake-pool.ts';

let pool: FakePool;
beforeAll(async () => {
  pool = await FakePool.start(['s1'], ['c1']);
});
afterAll(() => pool.stop());

function open(settings: GatewayOptions['settings'] = {}) {
  const gateway = createGateway({ nodes: [pool.node('s1').url], logLevel: 'err', settings });
  onTestFinished(gateway.close);
  return gateway;
}

test('middleware added to the app guards /v1, also when mounted', async () => {
  const { app } = open();
  app.use('/v1/*', bearerAuth({ token: 'secret' }));
  const headers = { Authorization: 'Bearer secret' };
  for (const path of ['/v1/status/leader', '/%76%31/status/leader', '/v1%2Fstatus/leader']) {
    expect((await app.request(path)).status).not.toBe(200);
    expect((await new Hono().route('/r', app).request(`/r${path}`)).status).not.toBe(200);
  }
  expect((await app.request('/v1/status/leader')).status).toBe(401);
  expect((await app.request('/v1/status/leader', { headers })).status).toBe(200);
  expect((await app.request('/health')).status).toBe(200);
});

test("middleware added to the app shares the host's path, parameters, variables and body", async () => {
  const { app } = open();
  const seen = [];
  app.use('/v1/kv/:key', async (c, next) => {
    seen.push(c.req.path, c.req.param(), c.var, await c.req.text());
    c.set('inner', 'b');
    await next();
    seen.push(c.res.status);
  });
  const host = new Hono()
    .use(async (c, next) => {
      c.set('outer', await c.req.text());
      await next();
      seen.push(c.get('inner'));
    })
    .route('/:team/r', app)
    .all('*', (c) => c.text('fallback'));
  const response = await host.request('/blue/r/v1/kv/shared', { method: 'PUT', body: 'a' });
  expect([await response.text(), pool.cluster.keys.get('shared')?.value]).toEqual(['true', 'a']);
  expect(seen).toEqual([
    '/blue/r/v1/kv/shared',
    { team: 'blue', key: 'shared' },
    { outer: 'a' },
    'a',
    200,
    'b',
  ]);
});

test('middleware guards the app even if it is added late, or the app has its own error handler', async () => {
  const { app } = open();
  const host = new Hono({ strict: false });
  expect((await app.request('/v1/status/leader')).status).toBe(200);
  app.onError((_, c) => c.text('refused', 418)).use('/v1/status/leader', bearerAuth({ token: 'secret' }));
  host.route('/r', app);
  const request = new Request('http://localhost/r/v1/status/leader/');
  const responses = [app.request('/v1/status/leader'), host.fetch(request), host.fetch(request)];
  expect((await Promise.all(responses)).map(({ status }) => status)).toEqual([418, 418, 418]);
});

test.each([
  ['a string', {}, () => 'value', ['5', undefined]],
  ['a stream', {}, () => new Blob(['value']).stream(), ['5', undefined]],
  ['chunked', { 'Transfer-Encoding': 'chunked' }, () => 'value', [undefined, 'chunked']],
])('on Node, frames a body that is %s as a network client would', async (_, headers, body, framing) => {
  const { app, close } = createNodeGateway({ nodes: [pool.node('s1').url], logLevel: 'err' });
  onTestFinished(close);
  await app.request('/v1/kv/framed', { method: 'PUT', headers, body: body(), duplex: 'half' });
  const { lastHeaders } = pool.node('s1');
  expect([lastHeaders['content-length'], lastHeaders['transfer-encoding']]).toEqual(framing);
});

test('on Node, closing during the first poll logs no warning or error', async () => {
  const printers = ['log', 'warn', 'error'].map((name) =>
    vi.spyOn(console, name).mockImplementation(() => undefined),
  );
  onTestFinished(() => vi.restoreAllMocks());
  const { close } = createNodeGateway({ nodes: [pool.node('s1').url], logLevel: 'warn' });
  await close();
  // The aborted poll fails after `close` has returned.
  await turns(50);
  expect(printers.flatMap(({ mock }) => mock.calls)).toEqual([]);
});

test('the error for a second copy of Hono names the supported versions', () => {
  const oldest = /\d+\.\d+\.\d+/.exec(manifest.dependencies.hono)[0];
  expect(() => mountOf({ req: {} })).toThrow(`Hono ${oldest} or later`);
});

test.each([
  ['/v1/watch?kv=a', 'event: snapshot'],
  ['/v1/agent/monitor', 'first line'],
  ['/v1/agent/metrics/stream', 'first line'],
])('%s streams behind etag() and compress()', async (path, start) => {
  pool.override = (_, { url }, response) => {
    if (url !== path) return false;
    response.writeHead(200, { 'Content-Type': 'text/plain' }).write('first line');
    return true;
  };
  onTestFinished(() => {
    pool.override = () => false;
  });
  const host = new Hono().use(etag(), compress()).route('/r', open().app);
  const { headers, body } = await host.request(`/r${path}`, { headers: { 'Accept-Encoding': 'deflate' } });
  expect(headers.get('content-encoding')).toBe(null);
  let text = '';
  for await (const chunk of body) {
    text += Buffer.from(chunk);
    if (text.includes(start)) break;
  }
  expect(text).toContain(start);
});

test.each([
  ['/', ''],
  ['/a/v1/', '/a/v1'],
  ['/:team/registry', '/a%20b/registry'],
  ['/目录', '/目录'],
])('mounted at %s, it forwards only the rest of the path', async (mount, prefix) => {
  await new Hono().route(mount, open().app).request(`${prefix}/v1/kv/a%2Fb?x=/y`);
  expect(pool.node('s1').requests.pop()).toBe('GET /v1/kv/a%2Fb?x=/y');
});

test("forwards a body that the application's middleware has read", async () => {
  const app = new Hono().use((c, next) => c.req.text().then(next)).route('/r', open().app);
  await app.request('/r/v1/kv/read', { method: 'PUT', body: 'value' });
  expect(pool.cluster.keys.get('read')?.value).toBe('value');
});

test('ignores CF-Connecting-IP outside Workers', async () => {
  const bindings = { incoming: { socket: { remoteAddress: '::ffff:192.0.2.1' } } };
  await open().app.request('/v1/kv/a', { headers: { 'CF-Connecting-IP': '192.0.2.2' } }, bindings);
  expect(pool.node('s1').lastHeaders['x-forwarded-for']).toBe('192.0.2.1');
});

test("DNS over HTTPS takes a prepared query's client address from a trusted proxy", async () => {
  const bindings = { incoming: { socket: { remoteAddress: '192.0.2.1' } } };
  const { app } = open({ GATEWAY_TRUSTED_PROXIES: '192.0.2.1', GATEWAY_DATACENTER: 'dc1' });
  const headers = { 'X-Forwarded-For': '192.0.2.2' };
  await app.request('/resolve?name=near.query.consul', { headers }, bindings);
  const asked = pool.nodes.find(({ requests }) => requests.at(-1)?.includes('/query/near/execute'));
  expect(asked?.lastHeaders['x-forwarded-for']).toBe('192.0.2.2');
});

test('close() completes blocking queries', async () => {
  const { app, close } = open({ GATEWAY_DRAIN: '2m' });
  pool.cluster.put('held', 'v');
  const pending = app.request(`/v1/kv/held?index=${pool.cluster.index}`);
  await eventually(() => pool.node('s1').requests.some((line) => line.includes('held')), 'the query');
  await close();
  expect([(await pending).status, (await app.request('/ready')).status]).toEqual([200, 503]);
});

test('without discovery, only the configured agents are used', async () => {
  const { app } = open({ GATEWAY_DISCOVERY: false });
  await app.request('/v1/agent/reload', { method: 'PUT' });
  expect(pool.nodes.map(({ requests }) => requests.includes('PUT /v1/agent/reload'))).toEqual([true, false]);
});

test.each([
  [{ nodes: [] }, /at least one agent/],
  [{ nodes: ['ftp://a'] }, /base URLs/],
  [{ tokn: 'a' }, /Unknown option "tokn"/],
  [{ settings: { GATEWAY_TOKN: 'a' } }, /Unknown setting/],
  [{ settings: { GATEWAY_TLS_CERT: 'a' } }, /only to the standalone gateway/],
  [{ settings: { GATEWAY_NODES_CA: 'a' } }, /only on Node.js/],
])('rejects %j', (options, message) => {
  expect(() => createGateway({ nodes: [pool.node('s1').url], ...options })).toThrow(message);
});

describe('cross-origin requests', () => {
  const ALLOWED = 'https://app.example';
  const LOOPBACK = { incoming: { socket: { localAddress: '127.0.0.1' } } };
  const from = (origin: string, host = 'localhost') => ({ Origin: origin, Host: host });

  test.each(['/v1/catalog/nodes', '/resolve?name=a.node.consul'])(
    '%s admits only local and allowed origins',
    async (path) => {
      const { app } = open({ GATEWAY_CORS_ORIGINS: ALLOWED });
      const outcome = async (headers: HeadersInit) => {
        const response = await app.request(path, { headers }, LOOPBACK);
        return [response.status, response.headers.get('access-control-allow-origin')];
      };
      expect(await outcome({ Host: 'registry.example' })).toEqual([200, null]);
      expect(await outcome(from('http://localhost'))).toEqual([200, null]);
      expect(await outcome(from(ALLOWED))).toEqual([200, ALLOWED]);
      expect(await outcome(from('http://localhost:3000'))).toEqual([403, null]);
      expect(await outcome(from('http://rebound.example', 'rebound.example'))).toEqual([403, null]);
    },
  );

  test('without a Host header, the host of the URL counts', async () => {
    const { app } = open();
    const status = async (origin: string) =>
      (await app.request(`${origin}/v1/catalog/nodes`, { headers: { Origin: origin } }, LOOPBACK)).status;
    expect([await status('http://localhost'), await status('http://rebound.example')]).toEqual([200, 403]);
  });

  test('a preflight allows the token header', async () => {
    const headers = {
      ...from(ALLOWED),
      'Access-Control-Request-Method': 'PUT',
      'Access-Control-Request-Headers': 'x-consul-token',
    };
    const response = await open({ GATEWAY_CORS_ORIGINS: ALLOWED }).app.request('/v1/kv/a', {
      method: 'OPTIONS',
      headers,
    });
    expect([response.status, response.headers.get('access-control-allow-headers')]).toEqual([
      204,
      'x-consul-token',
    ]);
  });

  test('without a policy, DNS over HTTPS is closed to other origins', async () => {
    const response = await open().app.request('/resolve?name=a.node.consul', { headers: from(ALLOWED) });
    expect([response.status, response.headers.get('access-control-allow-origin')]).toEqual([403, null]);
  });
});
