/** `client.fetch` over real sockets, with the global `fetch` as the oracle. */

import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { text } from 'node:stream/consumers';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import * as undici from 'undici';
import { afterAll, expect, onTestFinished, test, vi } from 'vitest';
import { eventually, turns } from '../testing/eventually.ts';
import { simulatedEnv } from '../testing/simulated-env.ts';
import { adaptFetch, createClient } from './client.ts';
import { elapse, fakeServer } from './testing/fake-server.ts';

/** Responds with a description of the request, or with the redirect that the query asks for. */
async function listen() {
  const server = createServer(async (request, response) => {
    const { method, url, headers } = request;
    const query = new URL(url, 'http://x').searchParams;
    const body = await text(request).catch(() => '');
    if (query.has('to')) response.writeHead(Number(query.get('status')), { Location: query.get('to') });
    if (query.has('loop')) response.writeHead(307, { Location: url });
    if (query.has('stall')) return void response.write('a');
    if (query.has('text')) return void response.end(query.get('text'));
    const description = JSON.stringify({ method, url, headers, body });
    if (!query.has('hang')) response.end(description.replace(/formdata-undici-\d+/g, 'boundary'));
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  afterAll(() => server.close().closeAllConnections());
  return { port: server.address().port, origin: `http://127.0.0.1:${server.address().port}` };
}
const [instance, other] = [await listen(), await listen()];

function setUp(options = {}) {
  const env = simulatedEnv(1);
  const Service = { ID: 'a', Port: instance.port, Ports: [{ Name: 'admin', Port: other.port }] };
  const listing = { index: '1', body: [{ Node: { Address: '127.0.0.1' }, Service, Checks: [] }] };
  const registry = fakeServer(listing);
  const fetch = (url, init) => (url.includes('index=') ? new Promise(() => {}) : registry.fetch(url, init));
  return { env, registry, client: createClient({ env, fetch, token: 'secret', ...options }) };
}

const POST = { method: 'POST', headers: { Authorization: 'mine', 'X-A': '1' }, body: 'é' };
function form() {
  const body = new FormData();
  body.append('file', new Blob(['contents']), 'a.txt');
  return body;
}
const CALLS = {
  'a string': (url) => [`${url}/a%2Fb//c?d=1#e`],
  'a URL and init': (url) => [new URL(url), POST],
  'a Request': (url) => [new Request(url, POST)],
  'a Request without a body': (url) => [new Request(url, { method: 'DELETE' })],
  'a Request with overrides': (url) => [
    new Request(url, POST),
    { method: 'PUT', headers: {}, body: undefined },
  ],
  'a Request with another body': (url) => [new Request(url, POST), { body: 'other' }],
  'a Request with 3 MB': (url) => [new Request(url, { ...POST, body: 'x'.repeat(3e6) })],
  'a form': (url) => [url, { method: 'POST', body: form() }],
  'a Request with a form': (url) => [new Request(url, { method: 'POST', body: form() })],
  'a stream': (url) => [url, { ...POST, body: new Blob(['a', 'b']).stream(), duplex: 'half' }],
  'undefined options': (url) => [
    `${url}/?status=303&to=/b`,
    { ...POST, redirect: undefined, signal: undefined },
  ],
  'an unfollowed redirect': (url) => [`${url}/?status=303&to=/b`, { ...POST, redirect: 'manual' }],
  'a redirect to its own name': (url) => [`${url}/?status=307&to=${url}/b`, POST],
  'a second redirect to its own name': (url) => [
    `${url}/?status=302&to=${encodeURIComponent(`/?status=302&to=${url}/b`)}`,
    { headers: POST.headers },
  ],
  'a redirect to another service': (url) => [
    `${url}/?status=302&to=${url === instance.origin ? other.origin : 'http://admin.port.web.service.consul'}`,
    { headers: POST.headers },
  ],
  'a redirect with UTF-8 and a fragment': (url) => [`${url}/?status=302&to=/%C3%83%C2%A9%23b`],
};
for (const method of ['POST', 'PATCH', 'PUT'])
  for (const status of [301, 302, 303, 307, 308])
    for (const [where, to] of Object.entries({ 'a path': '/b', 'another origin': other.origin }))
      CALLS[`${method} redirected by ${status} to ${where}`] = (url) => [
        new Request(`${url}/?status=${status}&to=${to}`, { ...POST, method }),
      ];

async function summary(response: Response) {
  const { status, redirected, url } = response;
  return {
    status,
    redirected,
    isCloneRedirected: response.clone().redirected,
    url,
    request: await response.json(),
  };
}

test.each(Object.keys(CALLS))('%s has the same result as with the global fetch', async (name) => {
  const { fetch: balanced } = setUp().client;
  expect(await summary(await balanced(...CALLS[name]('http://api.service.consul')))).toEqual(
    await summary(await fetch(...CALLS[name](instance.origin))),
  );
});

test.each(['a Request', 'a form', 'a stream'])("undici's fetch, adapted, sends %s", async (name) => {
  const response = await adaptFetch(undici.fetch)(...CALLS[name](instance.origin));
  const { request, ...expected } = await summary(await fetch(...CALLS[name](instance.origin)));
  expect(response).toBeInstanceOf(Response);
  expect(await summary(response)).toMatchObject({ ...expected, request: { body: request.body } });
});

test.each([
  ['service().fetch', (client, init) => client.service('api').fetch('/x', init)],
  ['client.fetch', (client, init) => client.fetch('http://api.service.consul/x', init)],
])('%s keeps the method, headers and body of a Request as init', async (_, send) => {
  const response = await send(setUp().client, new Request('http://ignored/', POST));
  expect(await response.json()).toMatchObject({
    method: 'POST',
    url: '/x',
    headers: { 'x-a': '1' },
    body: 'é',
  });
});

test.each([
  ['API.service.consul.', '/v1/health/service/api', instance],
  ['v1.2.api.service.consul', '/v1/health/service/api?tag=v1.2', instance],
  ['api.service.eu.consul', '/v1/health/service/api?dc=eu', instance],
  ['admin.port.api.service.consul', '/v1/health/service/api', other],
  [`api.service.consul:${other.port}`, '/v1/health/service/api', other],
])('%s reads %s', async (host, target, { origin }) => {
  const { client, registry } = setUp();
  expect((await client.fetch(`http://${host}/`)).url).toBe(`${origin}/`);
  expect(registry.requests[0].target).toBe(target);
});

test('uses the domain and the options of the service, and never downgrades to HTTP', async () => {
  const fetch = vi.fn(async () => new Response());
  const { client, registry } = setUp({
    domain: 'Corp.',
    services: { Api: { protocol: 'https', tags: ['a'], fetch } },
  });
  await client.fetch('http://b.api.service.corp/', { dispatcher: 'kept' });
  expect(fetch.mock.calls).toMatchObject([[`https://127.0.0.1:${instance.port}/`, { dispatcher: 'kept' }]]);
  expect(registry.requests[0].target).toContain('tag=a&tag=b');
});

test.each([
  'http://example.test/',
  'http://api.service.consul.example.test/',
  'http://a.node.consul/',
  'http://service.consul/',
  'ws://api.service.consul/',
  '/relative',
])('passes %s to the global fetch', async (url) => {
  const global = vi.fn(async () => new Response());
  vi.stubGlobal('fetch', global);
  onTestFinished(() => vi.unstubAllGlobals());
  const { client } = setUp();
  await client.fetch(url, POST);
  vi.stubGlobal('fetch', client.fetch);
  await fetch(url, POST);
  expect(global.mock.calls).toEqual([
    [url, POST],
    [url, POST],
  ]);
});

test("rejects with the reason of a Request's signal", async () => {
  const caller = new AbortController();
  const fetch = vi.fn(globalThis.fetch);
  const { client } = setUp({ services: { api: { fetch } } });
  const response = client.fetch(new Request('http://api.service.consul/?hang', { signal: caller.signal }));
  await eventually(() => fetch.mock.calls.length === 1);
  caller.abort('enough');
  await expect(response).rejects.toBe('enough');
});

test('the timeout excludes a slow upload, which starts before its stream has ended', async () => {
  const { env, client } = setUp({ services: { api: { timeoutMs: 1000 } } });
  const { readable, writable } = new TransformStream();
  const writer = writable.getWriter();
  const request = new Request('http://api.service.consul/', { ...POST, body: readable, duplex: 'half' });
  const response = client.fetch(request);
  for (const chunk of 'abc') {
    await writer.write(new TextEncoder().encode(chunk));
    await elapse(env, 100);
    // Only the pool's idle timer is left once the connection has taken the chunk.
    await eventually(() => (env.clock.nextDueMs() ?? Infinity) > env.clock.monotonicMs() + 1000);
    await elapse(env, 1100);
  }
  await writer.close();
  expect(await (await response).json()).toMatchObject({ body: 'abc' });
});

test.each([
  ['a header that Node refuses', () => ({ headers: { Expect: '100-continue' } })],
  [
    'a failing stream',
    () => ({ ...POST, body: new ReadableStream({ pull: (c) => c.error(new Error('x')) }) }),
  ],
  ['a stream in a GET', () => ({ body: new Blob(['a']).stream() })],
  ['a forbidden redirect', () => ({ redirect: 'error' })],
])('does not blame the instance for %s', async (_, init) => {
  const url = 'http://api.service.consul/?status=302&to=/b';
  await expect(setUp().client.fetch(url, init())).rejects.toMatchObject({ name: 'TypeError' });
});

test.each([
  ['a redirect loop', '/?loop', {}, 21],
  ['a redirect to a port that fetch refuses', '/?status=302&to=http://127.0.0.1:6000', {}, 2],
  ['a redirect to another scheme', '/?status=302&to=data:,a', {}, 1],
  ['a redirected stream', '/?status=307&to=/b', { method: 'PUT', body: new Blob(['a']).stream() }, 1],
  ['an integrity mismatch', '/', { integrity: 'sha256-AAAA' }, 1],
])('neither retries nor blames the instance for %s', async (_, path, init, requests) => {
  const fetch = vi.fn(globalThis.fetch);
  const response = setUp({ services: { api: { fetch } } }).client.fetch(
    `http://api.service.consul${path}`,
    init,
  );
  await expect(response).rejects.toMatchObject({ name: 'TypeError' });
  expect(fetch).toHaveBeenCalledTimes(requests);
});

test('integrity applies to the last response of a redirect', async () => {
  const integrity = `sha256-${createHash('sha256').update('a').digest('base64')}`;
  const response = await setUp().client.fetch('http://api.service.consul/?status=302&to=/?text=a', {
    integrity,
  });
  expect(await response.text()).toBe('a');
});

test('the signal outlives a response of which only the body is kept', async () => {
  setFlagsFromString('--expose-gc');
  const collectGarbage = runInNewContext('gc');
  const { client } = setUp();
  const start = async () => {
    // Like this controller's signal, that of `AbortSignal.timeout` is only weakly referenced by its source.
    const { signal } = new AbortController();
    const { body } = await client.fetch('http://api.service.consul/?stall', { signal });
    return { reader: body.getReader(), signal: new WeakRef(signal) };
  };
  const { reader, signal } = await start();
  await turns(2);
  collectGarbage();
  expect(signal.deref()).toBeDefined();
  await reader.cancel();
});

test('rejects a Request whose body was read', async () => {
  const request = new Request('http://api.service.consul/', POST);
  await request.text();
  await expect(setUp().client.fetch(request)).rejects.toThrow(/already been read/);
});

test.each(['Node.js', 'Workers'])(
  'on %s, instanceFetch carries only the requests to instances',
  async (runtime) => {
    if (runtime === 'Workers') {
      const { node } = process.versions;
      Object.defineProperty(process.versions, 'node', { value: undefined });
      onTestFinished(() => void Object.defineProperty(process.versions, 'node', { value: node }));
    }
    const carried = [];
    const instanceFetch = (url, init) => {
      carried.push([new URL(url).origin, init.redirect, new Headers(init.headers).get('x-consul-token')]);
      return fetch(url, init);
    };
    const { client } = setUp({ instanceFetch, services: { own: { fetch } } });
    expect((await client.fetch(other.origin)).ok).toBe(true);
    expect((await client.service('own').fetch('/')).ok).toBe(true);
    expect(carried).toEqual([]);

    const left = await client.fetch(`http://web.service.consul/?status=302&to=${other.origin}/outside`);
    expect((await left.json()).url).toBe('/outside');
    await client.service('web').fetch('/');
    expect(carried).toEqual(Array(2).fill([instance.origin, 'manual', null]));
  },
);

test('a POST that a VPC binding did not send is tried again', async () => {
  const errors = [new Error('ProxyError: connection_refused')];
  const { client } = setUp({
    instanceFetch: (url, init) => (errors[0] ? Promise.reject(errors.pop()) : fetch(url, init)),
  });
  expect((await client.service('web').fetch('/', POST)).ok).toBe(true);
  errors.push(new Error('ProxyError: connection_terminated'));
  await expect(client.service('web').fetch('/', POST)).rejects.toThrow('connection_terminated');
});
