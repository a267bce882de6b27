/** Compares explanations of permissions with real requests, in a datacenter that denies by default and one that allows. */

import * as fc from 'fast-check';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { type LocalCluster, startCluster } from '../../../launch/local-cluster.ts';
import { eventually } from '../../../shared/testing/eventually.ts';

const ADMIN = '5d0c7e0a-3a55-4d0e-9f55-0c8a3f0d7a11';
/** Registered as services, and as nodes. */
const STORED = ['db', 'Dbx', 'X'];
let dc1: LocalCluster;
let dc2: LocalCluster;

const call = (path: string, body?: unknown) => dc1.call(dc1.firstGateway, path, body);
const policy = (Name: string, Rules: string, more = {}) => call('acl/policy', { Name, Rules, ...more });
const token = (Description: string, Policies: object[]) => call('acl/token', { Description, Policies });
const replicated = ({ AccessorID }) =>
  eventually(async () => {
    const found = await dc2.call(dc2.servers[0], `acl/token/${AccessorID}?expanded`);
    const original = await call(`acl/token/${AccessorID}?expanded`);
    return found.ExpandedPolicies.length === original.ExpandedPolicies.length;
  }, 'replication');

beforeAll(async () => {
  const settings = (acl: object) => ({
    primary_datacenter: 'dc1',
    performance: { raft_multiplier: 1 },
    acl: { enabled: true, ...acl },
  });
  dc1 = await startCluster({
    servers: 1,
    token: ADMIN,
    settings: settings({ default_policy: 'deny', tokens: { initial_management: ADMIN, agent: ADMIN } }),
  });
  const [{ address, ports }] = dc1.servers;
  dc2 = await startCluster({
    servers: 1,
    hasGateway: false,
    token: ADMIN,
    settings: {
      ...settings({
        default_policy: 'allow',
        enable_token_replication: true,
        enable_key_list_policy: true,
        tokens: { replication: ADMIN, agent: ADMIN },
      }),
      datacenter: 'dc2',
      retry_join_wan: [`${address}:${ports.serfWan}`],
    },
  });
  await eventually(() => call('catalog/nodes?dc=dc2'), 'a path to dc2');
  for (const Datacenter of ['dc1', 'dc2'])
    for (const name of STORED) {
      const Service = { Service: `${name}.stored` };
      await call('catalog/register', { Datacenter, Node: `${name}.stored`, Address: '10.0.0.1' });
      await call('catalog/register', { Datacenter, Node: 'host', Address: '10.0.0.1', Service });
    }
});
afterAll(() => Promise.all([dc1?.stop(), dc2?.stop()]));

test('an explanation gives the same decision as a real request', async () => {
  const put = (path: string, body: object) => [path, { method: 'PUT', body: JSON.stringify(body) }];
  const register = (Datacenter: string, Node: string, more: object) =>
    put('catalog/register?', { Datacenter, Node, Address: '10.0.0.9', ...more });
  const requests = {
    'key read': (name) => [`kv/${name}?`],
    'key list': (name) => [`kv/${name}?keys&`],
    'key write': (name) => put(`kv/${name}?`, {}),
    'key write-prefix': (name) => [`kv/${name}?recurse&`, { method: 'DELETE' }],
    'service write': (Service, dc) =>
      register(dc, 'host', { SkipNodeUpdate: true, Service: { ID: crypto.randomUUID(), Service } }),
    'node write': (name, dc) => register(dc, name + crypto.randomUUID(), {}),
    'event write': (name) => put(`event/fire/${name}?`, {}),
    'operator read': () => ['operator/autopilot/configuration?'],
    'acl read': () => ['acl/roles?'],
  };
  const NAMES = ['d', 'db', 'DB', 'dbx', 'x'];
  const level = fc.constantFrom('read', 'write', 'write', 'deny');
  const rule = fc.oneof(
    fc
      .tuple(
        fc.constantFrom('key', 'service', 'node', 'event'),
        fc.constantFrom('', '_prefix', '_prefix'),
        fc.constantFrom('', '', ...NAMES),
        level,
      )
      .map(([resource, match, name, access]) => `${resource}${match} "${name}" { policy = "${access}" }`),
    fc.constantFrom(
      'key_prefix "d" { policy = "list" }',
      'service_prefix "" { policy = "write" }',
      'service "db" { policy = "deny" }',
    ),
  );
  const policies = fc.record({
    Rules: fc
      .tuple(
        fc.array(rule, { minLength: 4, maxLength: 8 }),
        fc.subarray(['operator = "read"', 'acl = "read"']),
      )
      .map((parts) => parts.flat().join('\n')),
    Datacenters: fc.subarray(['dc1', 'dc2']),
  });
  const tokens = [];
  for (const [i, pair] of (
    await fc.sample(fc.tuple(policies, policies), { seed: 1, numRuns: 6 })
  ).entries()) {
    const links = await Promise.all(
      pair.map(({ Rules, ...more }, j) => policy(`random-${i}-${j}`, Rules, more)),
    );
    tokens.push(
      await token(
        'random',
        links.map(({ ID }) => ({ ID })),
      ),
    );
  }
  const outcomes = new Set();
  for (const [i, each] of tokens.entries()) {
    await replicated(each);
    const headers = { 'X-Consul-Token': each.SecretID };
    for (const dc of ['dc1', 'dc2']) {
      const cases = Object.entries(requests).flatMap(([permission, requestFor]) => {
        const [Resource, Access] = permission.split(' ');
        const names = ['acl', 'operator'].includes(Resource)
          ? ['']
          : [...NAMES, ...(Resource === 'key' ? ['/db'] : [])];
        return names.map((name) => {
          const [path, init] = requestFor(name, dc);
          const Segment = Resource === 'node' ? JSON.parse(init.body).Node : name;
          return { question: { Resource, Access, Segment }, path, init };
        });
      });
      const body = JSON.stringify(cases.map(({ question }) => question));
      // Half of the tokens ask about themselves.
      const response = await (i % 2 === 0
        ? dc1.fetch(dc1.firstGateway, `internal/acl/explain?dc=${dc}`, { method: 'POST', body, headers })
        : dc1.fetch(dc1.firstGateway, `internal/acl/explain?dc=${dc}&accessor=${each.AccessorID}`, {
            method: 'POST',
            body,
          }));
      const real = await Promise.all(
        cases.map(async ({ init, path, question }) => {
          const answer = await dc1.fetch(dc1.servers[0], `${path}dc=${dc}`, { ...init, headers });
          expect([200, 403, 404], await answer.text()).toContain(answer.status);
          outcomes.add(`${question.Resource} ${question.Access} ${answer.status === 403}`);
          return {
            Resource: question.Resource,
            Access: question.Access,
            Allow: answer.status !== 403,
            ...(question.Segment && { Segment: question.Segment }),
          };
        }),
      );
      expect(await response.json(), `token ${i} in ${dc}`).toMatchObject(real);
    }
  }
  expect(outcomes.size).toBe(2 * Object.keys(requests).length);
});

