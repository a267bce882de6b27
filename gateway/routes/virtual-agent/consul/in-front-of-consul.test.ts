import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { eventually } from '../../../../shared/testing/eventually.ts';
import type { GatewaySettings } from '../../../settings.ts';
import { FakePool } from '../../../testing/fake-pool.ts';
import { openTestApp, type TestApp } from '../../../testing/harness.ts';

let pool: FakePool;
let gateway: TestApp;

beforeEach(async () => {
  pool = await FakePool.start(['s1'], ['c1', 'c2']);
  pool.hasPoolRoute = false;
});

afterEach(async () => {
  await gateway.stop();
  await pool.stop();
});

async function open(changes: Partial<GatewaySettings> = {}): Promise<void> {
  gateway = await openTestApp(pool, { nodes: pool.nodes.map(({ url }) => url), ...changes });
}

async function put(path: string, body: unknown = {}, headers = {}) {
  const response = await gateway.app.request(`/v1/${path}`, {
    method: 'PUT',
    body: JSON.stringify(body),
    headers,
  });
  return {
    status: response.status,
    text: await response.text(),
    warning: response.headers.get('x-proconsul-warning'),
  };
}

const give = (name: string, ID: string) => pool.node(name).services.set(ID, { ID, Service: 'web', Port: 0 });
const untilDown = (count: number) =>
  eventually(() => gateway.pool.nodes().filter(({ isAlive }) => !isAlive).length === count);
const writes = () => pool.nodes.flatMap(({ requests }) => requests).filter((line) => line.startsWith('PUT'));

