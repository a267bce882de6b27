/** Revoking a token reaches every cache in servers, client agents and gateways, and one team's names harm no other. */

import { Resolver } from 'node:dns/promises';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { fetchJson } from '../../../launch/programs.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { request } from '../../../shared/testing/request.ts';
import { startAgent, type TestAgent, temporaryFolder, waitForLeader } from '../../e2e/agent-process.ts';
import { startTestGateway, type TestGateway } from '../../e2e/gateway-process.ts';
import { createToken, putJson, useSecuredCluster } from '../../e2e/security.ts';
import { TOKENS } from '../../secured-config.ts';

useSecuredCluster();

const ADDRESS = '192.0.2.77';
const READ_ALL = ['service', 'node', 'key'].map((kind) => `${kind}_prefix "" { policy = "read" }`).join('\n');

const folder = temporaryFolder();
let server: TestAgent;
let client: TestAgent;
let gateway: TestGateway;

beforeAll(async () => {
  server = await startAgent(folder.path, 'server', ['-server', '-bootstrap']);
  await waitForLeader(server);
  client = await startAgent(folder.path, 'client', [`-retry-join=127.0.0.1:${server.ports.serfLan}`]);
  await waitForLeader(client);
  gateway = await startTestGateway(server.url, { GATEWAY_ACL_CACHE_TTL: '1h', GATEWAY_RETRY_DEADLINE: '5s' });
  await putJson(`${client.url}/v1/agent/service/register`, { Name: 'pay', Address: ADDRESS, Port: 80 });
  const query = { Name: 'find-pay', Service: { Service: 'pay' } };
  await fetch(`${server.url}/v1/query`, { method: 'POST', body: JSON.stringify(query) });
  await putJson(`${server.url}/v1/kv/secret`, ADDRESS);
});

afterAll(async () => {
  await Promise.all([gateway, client, server].map((each) => each?.process.stop('SIGKILL')));
  folder.remove();
});

/** Reads through every cache, and reports for each whether it showed the address. */
async function readEverywhere(headers: Record<string, string>): Promise<[where: string, isShown: boolean][]> {
  const cached = [
    'health/service/pay?cached',
    'catalog/service/pay?cached',
    'query/find-pay/execute?cached',
    'health/service/pay?stale',
    'kv/secret?raw&stale',
  ];
  const urls = [
    ...[server, client, gateway].flatMap(({ url }) => cached.map((path) => `${url}/v1/${path}`)),
    `${client.url}/v1/agent/services`,
    ...[
      'v1/agent/services',
      'v1/prometheus/sd',
      'v1/watch?service=pay',
      'resolve?name=pay.service.consul',
    ].map((path) => `${gateway.url}/${path}`),
  ];
  return Promise.all([
    ...urls.map(
      async (url): Promise<[string, boolean]> => [
        url,
        (await firstMessage(await fetch(url, { headers }))).includes(ADDRESS),
      ],
    ),
    ...[server, client].map(async ({ name, ports }): Promise<[string, boolean]> => {
      const resolver = new Resolver();
      resolver.setServers([`127.0.0.1:${ports.dns}`]);
      return [
        `DNS at ${name}`,
        await resolver.resolve4('pay.service.consul').then(
          () => true,
          () => false,
        ),
      ];
    }),
  ]);
}

/** The whole body, or an event stream up to its first event. */
async function firstMessage({ body }: Response): Promise<string> {
  let text = '';
  for await (const chunk of body?.pipeThrough(new TextDecoderStream()) ?? []) {
    text += chunk;
    if (/^data: .*\n\n/m.test(text)) break;
  }
  return text;
}

test.each(['delete', 'emptyPolicy', 'emptyRole'] as const)('%s invalidates every cache', async (revoke) => {
  const token = await createToken(server.url, READ_ALL);
  for (const { url } of [server, client]) await putJson(`${url}/v1/agent/token/dns`, { Token: token.secret });
  // Views and DNS caches are created after a few reads.
  for (let i = 0; i < 8; i++)
    await expect
      .poll(async () => (await readEverywhere(token.headers)).filter(([, isShown]) => !isShown))
      .toEqual([]);
  await token[revoke]();
  await expect
    .poll(async () => (await readEverywhere(token.headers)).filter(([, isShown]) => isShown))
    .toEqual([]);
});

test("another token's changes leave a cached response in place", async () => {
  const [kept, revoked] = [await createToken(server.url, READ_ALL), await createToken(server.url, READ_ALL)];
  const read = async ({ headers }: typeof kept) =>
    (await fetch(`${client.url}/v1/health/service/pay?cached`, { headers })).headers.get('x-cache');
  expect([await read(kept), await read(revoked)]).toEqual(['MISS', 'MISS']);
  await revoked.emptyPolicy();
  const results = new Set<string | null>();
  await eventually(async () => {
    results.add(await read(kept));
    return (await read(revoked)) === 'MISS';
  }, 'the edit to take effect');
  expect(results.add(await read(kept))).toEqual(new Set(['HIT']));
});