test.each([
  ['service DB.stored', 'service "db.stored" { policy = "deny" }', false, 'registered as "db.stored"'],
  ['node DB.stored', 'node "db.stored" { policy = "deny" }', false, 'registered as "db.stored"'],
  ['service db.stored', 'node "host" { policy = "deny" }', true, 'nodes of 1 of its 1 instances'],
  ['acl', '', false, 'the default policy never grants acl'],
])('a read of %s names the reason', async (question, rule, Allow, note) => {
  const [Resource, Segment] = question.split(' ');
  const asked = await token('', [{ ID: (await policy(crypto.randomUUID(), rule)).ID }]);
  await replicated(asked);
  const path = `internal/acl/explain?dc=dc2&accessor=${asked.AccessorID}`;
  expect(
    await dc1.call(dc1.firstGateway, path, [{ Resource, Segment, Access: 'read' }], 'POST'),
  ).toMatchObject([{ Allow, Rule: Allow ? '' : rule, Note: expect.stringContaining(note) }]);
});

test.each(['dc1', 'dc2'])(
  'a read in %s is explained as allowed exactly if the lookup finds the name',
  async (dc) => {
    const spellings = [...new Set(STORED.flatMap((name) => [name, name.toLowerCase(), name.toUpperCase()]))];
    const rule = fc
      .tuple(
        fc.constantFrom('service', 'node'),
        fc.constantFrom(
          '_prefix ""',
          ...spellings.flatMap((name) => [`_prefix "${name}"`, ` "${name}.stored"`]),
        ),
        fc.constantFrom('read', 'deny'),
      )
      .map(([resource, match, level]) => `${resource}${match} { policy = "${level}" }`);
    const questions = ['service', 'node'].flatMap((Resource) =>
      spellings.map((name) => ({ Resource, Access: 'read', Segment: `${name}.stored` })),
    );
    const outcomes = new Set();
    for (const [i, rules] of (
      await fc.sample(fc.array(rule, { minLength: 8 }), { seed: 1, numRuns: 8 })
    ).entries()) {
      const { ID } = await policy(`reads-${dc}-${i}`, `node "host" { policy = "read" }\n${rules.join('\n')}`);
      const asked = await token('', [{ ID }]);
      await replicated(asked);
      const headers = { 'X-Consul-Token': asked.SecretID };
      const real = await Promise.all(
        questions.map(async ({ Resource, Segment }) => {
          const path = `${Resource === 'node' ? 'catalog/node' : 'health/service'}/${Segment}?dc=${dc}`;
          const found = await (await dc1.fetch(dc1.servers[0], path, { headers })).json();
          const Allow = found !== null && found.length !== 0;
          outcomes.add(Resource + Allow);
          return { Resource, Segment, Allow };
        }),
      );
      const path = `internal/acl/explain?dc=${dc}&accessor=${asked.AccessorID}`;
      expect(await dc1.call(dc1.firstGateway, path, questions, 'POST'), rules.join('\n')).toMatchObject(real);
    }
    expect(outcomes.size).toBe(4);
  },
);
