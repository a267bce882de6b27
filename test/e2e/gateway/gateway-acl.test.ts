/** With default-deny ACLs, the gateway never serves data that the agent would deny. */

import { startServer, type TestServer } from 'proconsul/testing';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { eventually } from '../../../shared/testing/eventually.ts';
import { request } from '../../../shared/testing/request.ts';
import { startTestGateway, type TestGateway } from '../gateway-process.ts';

const ROOT = '10000000-0000-4000-8000-000000000001';
const OWN = '10000000-0000-4000-8000-000000000002';
const CHANGING = '10000000-0000-4000-8000-000000000004';
const READER = '10000000-0000-4000-8000-000000000003';

let agent: TestServer;
let gateway: TestGateway;

const send = (url: string, token: string, path: string, method = 'GET', body?: unknown) =>
  request(url + path, { method, token, body });

async function createToken(secret: string, rules: string): Promise<string> {
  const name = `for-${secret.slice(-1)}`;
  await send(agent.address, ROOT, '/v1/acl/policy', 'PUT', { Name: name, Rules: rules });
  const wish = { SecretID: secret, Policies: [{ Name: name }] };
  const { text } = await send(agent.address, ROOT, '/v1/acl/token', 'PUT', wish);
  return (JSON.parse(text) as { AccessorID: string }).AccessorID;
}

beforeAll(async () => {
  agent = await startServer({ acl: { token: ROOT }, kv: { a: 'secret' } });
  await createToken(OWN, 'node_prefix "" { policy = "read" } session "gateway" { policy = "write" }');
  gateway = await startTestGateway(agent.address, { GATEWAY_TOKEN: OWN, GATEWAY_RETRY_DEADLINE: '2s' });
});

afterAll(async () => {
  await gateway?.process.stop();
  await agent?.close();
});

test('the gateway discovers the pool with its own token and restricts built-in endpoints to operators', async () => {
  expect(gateway.process.output()).not.toMatch(/lacks permission to list the pool/);
  const metrics = async (token: string) => (await send(gateway.url, token, '/metrics')).status;
  expect([await metrics(ROOT), await metrics(OWN), await metrics('')]).toEqual([200, 200, 403]);
  expect((await send(gateway.url, '', '/v1/kv/a')).status).toBe(403);
  expect((await send(gateway.url, '', '/v1/agent/members')).text).toBe('[]\n');
});

test("a token that may read every agent's metrics may read the gateway's", async () => {
  const statuses: number[] = [];
  for (const [n, rule] of [
    'agent_prefix ""',
    'agent "gateway"',
    'agent "other"',
    'node_prefix ""',
  ].entries()) {
    const token = `10000000-0000-4000-8000-00000000000${'abcd'[n]}`;
    await createToken(token, `${rule} { policy = "read" }`);
    statuses.push((await send(gateway.url, token, '/metrics')).status);
  }
  expect(statuses).toEqual([200, 200, 403, 403]);
});

test("a refused registration does not name another team's service", async () => {
  const team = '10000000-0000-4000-8000-000000000009';
  await createToken(team, 'service_prefix "b-" { policy = "write" } service "a-known" { policy = "read" }');
  for (const [n, url] of [gateway.url, agent.address].entries()) {
    const register = (token, service) => send(url, token, '/v1/agent/service/register', 'PUT', service);
    const Check = { CheckID: `check-${n}`, TTL: '1h' };
    await register(ROOT, { ID: `hidden-${n}`, Name: 'a-hidden', Check });
    await register(ROOT, { ID: `known-${n}`, Name: 'a-known' });
    // Through a gateway, a check whose ID is taken gets a derived one.
    for (const service of [{ ID: `hidden-${n}` }, ...(url === gateway.url ? [] : [{ Check }])])
      expect(await register(team, { ...service, Name: 'b-web' })).toMatchObject({
        status: 403,
        text: `Permission denied: another service has this ${'ID' in service ? 'ID' : 'check ID'}`,
      });
    // As in Consul, an agent names a service that the caller may read.
    expect((await register(team, { ID: `known-${n}`, Name: 'b-web' })).text).toContain(
      url === gateway.url ? 'another service has this ID' : 'on "a-known"',
    );
  }
});

test('no response under /v1 may be stored by a shared cache', async () => {
  await send(agent.address, ROOT, '/v1/kv/app/targets.csv', 'PUT', 'a,b');
  const paths = [
    'kv/app/targets.csv?raw',
    'kv/app/targets.csv?stale',
    'kv/missing.js',
    'health/service/web.zip?cached',
    'agent/services',
    'agent/connect/ca/leaf/web',
    'snapshot',
    'unknown.png',
    'prometheus/sd',
    'prometheus/health',
    'watch?kv=app/',
  ];
  for (const url of [agent.address, gateway.url])
    for (const token of [ROOT, ''])
      for (const path of paths) {
        const response = await fetch(`${url}/v1/${path}`, { headers: { 'X-Consul-Token': token } });
        await response.body?.cancel();
        expect(response.headers.get('cache-control')?.match(/no-store/g), url + path).toHaveLength(1);
      }
});

test('a narrowed policy also applies to cached responses', async () => {
  await createToken(CHANGING, 'key_prefix "" { policy = "read" }');
  const read = async () => (await send(gateway.url, CHANGING, '/v1/kv/a?stale')).status;
  for (let i = 0; i < 50; i++) expect(await read()).toBe(200);
  const { text } = await send(agent.address, ROOT, '/v1/acl/policy/name/for-4');
  const policy = { ...(JSON.parse(text) as object), Rules: 'key_prefix "" { policy = "deny" }' };
  const { ID } = policy as unknown as { ID: string };
  expect((await send(agent.address, ROOT, `/v1/acl/policy/${ID}`, 'PUT', policy)).status).toBe(200);
  await eventually(async () => (await read()) === 403, 'the key to be hidden');
});

test('cached responses are denied to revoked tokens, and to all tokens while the agents are down', async () => {
  const accessor = await createToken(READER, 'key_prefix "" { policy = "read" }');
  const read = async () => (await send(gateway.url, READER, '/v1/kv/a?stale')).status;
  await eventually(async () => {
    expect(await read()).toBe(200);
    const { text } = await send(gateway.url, ROOT, '/metrics');
    return /views_total\{event="hit"\} [1-9]/.test(text);
  }, 'a cached response');
  await send(agent.address, ROOT, `/v1/acl/token/${accessor}`, 'DELETE');
  await eventually(async () => (await read()) === 403, 'the token to be refused');
  expect((await send(gateway.url, READER, '/v1/watch?kv=a')).status).toBe(403);

  const readAsRoot = async () => (await send(gateway.url, ROOT, '/v1/kv/a?stale')).status;
  for (let i = 0; i < 50; i++) expect(await readAsRoot()).toBe(200);
  await agent.close();
  expect(await read()).toBeGreaterThanOrEqual(403);
  // The valid token's last validation expires after a second.
  await eventually(async () => (await readAsRoot()) >= 500, 'the valid token to be refused');
});
