/**
 * Config entries and intentions go to the primary datacenter and return by replication, as with Consul 1.16.4.
 *
 * @module-tag default-tier
 */

import { afterAll, beforeAll, expect, test } from 'vitest';
import { eventually, eventuallyHolds } from '../../../shared/testing/eventually.ts';
import { request } from '../../../shared/testing/request.ts';
import { startAgent, temporaryFolder } from '../../e2e/agent-process.ts';
import { startTestGateway } from '../../e2e/gateway-process.ts';

const MANAGEMENT = '7f1c5a52-3b0e-4d6a-9c11-0a4e8b2d6f01';
const REPLICATION = '7f1c5a52-3b0e-4d6a-9c11-0a4e8b2d6f02';
const folder = temporaryFolder();
let [primary, secondary, gateway] = [];

const send = async (at, method, path, body = undefined) => {
  const { status, text } = await request(`${at.url}/v1/${path}`, { method, body, token: MANAGEMENT });
  return status === 200 ? JSON.parse(text || 'null') : `${status} ${text}`;
};
const defaults = (Name, Protocol = 'http') => ({ Kind: 'service-defaults', Name, Protocol });
const entryAt = (at, name) => send(at, 'GET', `config/service-defaults/${name}`);
const arrives = (name, expected) =>
  eventuallyHolds(async () => expect(await entryAt(secondary, name)).toMatchObject(expected));

function startServer(datacenter, tokens, flags = []) {
  const acl = `acl { enabled = true, default_policy = "deny", enable_token_replication = true, tokens { ${tokens} } }`;
  const settings = [`-datacenter=${datacenter}`, '-hcl=primary_datacenter = "dc1"', `-hcl=${acl}`];
  return startAgent(folder.path, datacenter, ['-server', '-bootstrap', ...settings, ...flags]);
}

beforeAll(async () => {
  primary = await startServer('dc1', `initial_management = "${MANAGEMENT}"`);
  const { ID } = await eventually(async () => {
    const policy = await send(primary, 'PUT', 'acl/policy', { Name: 'replication', Rules: 'acl = "write"' });
    return policy.ID && policy;
  });
  await send(primary, 'PUT', 'acl/token', { SecretID: REPLICATION, Policies: [{ ID }] });
  const join = `-retry-join-wan=127.0.0.1:${primary.ports.serfWan}`;
  secondary = await startServer('dc2', `replication = "${REPLICATION}"`, [join]);
  await eventually(async () => (await send(secondary, 'GET', 'acl/replication')).ReplicatedTokenIndex > 0);
  gateway = await startTestGateway(secondary.url, { GATEWAY_TOKEN: MANAGEMENT });
});

afterAll(async () => {
  await Promise.all([gateway, secondary, primary].map((each) => each?.process.stop('SIGKILL')));
  folder.remove();
});

test.each([
  ['at the secondary', () => secondary, ''],
  ["through the secondary's gateway", () => gateway, ''],
  ['at the primary with ?dc', () => primary, '?dc=dc2'],
  ['at the primary', () => primary, ''],
])('an entry that is written %s exists in both, until it is deleted', async (_, at, query) => {
  const name = crypto.randomUUID();
  expect(await send(at(), 'PUT', `config${query}`, defaults(name))).toBe(true);
  const { Hash, Protocol } = await entryAt(primary, name);
  expect(Protocol).toBe('http');
  await arrives(name, { Hash });

  expect(await send(at(), 'DELETE', `config/service-defaults/${name}${query}`)).toEqual({});
  expect(await entryAt(primary, name)).toMatch(/^404 /);
  await eventuallyHolds(async () => expect(await entryAt(secondary, name)).toMatch(/^404 /));
});

test("cas compares with the primary's index", async () => {
  await send(primary, 'PUT', 'config', defaults('web'));
  const { ModifyIndex } = await entryAt(primary, 'web');
  expect(await send(secondary, 'PUT', 'config?cas=0', defaults('web', 'tcp'))).toBe(false);
  expect(await send(secondary, 'PUT', `config?cas=${ModifyIndex}`, defaults('web', 'tcp'))).toBe(true);
  await arrives('web', { Protocol: 'tcp' });
});

test('intentions that follow each other in the secondary are all kept', async () => {
  const create = (SourceName) =>
    send(gateway, 'POST', 'connect/intentions', { SourceName, DestinationName: 'db', Action: 'deny' });
  for (const source of ['a', 'b']) await create(source);
  expect(await send(gateway, 'DELETE', `connect/intentions/${(await create('c')).ID}`)).toBe(true);
  const sourcesAt = async (at) =>
    (await send(at, 'GET', 'connect/intentions')).map(({ SourceName }) => SourceName).sort();
  expect(await sourcesAt(primary)).toEqual(['a', 'b']);
  await eventuallyHolds(async () => expect(await sourcesAt(secondary)).toEqual(['a', 'b']));
});

test('exported services stay in the primary', async () => {
  const entry = { Kind: 'exported-services', Name: 'default' };
  expect(await send(secondary, 'PUT', 'config', entry)).toMatch(
    /^500 .*exported-services writes must not target secondary datacenters/,
  );
  expect(await send(primary, 'PUT', 'config', entry)).toBe(true);
  await send(primary, 'PUT', 'config', defaults('later'));
  await arrives('later', { Name: 'later' });
  expect(await send(secondary, 'GET', 'config/exported-services')).toEqual([]);
});
