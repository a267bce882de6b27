/** The `fetch` option of `createGateway`, on a scripted private network. */

import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { createGateway as onWeb } from '../index.ts';
import { createGateway as onNode } from './node/index.ts';

const member = (node, host, more = {}) => ({
  node,
  role: 'client',
  status: 'alive',
  httpAddress: `http://${host}:8500`,
  version: '0.12.0',
  ...more,
});
const LEADER = member('s1', '10.0.0.1', { role: 'server', isLeader: true, isSelf: true });

function open(createGateway, members, respond = () => Response.json({}), settings = {}) {
  const sent = [];
  const fetch = async (url, init) => {
    const { hostname, pathname } = new URL(url);
    sent.push(`${hostname} ${pathname}`);
    if (pathname.endsWith('/pool')) return Response.json(members);
    return respond(hostname, pathname, init);
  };
  const platform = vi.spyOn(globalThis, 'fetch').mockRejectedValue(new Error('the global fetch was used'));
  const { app, close } = createGateway({
    nodes: ['http://10.0.0.1:8500'],
    logLevel: 'err',
    fetch,
    settings: { GATEWAY_RETRY_DEADLINE: '200ms', ...settings },
  });
  onTestFinished(async () => {
    await close();
    platform.mockRestore();
  });
  return { app, hosts: () => new Set(sent.map((line) => line.split(' ')[0])), sent };
}

describe.each([
  ['Node', onNode],
  ['the Web build', onWeb],
])('on %s', (_, createGateway) => {
  test('requests go to live agents, and to no loopback or former address', async () => {
    const members = [
      LEADER,
      member('live', '10.0.0.2'),
      member('local', '127.0.0.1'),
      member('gone', '10.0.0.3', { status: 'failed' }),
    ];
    const { app, hosts } = open(createGateway, members);
    expect((await app.request('/v1/agent/reload', { method: 'PUT' })).status).toBe(200);
    for (const name of ['local', 'gone'])
      expect((await app.request('/v1/agent/self', { headers: { 'X-Proconsul-Node': name } })).ok).toBe(false);
    expect(hosts()).toEqual(new Set(['10.0.0.1', '10.0.0.2']));
  });

  test('the seeds stay in use if all agents advertise loopback', async () => {
    const { app, hosts } = open(createGateway, [{ ...LEADER, httpAddress: 'http://127.0.0.1:8500' }]);
    for (const path of ['/ready', '/v1/kv/a']) expect((await app.request(path)).status).toBe(200);
    expect(hosts()).toEqual(new Set(['10.0.0.1']));
  });

  test.each([
    ['connection_refused', 200],
    ['rate_limited', 200],
    ['destination_not_found', 200],
    ['connection_terminated', 502],
    ['a_future_code', 502],
  ])('a write without a key that fails with %s gets %i', async (code, status) => {
    for (const isThrown of [true, false]) {
      const { app } = open(createGateway, [LEADER, member('c1', '10.0.0.2')], (host, path) => {
        if (!path.startsWith('/v1/kv/')) return new Response('', { status: 404 });
        if (host !== '10.0.0.1') return Response.json(true);
        if (isThrown) throw new Error(`ProxyError: ${code}`);
        return new Response(`ProxyError: ${code}`, { status: 500 });
      });
      expect((await app.request('/v1/kv/a', { method: 'PUT', body: 'x' })).status).toBe(status);
    }
  });

  test("an agent's own 500 is passed on", async () => {
    const { app } = open(createGateway, [LEADER], (_, path) =>
      path.startsWith('/v1/kv/')
        ? new Response('invalid session', { status: 500 })
        : new Response('', { status: 404 }),
    );
    const response = await app.request('/v1/kv/a', { method: 'PUT', body: 'x' });
    expect([response.status, await response.text()]).toEqual([500, 'invalid session']);
  });

  test('a response that breaks off leaves the outcome unknown, whatever the error says', async () => {
    const body = () =>
      new ReadableStream({ pull: (sink) => sink.error(new Error('ProxyError: connection_refused')) });
    const { app } = open(createGateway, [LEADER], (_, path) =>
      path.startsWith('/v1/kv/') ? new Response(body()) : new Response('', { status: 404 }),
    );
    expect((await app.request('/v1/kv/a', { method: 'PUT', body: 'x' })).status).toBe(502);
  });

  test('an ID that fetch would resolve as a path is refused', async () => {
    const { app, sent } = open(createGateway, [LEADER]);
    await app.request('/ready');
    const request = Object.defineProperty(new Request('http://a/', { method: 'PUT' }), 'url', {
      value: 'http://a/v1/agent/service/deregister/a/../b',
    });
    await app.fetch(request);
    expect(sent.filter((line) => line.endsWith('/deregister/b'))).toEqual([]);
  });

  test.each([
    [{ fetch: {} }, 'must be a function'],
    [{ settings: { GATEWAY_VPC_BINDING: 'A' } }, 'applies only to proconsul/worker'],
    [
      { fetch, settings: { GATEWAY_NODES_CA: 'ca.pem' } },
      /GATEWAY_NODES_CA (cannot be combined|applies only)/,
    ],
  ])('%j is refused', (options, error) => {
    expect(() => createGateway({ nodes: ['https://10.0.0.1'], ...options })).toThrow(error);
  });
});