test('odd service names do not break lists, discovery or reverse lookups', async () => {
  const names = [
    'b-x\n',
    'b-a//b',
    '..',
    '.',
    '/b',
    'b/',
    'b/../pay',
    'b%zz?#',
    'b\u0000',
    'b\ud800',
    'b"\\',
    '__proto__',
    'constructor',
    'toJSON',
    'b'.repeat(70_000),
  ];
  for (const [i, Name] of names.entries())
    await putJson(`${gateway.url}/v1/agent/service/register`, { ID: `odd-${i}`, Name, Check: { TTL: '1h' } });
  const lists = [
    'prometheus/sd',
    'catalog/services',
    'agent/services',
    'internal/ui/services',
    'internal/ui/nodes',
    'catalog/node/client',
  ];
  for (const path of [...lists.map((list) => `v1/${list}`), 'resolve?type=PTR&name=77.2.0.192.in-addr.arpa'])
    expect(JSON.stringify(await fetchJson(`${gateway.url}/${path}`))?.includes('"pay'), path).toBe(true);
  await eventually(() => gateway.process.output().includes('b-a//b'), 'a warning about the skipped service');
  expect((await fetch(`${gateway.url}/v1/prometheus/sd?filter=((`)).ok).toBe(false);
});

test('a global token works at once in the secondary datacenter that created it', async () => {
  const secondary = await startAgent(folder.path, 'secondary', [
    '-server',
    '-bootstrap',
    '-datacenter=dc2',
    `-retry-join-wan=127.0.0.1:${server.ports.serfWan}`,
    `-hcl=primary_datacenter = "dc1" acl { enable_token_replication = true tokens { replication = "${TOKENS.management}" } }`,
  ]);
  onTestFinished(() => secondary.process.stop('SIGKILL'));
  const { url } = secondary;
  await eventually(
    async () => (await fetchJson<unknown[]>(`${url}/v1/acl/tokens`))?.length !== undefined,
    'replication',
  );
  await eventually(() => putJson(`${url}/v1/kv/a`, 1), 'a write');
  const statuses = async (headers: Record<string, string>) =>
    Promise.all(
      ['kv/a', 'acl/token/self'].map(async (path) => (await fetch(`${url}/v1/${path}`, { headers })).status),
    );
  for (let i = 0; i < 12; i++)
    expect(await statuses((await createToken(url, READ_ALL)).headers)).toEqual([200, 200]);
  const localToPrimary = await createToken(server.url, READ_ALL, { Local: true });
  expect(await statuses(localToPrimary.headers)).toEqual([403, 403]);
  await expectKeysAcrossDatacenters(url);
});

/** A secondary datacenter forwards writes of global ACL objects, whose keys then need a session of the primary. */
async function expectKeysAcrossDatacenters(url: string): Promise<void> {
  const send = async (method: string, path: string, key?: string, body?: object) => {
    const headers = key === undefined ? {} : { 'X-Proconsul-Request-Id': key };
    return (await request(`${url}/v1/${path}`, { method, headers, body })).text;
  };
  const open = async (query: string) =>
    JSON.parse(await send('PUT', `internal/proconsul/write-session${query}`)).ID;
  const [local, primary] = [await open(''), await open('?dc=dc1')];
  expect(await send('PUT', 'acl/token', `${local}.1.1`, {})).toMatch(/^Unknown write session.*\?dc=dc1$/);
  for (const [session, Local] of [
    [local, true],
    [primary, false],
  ]) {
    const created = await send('PUT', 'acl/token', `${session}.1.1`, { Local });
    expect(await send('PUT', 'acl/token', `${session}.1.1`, { Local })).toBe(created);
    const remove = () => send('DELETE', `acl/token/${JSON.parse(created).AccessorID}`, `${session}.2.1`);
    expect([await remove(), await remove()]).toEqual(['true', 'true']);
  }
  const own = await startTestGateway(url);
  onTestFinished(() => own.process.stop('SIGKILL'));
  await createToken(own.url, READ_ALL);
  await putJson(`${own.url}/v1/kv/remote?dc=dc1`, 1);
  expect(await fetchJson(`${server.url}/v1/kv/remote?raw`)).toBe(1);
}

test('a refused response does not come back during an outage', async () => {
  const [kept, revoked] = [await createToken(server.url, READ_ALL), await createToken(server.url, READ_ALL)];
  const read = async ({ headers }: typeof kept) =>
    (await fetch(`${gateway.url}/v1/kv/secret?stale`, { headers })).status;
  expect([await read(kept), await read(revoked)]).toEqual([200, 200]);
  await revoked.emptyPolicy();
  expect(await read(revoked)).toBe(403);
  await Promise.all([server, client].map(({ process }) => process.stop('SIGKILL')));
  expect(await Promise.all([read(kept), read(revoked)])).toEqual([200, 503]);
});