test('the 503 is not retried, and no agent gets the deregistration', async () => {
  await open();
  await pool.kill('c2');
  await untilDown(1);
  expect(await put('agent/service/deregister/a')).toMatchObject({
    status: 503,
    text: expect.stringMatching(/c2 \(http/),
  });
  expect(writes()).toEqual([]);
  expect(pool.node('c1').requests.filter((line) => line === 'GET /v1/agent/service/a')).toHaveLength(1);
});

test('a second URL of an agent that responds is not missing', async () => {
  const alias = await pool.add('alias', 'client');
  pool.override = (node, { url }, response) =>
    node === alias && url === '/v1/agent/self' && !!response.end('{"Config":{"NodeName":"c1"}}');
  await open();
  await pool.kill('alias');
  await untilDown(1);
  expect((await put('agent/service/deregister/a')).status).toBe(200);
  expect((await put('agent/service/deregister/a', {}, { 'X-Proconsul-Node': 'c1' })).status).toBe(200);
});

test('the CLI recognizes a gateway while an agent of unknown name is down', async () => {
  await pool.kill('c2');
  await open();
  await untilDown(1);
  const named = (name: string) =>
    gateway.app.request('/v1/agent/version', { headers: { 'X-Proconsul-Node': name } });
  expect((await named('c2')).status).toBe(503);
  const probe = await named('*');
  expect([probe.status, await probe.text()]).toEqual([404, expect.stringMatching(/^No agent named/)]);
});

test('an agent that was ejected as slow is still asked', async () => {
  await open({ pollMs: 60_000 });
  give('c2', 'a');
  Object.assign(gateway.pool.byName('c2'), {
    circuit: { state: 'open', trips: 1, untilMs: Infinity, isSlow: true },
  });
  expect(await put('agent/service/deregister/a')).toMatchObject({ status: 200, warning: null });
  expect(pool.node('c2').services.size).toBe(0);
});

test('an agent at its connection limit is not proposed for removal', async () => {
  await open();
  pool.override = ({ name }, { url = '' }, response) =>
    name === 'c2' && url.startsWith('/v1/agent/service/') && !!response.writeHead(429).end();
  const { status, text } = await put('agent/service/deregister/a');
  expect([status, text.includes('-nodes')]).toEqual([503, false]);
});

describe('a check that ACLs have hidden', () => {
  const hideOn = (...names: string[]) => {
    pool.override = ({ name }, { method, url = '' }, response) => {
      if (!url.startsWith('/v1/agent/check')) return false;
      if (method === 'PUT') return !!response.writeHead(403).end(name);
      const headers = names.includes(name) ? { 'X-Consul-Results-Filtered-By-ACLs': 'true' } : {};
      return !!response.writeHead(200, headers).end('{}');
    };
  };
  const agentFor = async (id: string) => (await put(`agent/check/deregister/${id}`)).text;

  test('is deregistered at the agent that says so', async () => {
    await open();
    hideOn('s1');
    expect(await agentFor('a')).toBe('s1');
  });

  test('is deregistered at the usual agent if all have hidden something', async () => {
    await open();
    hideOn();
    const usual = await Promise.all([...'abcdef'].map(agentFor));
    expect(new Set(usual).size).toBe(2);
    hideOn('s1', 'c1', 'c2');
    expect(await Promise.all([...'abcdef'].map(agentFor))).toEqual(usual);
  });
});

describe('a registration that the cached agent denies', () => {
  const register = () => put('agent/service/register', { ID: 'a', Name: 'web', Address: '10.0.0.5' });
  const lookups = () =>
    pool.nodes.flatMap(({ requests }) => requests).filter((line) => line === 'GET /v1/agent/service/a');

  beforeEach(async () => {
    await open();
    give('s1', 'a');
    await register();
    for (const { requests } of pool.nodes) requests.length = 0;
  });

  test('creates no second instance if that agent fails next', async () => {
    let hasDenied = false;
    pool.override = ({ name }, { method, url = '' }, response) => {
      if (name !== 's1' || !url.startsWith('/v1/agent/service/')) return false;
      hasDenied ||= method === 'PUT';
      return hasDenied && !!response.writeHead(method === 'PUT' ? 403 : 429).end();
    };
    expect((await register()).status).toBe(403);
    expect(pool.nodes.map(({ services }) => services.size)).toEqual([1, 0, 0]);
  });

  test('asks no agent twice if the token is rejected', async () => {
    pool.override = (_, { url = '' }, response) =>
      url.startsWith('/v1/agent/service/') && !!response.writeHead(403).end();
    expect((await register()).status).toBe(403);
    expect(lookups()).toHaveLength(3);
  });
});

test('a long list of agents fits into the warning', async () => {
  const more = Array.from({ length: 20 }, (_, i) => `lost${i}`);
  for (const name of more) await pool.add(name, 'client');
  await open();
  for (const name of more) await pool.kill(name);
  await untilDown(more.length);
  const { warning } = await put('agent/service/register', { Name: 'web', Address: 'a' });
  expect(warning).toMatch(/^These agents were not asked.*: lost0 .* and 15 more$/);
});

describe("a service that refers to its agent's machine", () => {
  const ADDRESSES = { s1: '10.0.0.1', c1: '10.0.0.2', c2: '10.0.0.3' };
  const advertise = (addresses: Record<string, string>) => {
    pool.override = ({ name, role }, { url }, response) =>
      url === '/v1/agent/self' &&
      !!response.end(
        JSON.stringify({
          Config: { NodeName: name, Server: role === 'server' },
          Member: { Addr: addresses[name] },
        }),
      );
    return open();
  };
  const register = (body: object, headers = {}) => put('agent/service/register', body, headers);

  test('is refused without an address only if it has a port and the gateway chooses its agent', async () => {
    await advertise(ADDRESSES);
    give('c1', 'local');
    expect(await register({ Name: 'new', Port: 80 })).toMatchObject({
      status: 400,
      text: expect.stringContaining('set Address'),
    });
    expect(writes()).toEqual([]);
    const responses = [
      await register({ Name: 'lower-case', address: '10.0.0.5', Port: 80 }),
      await register({ Name: 'portless' }),
      await register({ Name: 'web', ID: 'local', Port: 80 }),
      await register({ Name: 'named', Port: 80 }, { 'X-Proconsul-Node': 'c1' }),
    ];
    for (const response of responses) expect(response).toMatchObject({ status: 200, warning: null });
  });

  test.each([
    { HTTP: 'http://localhost:9200/' },
    { docker_container_id: 'cache', Args: ['true'] },
    { OSService: 'cache' },
    { Args: ['true'] },
  ])('with the check %j goes to the agent at its address, or is refused', async (probe) => {
    await advertise(ADDRESSES);
    const at = (ID: string, Address: string) =>
      register({ ID, Name: 'web', Address, Check: { ...probe, Interval: '5s' } });
    expect((await at('new', '10.0.0.5')).status).toBe(400);
    for (const [name, address] of Object.entries(ADDRESSES)) {
      expect((await at(name, address)).status).toBe(200);
      expect([...pool.node(name).services.keys()]).toEqual([name]);
    }
    await pool.kill('c2');
    await untilDown(1);
    expect((await at('later', ADDRESSES.c2)).status).toBe(503);
  });

  test('with such a check on its sidecar goes to the agent at its address', async () => {
    await advertise(ADDRESSES);
    const Connect = { SidecarService: { Check: { TCP: 'localhost:21000', Interval: '5s' } } };
    for (const [ID, Address] of Object.entries(ADDRESSES)) {
      await register({ ID, Name: 'web', Address, Connect });
      expect([...pool.node(ID).services.keys()]).toEqual([ID]);
    }
  });

  describe('is refused as an update, unless the instance has that mistake already', () => {
    const [ID, Name, Address] = ['web-1', 'web', '10.0.0.5'];
    const Check = { HTTP: 'http://localhost/', Interval: '5s' };
    // The outputs are those of Consul 1.16.4.
    const REMOTE = 'HTTP GET http://10.0.0.5/: 200 OK Output: ok';
    const LOCAL = 'HTTP GET http://localhost/: 200 OK Output: 10.0.0.5';
    const store = async (storedAddress: string, Output: string) => {
      await advertise(ADDRESSES);
      pool.node('c1').services.set(ID, { ID, Service: Name, Port: 80, Address: storedAddress });
      const check = { Node: 'c1', CheckID: 'c', ServiceID: ID, Status: 'passing', Type: 'http', Output };
      pool.node('c1').checks.set('c', check);
    };

    test.each([
      [Address, REMOTE, { Port: 80 }, 400],
      [Address, REMOTE, { Address, Check }, 400],
      [Address, REMOTE, { Address, Connect: { SidecarService: { Check } } }, 400],
      [Address, LOCAL, { Address, Check: { Args: ['true'] } }, 400],
      [ADDRESSES.c1, LOCAL, { Address, Check }, 400],
      [Address, LOCAL, { Address, Check }, 200],
      [Address, '', { Address, Check }, 200],
      [Address, REMOTE, { Address: ADDRESSES.c1, Check }, 200],
      [Address, REMOTE, { Address, Check: { Args: ['ping', Address] } }, 200],
      ['', REMOTE, { Port: 80, Check }, 200],
    ])('at %j with the output %j: %j gets %d', async (stored, output, fields, status) => {
      await store(stored, output);
      expect((await register({ ID, Name, ...fields })).status).toBe(status);
      expect(writes()).toHaveLength(status === 200 ? 1 : 0);
    });

    test('and as an added check, unless the request names the agent', async () => {
      await store(Address, REMOTE);
      const add = (check, headers) =>
        put('agent/check/register', { Name: 'x', ServiceID: ID, ...check }, headers);
      expect(await add(Check)).toMatchObject({
        status: 400,
        text: expect.stringContaining('X-Proconsul-Node'),
      });
      expect((await add({ Args: ['ping', Address] })).status).toBe(200);
      expect((await add(Check, { 'X-Proconsul-Node': 'c1' })).status).toBe(200);
    });
  });

  test.each([
    { s1: '127.0.0.1', c1: '127.0.0.2', c2: '127.0.0.3' },
    { s1: '10.0.0.1', c1: '10.0.0.1', c2: '10.0.0.1' },
  ])('is accepted by agents on one machine: %j', async (addresses) => {
    await advertise(addresses);
    const Check = { TCP: 'localhost:80', Interval: '5s' };
    expect(await register({ Name: 'new', Port: 80, Check })).toMatchObject({ status: 200, warning: null });
  });
});

test('none of this applies to Proconsul agents that hide their pool', async () => {
  Object.assign(pool, { hasPoolRoute: true, hidesPool: true });
  pool.override = (_, { url }, response) => url === '/v1/session/create' && !!response.end('{}');
  await open();
  await pool.kill('c2');
  await untilDown(1);
  await eventually(() => gateway.poller.hasLeader());
  for (const path of ['agent/service/register', 'agent/service/deregister/web', 'session/create'])
    expect(await put(path, { Name: 'web' })).toMatchObject({ status: 200, warning: null });
});
