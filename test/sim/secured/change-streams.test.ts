/** Compares the states that change streams build from deltas with full reads, over seeded histories. */

import { expect, test } from 'vitest';
import { ListMemory } from '../../../gateway/http/list-memory.ts';
import { withoutQuery } from '../../../gateway/http/target.ts';
import { createChanges } from '../../../gateway/routes/watch/changes.ts';
import { parseTopics, updateOf } from '../../../gateway/routes/watch/topics.ts';
import type { Dispatch } from '../../../gateway/upstream/request.ts';
import { MAX_CHANGES, MIN_INSTANCES } from '../../../node/state/catalog/instance-changes.ts';
import { SeededRandom } from '../../../shared/testing/simulated-env.ts';
import { SecuredCluster } from './cluster.ts';

const READER = '00000000-0000-4000-8000-000000000900';
const QUERIES = [
  'health=web&service=web',
  'health=web&passing&stale',
  'health=web&service=web&tag=a&node-meta=rack:1',
  `health=WEB&filter=${encodeURIComponent('Service.Port != 1')}`,
];
/** `big` has enough instances for the servers to record changes. */
const NODES = ['big', 'n1', 'N1', 'n2', 'n3'];
const RULES = [
  'node_prefix "" { policy = "read" } service_prefix "" { policy = "read" }',
  'node_prefix "" { policy = "read" } service "web" { policy = "read" }',
  'node_prefix "n" { policy = "read" } service_prefix "" { policy = "read" }',
  'node_prefix "" { policy = "read" } node "n2" { policy = "deny" } service_prefix "" { policy = "read" }',
];

async function fixtureOf(cluster: SecuredCluster) {
  const put = (path: string, body: unknown) => cluster.ok<{ ID: string }>('PUT', path, { body });
  const fill = async () => {
    await put('catalog/register', { Node: 'big', Address: '192.0.2.1' });
    const services = Array.from({ length: MIN_INSTANCES + 4 }, (_, i) => ({
      ID: `web-${i}`,
      Service: 'web',
    }));
    await put(
      'txn',
      services.map((Service) => ({ Service: { Verb: 'set', Node: 'big', Service } })),
    );
  };
  await fill();
  const policy = await put('acl/policy', { Name: 'reader', Rules: RULES[0] });
  await put('acl/token', { SecretID: READER, Policies: [{ ID: policy.ID }] });

  const upstream = { isOlder: false, gate: Promise.resolve(), bodies: [] as string[] };
  const dispatch: Dispatch = async ({ target }) => {
    await upstream.gate;
    const path = (upstream.isOlder ? withoutQuery(target, 'changes') : target).slice('/v1/'.length);
    const { status, headers, text } = await cluster.call('GET', path, { token: READER });
    upstream.bodies.push(text);
    return { status, headers, body: Buffer.from(text) };
  };
  const changes = createChanges({
    memory: new ListMemory(2 ** 29),
    dispatch,
    tokens: { since: () => 0 },
    maxFeeds: 100,
    maxBytes: 64 << 20,
    lingerMs: 0,
    clock: cluster.clock,
    random: new SeededRandom(1),
  });
  /** @returns a function that compares the stream's state with full reads */
  const follow = async (query: string) => {
    const { body } = await changes.open({ method: 'GET', target: `/v1/watch?${query}`, headers: [] });
    if (body instanceof Uint8Array) throw new Error(`${query} was refused`);
    const states = new Map<string, Map<string, unknown>>();
    void (async () => {
      for await (const chunk of body)
        for (const [, json] of Buffer.from(chunk)
          .toString()
          .matchAll(/^data: (.*)$/gm)) {
          const { topic, entries, key, value } = JSON.parse(json);
          if (entries !== undefined)
            states.set(topic, new Map(entries.map((each) => [each.key, each.value])));
          else if (value === undefined) states.get(topic)?.delete(key);
          else states.get(topic)?.set(key, value);
        }
    })();
    return async () => {
      for (const { name, kind, target } of parseTopics(query)) {
        const { text } = await cluster.call('GET', withoutQuery(target, 'stale').slice(4), { token: READER });
        const entries = updateOf(kind, Buffer.from(text))?.entries ?? [];
        const lines = (pairs: Iterable<unknown>) => Array.from(pairs, (pair) => JSON.stringify(pair)).sort();
        expect(lines(states.get(name) ?? ['no snapshot']), `${name} of ${query}`).toEqual(
          lines(entries.map(({ key, json }) => [key, JSON.parse(json)])),
        );
      }
    };
  };
  const setRules = (Rules: string) => put(`acl/policy/${policy.ID}`, { Name: 'reader', Rules });
  return { put, fill, upstream, follow, setRules };
}

