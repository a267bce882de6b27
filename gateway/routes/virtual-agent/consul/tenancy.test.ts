import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { FakePool } from '../../../testing/fake-pool.ts';
import { openTestApp, type TestApp } from '../../../testing/harness.ts';

let pool: FakePool;
let gateway: TestApp;

afterEach(async () => {
  await gateway.stop();
  await pool.stop();
});

const put = (path: string, headers = {}, body = {}) =>
  gateway.app.request(`/v1/agent/${path}`, { method: 'PUT', headers, body: JSON.stringify(body) });
const requests = () => pool.nodes.flatMap((node) => node.requests);

describe.each([
  ['ns', 'X-Consul-Namespace', 'Namespace'],
  ['partition', 'X-Consul-Partition', 'Partition'],
])('in front of Consul, ?%s', (parameter, header, field) => {
  const TEAMS = ['c1', 'c2', 'c3'];
  /** The agents that got a write. Like Consul 1.8, each accepts every write. */
  let written: string[];

  // Each agent has `web` in the namespace or partition of its own name.
  beforeEach(async () => {
    pool = await FakePool.start(['s1'], TEAMS);
    pool.hasPoolRoute = false;
    written = [];
    pool.override = ({ name }, { method, url = '', headers }, response) => {
      const { pathname, searchParams } = new URL(url, 'http://agent');
      if (method === 'PUT') return written.push(name) > 0 && !!response.end();
      if (!/^\/v1\/agent\/(checks|service\/web)$/.test(pathname)) return false;
      const has = (searchParams.get(parameter) ?? headers[header.toLowerCase()]) === name;
      if (pathname.endsWith('checks')) return !!response.end(has ? '{"service:web":{}}' : '{}');
      return !!response.writeHead(has ? 200 : 404).end('{}');
    };
    gateway = await openTestApp(pool);
  });

  test.each(['check/pass/service:web', 'service/maintenance/web', 'service/deregister/web'])(
    'selects the agent for %s, whatever is cached',
    async (path) => {
      for (const team of TEAMS) await put(`${path}?${parameter}=${team}`);
      for (const team of TEAMS) await put(path, { [header]: team });
      expect(written).toEqual([...TEAMS, ...TEAMS]);
    },
  );

  test("gives way to a registration's body, and shares its cache entry with the header", async () => {
    for (const team of TEAMS)
      await put(`service/register?${parameter}=other`, {}, { Name: 'web', [field]: team });
    const lookups = requests().filter((line) => line.startsWith('GET')).length;
    for (const team of TEAMS) await put('check/pass/service:web', { [header]: team });
    expect(requests().filter((line) => line.startsWith('GET'))).toHaveLength(lookups);
    for (const team of TEAMS) await put('check/register', {}, { Name: 'c', ServiceID: 'web', [field]: team });
    expect(written).toEqual([...TEAMS, ...TEAMS, ...TEAMS]);
  });

  test('is passed to the lookup without dc and peer', async () => {
    await put(`service/deregister/web?dc=west&peer=east&${parameter}=c1`);
    const lookups = new Set(requests().filter((line) => line.startsWith('GET /v1/agent/service/')));
    expect([...lookups]).toEqual([`GET /v1/agent/service/web?${parameter}=c1`]);
  });
});
