/**
 * Registers services with empty and omitted `Meta` and `Tags`, and compares every read with Consul's. A collection
 * that Consul returns empty must be empty. Where Consul has null, only the listed reads may differ.
 *
 * @module-tag default-tier
 */

import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { consulFlags } from '../../../launch/consul.ts';
import { type DevAgent, startDevAgent } from '../../../launch/dev-agent.ts';
import { type LocalCluster, startCluster } from '../../../launch/local-cluster.ts';
import { eventually, eventuallyHolds } from '../../../shared/testing/eventually.ts';
import { request, requestJson } from '../../../shared/testing/request.ts';
import { findConsul } from '../../e2e/tools.ts';

const consul = findConsul();
const EMPTY = { Meta: {}, Tags: [] };
const FORMS = { empty: EMPTY, omitted: {} };
const IN_FILE = [{ name: 'file-empty', meta: {}, tags: [] }, { name: 'file-omitted' }];
const COLLECTION = /^(Service|Node)?(Meta|Tags)$/;
/** See docs/reference/compatibility.md. */
const LOCAL_AT_GATEWAY = 'agent/health/service/name/NAME .Checks.ServiceTags';
const MAY_BE_EMPTY = /^(query|internal|txn)\S* \S*Tags$|^health\/service\/\S+\?(cached|index)\S* \S*Meta$/;

function* collectionsIn(value, path = '') {
  if (typeof value !== 'object' || value === null) return;
  for (const [key, inner] of Object.entries(value)) {
    const at = Array.isArray(value) ? path : `${path}.${key}`;
    if (!COLLECTION.test(key)) yield* collectionsIn(inner, at);
    else if (Object.keys(inner ?? {}).length === 0) yield [at, inner];
  }
}

/** Keeps only the service's own entries. */
function about(name, value) {
  const isOwn = (item) =>
    (item?.ServiceID ?? item?.Service?.ID ?? (item?.Service && item.ID) ?? name) === name;
  return JSON.parse(JSON.stringify(value), (key, inner) =>
    Array.isArray(inner) ? inner.filter(isOwn) : key === '' || isOwn(inner) ? inner : undefined,
  );
}

async function readAll(url, name) {
  const call = (path, body) => requestJson(`${url}/v1/${path}`, { body });
  const { Node } = await eventually(async () => (await call(`catalog/service/${name}`))[0]);
  const isLocal = !/^(catalog|txn)/.test(name);
  const paths = [
    ...(isLocal
      ? ['services', 'checks', 'service/NAME', 'health/service/id/NAME', 'health/service/name/NAME']
      : []
    ).map((path) => `agent/${path}`),
    ...['service/NAME', 'service/NAME?cached', 'node/NODE', 'node-services/NODE'].map(
      (path) => `catalog/${path}`,
    ),
    ...['', '?cached', '?index=1'].map((query) => `health/service/NAME${query}`),
    'health/checks/NAME',
    'query/NAME/execute',
    'internal/ui/node/NODE',
    'txn',
  ];
  const found = {};
  for (const path of paths) {
    const body =
      path === 'txn' ? [{ Service: { Verb: 'get', Node, Service: { ID: name, Service: name } } }] : undefined;
    const value = await call(path.replace('NAME', name).replace('NODE', Node), body);
    for (const [at, inner] of collectionsIn(about(name, value))) found[`${path} ${at}`] = inner;
  }
  return found;
}

async function registerAll(url, floatingUrl = url) {
  const put = (path, body, base = url) => requestJson(`${base}/v1/${path}`, { body });
  const Check = { TTL: '1h', Status: 'passing' };
  for (const [form, given] of Object.entries(FORMS)) {
    await put('agent/service/register', { Name: `agent-${form}`, ...given, Check });
    await put(
      'agent/service/register',
      { Name: `floating-${form}`, Address: '127.0.0.9', ...given, Check },
      floatingUrl,
    );
    const node = { Node: form, Address: '127.0.0.9', NodeMeta: given.Meta };
    await put('catalog/register', { ...node, Service: { Service: `catalog-${form}`, ...given } });
    const Service = { ID: `txn-${form}`, Service: `txn-${form}`, ...given };
    await put('txn', [{ Service: { Verb: 'set', Node: form, Service } }]);
  }
  const template = {
    Template: { Type: 'name_prefix_match' },
    Service: { Service: ['$', '{name.full}'].join('') },
  };
  await request(`${url}/v1/query`, { method: 'POST', body: template });
}

