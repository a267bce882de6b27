/** `client.fetch` over real sockets, with the global `fetch` as the oracle. */

import { once } from 'node:events';
import { createServer } from 'node:http';
import { text } from 'node:stream/consumers';
import * as undici from 'undici';
import { afterAll, expect, onTestFinished, test, vi } from 'vitest';
import { eventually } from '../testing/eventually.ts';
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
};
for (const method of ['POST', 'PATCH', 'PUT'])
  for (const status of [301, 302, 303, 307, 308])
    for (const [where, to] of Object.entries({ 'a path': '/b', 'another origin': other.origin }))
      CALLS[`${method} redirected by ${status} to ${where}`] = (url) => [
        new Request(`${url}/?status=${status}&to=${to}`, { ...POST, method }),
      ];

async function summary(response: Response) {
  const { status, redirected, url } = response;
  return { status, redirected, url, request: await response.json() };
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

test('rejects a Request whose body was read', async () => {
  const request = new Request('http://api.service.consul/', POST);
  await request.text();
  await expect(setUp().client.fetch(request)).rejects.toThrow(/already been read/);
});