test('a change to a large service is sent alone, and never names an instance that the token cannot read', () =>
  SecuredCluster.run(async (cluster) => {
    const { put, upstream, follow, setRules } = await fixtureOf(cluster);
    await setRules(RULES[3]);
    const compare = await follow('health=web&service=web');
    upstream.bodies.length = 0;
    for (const Node of ['n2', 'n1'])
      await put('catalog/register', { Node, Address: '192.0.2.2', Service: { Service: 'web' } });
    await cluster.eventually(compare);
    const sent = upstream.bodies.join('');
    expect(sent).toContain('"n1"');
    expect(sent).not.toMatch(/"n2"|"big"/);
  }));

test.each([1, 2])('streams equal full reads after every step of history %i', { tags: ['long'] }, (seed) =>
  SecuredCluster.run(async (cluster) => {
    const { fill, upstream, follow, setRules } = await fixtureOf(cluster);
    const random = new SeededRandom(seed);
    const pick = <T>(items: readonly T[]) => items[Math.floor(random.next() * items.length)] as T;
    const id = () => pick(['web-0', 'WEB-0', 'web-1']);
    /** The catalog refuses some writes, such as a check of a missing instance. */
    const attempt = (path: string, body: object) =>
      cluster.call('PUT', path, { body: { Node: pick(NODES), ...body } });
    const register = (body: object) =>
      attempt('catalog/register', { Address: '192.0.2.2', SkipNodeUpdate: true, ...body });
    const check = (ServiceID: string) => ({
      Name: pick(['c', 'd']),
      ServiceID,
      Status: pick(['passing', 'critical']),
    });
    const service = () => ({
      ID: id(),
      Service: pick(['web', 'web', 'web', 'web', 'Web', 'db']),
      Tags: [pick(['a', 'b'])],
      Port: pick([1, 2]),
    });
    let port = 0;
    /** Like any blocking query, a stream notices new permissions at the next change. */
    const wake = () => register({ Node: 'big', Service: { ID: 'web-9', Service: 'web', Port: ++port } });
    const writes = [
      () => register({ Service: service() }),
      () => register({ Service: service() }),
      () => register({ Check: check(id()) }),
      () => register({ Check: check('') }),
      () => register({ SkipNodeUpdate: false, NodeMeta: { rack: pick(['1', '2']) } }),
      () => attempt('catalog/deregister', { ServiceID: id() }),
      () => attempt('catalog/deregister', { CheckID: pick(['c', 'd']) }),
      () => attempt('catalog/deregister', { Node: pick(NODES.slice(1)) }),
    ];
    const archive = await cluster.save();
    const disruptions = [
      () => setRules(pick(RULES)).then(wake),
      () => setRules(RULES[0]).then(wake),
      () => cluster.restore(archive),
      () => cluster.changeLeader(),
      () => attempt('catalog/deregister', { Node: 'big' }).then(fill),
      async () => {
        upstream.isOlder = true;
        await wake();
        await cluster.sleep(100);
        await setRules(pick(RULES)).then(wake);
        upstream.isOlder = false;
      },
      async () => {
        const { promise, resolve } = Promise.withResolvers<void>();
        upstream.gate = promise;
        await wake();
        await register({ Node: 'n3', Service: { ID: `missed-${port}`, Service: 'web' } });
        for (let i = 0; i <= MAX_CHANGES / MIN_INSTANCES; i++)
          await register({ Node: 'big', Check: { Name: 'c', Status: 'passing', Output: `${i}` } });
        resolve();
      },
    ];
    const comparisons = await Promise.all(QUERIES.map(follow));
    const compare = async () => {
      await cluster.sleep(100);
      for (const comparison of comparisons) await cluster.eventually(comparison, 5000);
    };
    for (const disrupt of disruptions.toSorted(() => random.next() - 0.5)) {
      for (let step = 0; step < 10; step++) {
        for (let count = pick([1, 2, 4]); count > 0; count--) await pick(writes)();
        await compare();
      }
      await disrupt();
      await compare();
    }
    const deltas = upstream.bodies.filter((body) => /^{"Since":[1-9]/.test(body));
    expect(deltas.length).toBeGreaterThan(upstream.bodies.length / 2);
  }),
);