describe.runIf(consul !== undefined)('empty Meta and Tags', () => {
  const names = ['file', 'agent', 'floating', 'catalog', 'txn'].flatMap((way) =>
    Object.keys(FORMS).map((form) => `${way}-${form}`),
  );
  let peer: DevAgent;
  let cluster: LocalCluster;

  const expectSameAsConsul = async (url) => {
    for (const name of names)
      await eventuallyHolds(async () => {
        const [theirs, ours] = await Promise.all([readAll(peer.url, name), readAll(url, name)]);
        expect(Object.keys(theirs).length).toBeGreaterThan(10);
        const differences = Object.entries(theirs).filter(
          ([read, value]) =>
            JSON.stringify(ours[read]) !== JSON.stringify(value) &&
            !(value === null && ours[read] && MAY_BE_EMPTY.test(read)) &&
            !(
              url === cluster.firstGateway.url &&
              /^(file|agent)-/.test(name) &&
              read === LOCAL_AT_GATEWAY &&
              ours[read] === null
            ),
        );
        expect(differences, name).toEqual([]);
      });
  };

  beforeAll(async () => {
    cluster = await startCluster({ servers: 1, settings: { services: IN_FILE, undo_window: '1h' } });
    const file = join(cluster.folder, 'services.json');
    writeFileSync(file, JSON.stringify({ services: IN_FILE }));
    peer = await startDevAgent({}, [...consulFlags(consul), `-config-file=${file}`], consul);
    await registerAll(peer.url);
    await registerAll(cluster.agents[0].url, cluster.firstGateway.url);
  });
  afterAll(() => Promise.all([peer?.process.stop('SIGKILL'), cluster?.stop()]));

  test('are read back as in Consul, at an agent and through a gateway', async () => {
    await expectSameAsConsul(cluster.agents[0].url);
    await expectSameAsConsul(cluster.firstGateway.url);
  });

  test('survive a snapshot restore and a restart', async () => {
    const [agent] = cluster.agents;
    const archive = await (await cluster.fetch(agent, 'snapshot')).arrayBuffer();
    await requestJson(`${agent.url}/v1/snapshot`, { body: archive });
    await agent.crash();
    agent.start();
    await cluster.waitUntilReady();
    // A TTL check that has had no heartbeat restarts as critical.
    for (const name of names.filter((each) => /^(agent|floating)/.test(each)))
      await eventually(() => cluster.call(agent, `agent/check/pass/service:${name}`, {}).then(() => true));
    await expectSameAsConsul(agent.url);
  });

  test('survive a removal and its undo', async () => {
    const gateway = cluster.firstGateway;
    await cluster.call(gateway, 'agent/service/register', { Name: 'undone', Address: '127.0.0.9', ...EMPTY });
    const since = new Date(Date.now() + 1);
    await eventually(() => new Date() > since);
    await cluster.call(gateway, 'agent/service/deregister/undone', {});
    const { code, output } = await cluster.cli(gateway, [
      'undo',
      `-since=${since.toISOString()}`,
      '-yes',
      'undone',
    ]);
    expect(code, output).toBe(0);
    const found = await cluster.call(gateway, 'health/service/undone');
    expect(found.map(({ Service }) => Service.Meta)).toEqual([{}]);
  });

  test.each(['agent', 'floating'])(
    'an %s service stays empty after patches, and can be renamed',
    async (way) => {
      const member = way === 'agent' ? cluster.agents[0] : cluster.firstGateway;
      const ID = `${way}-empty`;
      for (const Meta of [{ team: 'a' }, { team: null }])
        await cluster.call(member, `agent/service/${ID}?add-tag=patched`, { Meta }, 'PATCH');
      const read = (name) => cluster.call(member, `health/service/${name}`);
      await eventuallyHolds(async () =>
        expect((await read(ID)).map(({ Service }) => [Service.Tags, Service.Meta])).toEqual([
          [['patched'], {}],
        ]),
      );
      await cluster.call(member, 'agent/service/register', {
        ID,
        Name: `${way}-renamed`,
        Address: '127.0.0.9',
      });
      await eventuallyHolds(async () =>
        expect([await read(ID), await read(`${way}-renamed`)]).toMatchObject([
          [],
          [{ Service: { ID, Tags: [], Meta: null } }],
        ]),
      );
    },
  );
});
