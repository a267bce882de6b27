/**
 * Meta keys with `.`, `/` and `:` on a secured cluster, as `extended_meta_keys` is turned on and off. The tests build on each other.
 *
 * @module-tag default-tier
 */

import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createClient } from 'proconsul/client';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { type LocalCluster, startCluster } from '../../../launch/local-cluster.ts';
import { CURRENT } from '../../../launch/member.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { freePorts } from '../../../shared/testing/ports.ts';
import { startPrometheusWith } from '../../e2e/prometheus.ts';
import { findPrometheus } from '../../e2e/tools.ts';

const META = { 'app.kubernetes.io/name': 'shop', 'management.port': '8081', 'urn:zone': 'a' };
const FLOATING = { 'X-Proconsul-Floating': '1' };
const REFUSAL = "Couldn't load metadata pair ('a.b', 'c'): Key contains invalid characters";
const HINT = expect.stringContaining('extended_meta_keys');
const prometheusProgram = findPrometheus();
let cluster: LocalCluster;
let [server, client, gateway, own] = [];

beforeAll(async () => {
  cluster = await startCluster({ servers: 1, clients: 1, isSecured: true });
  [server, client] = cluster.agents;
  gateway = cluster.firstGateway;
  own = await cluster.agent('own', { extended_meta_keys: true, host_floating_services: false }, 'client');
});
afterAll(() => cluster.stop());

async function send(at, path, body, { method = 'PUT', headers = {} } = {}) {
  const init = {
    method,
    headers: { 'X-Consul-Token': cluster.token, ...headers },
    body: JSON.stringify(body),
  };
  const response = await cluster.fetch(at, path, init);
  return [`${response.status} ${await response.text()}`.trim(), response.headers.get('x-proconsul-warning')];
}
const service = (Name, Meta) => ({ Name, Address: '127.0.0.1', Port: 80, Meta });
const register = (at, name, meta, headers) =>
  send(at, 'agent/service/register', service(name, meta), { headers });
const patch = (at, id, body) => send(at, `agent/service/${id}`, body, { method: 'PATCH' });
const external = (at, Service, Meta) =>
  send(at, 'catalog/register', { Node: 'saas', Address: '127.0.0.1', Service: { Service, Meta } });
const transact = (at, Service, Meta) =>
  send(at, 'txn', [{ Service: { Verb: 'set', Node: 'saas', Service: { Service, Meta } } }]);
const query = (at, Name, ServiceMeta) =>
  send(at, 'query', { Name, Service: { Service: 'floating', ServiceMeta } }, { method: 'POST' });
const statusOf = async (pending) => (await pending)[0].slice(0, 3);
const entry = async (name) => (await cluster.call(server, `catalog/service/${name}`))[0];
const metaOf = async (name) => (await entry(name))?.ServiceMeta;
const cli = async (...args) => (await cluster.cli(gateway, args, CURRENT)).output;
const fileOf = (name, text) => {
  writeFileSync(join(cluster.folder, name), text);
  return join(cluster.folder, name);
};
const apply = (name, text, ...flags) =>
  cli('apply', '-f', fileOf(name, text), '-owner=test', '-yes', ...flags);
const TABLE = 'name,address,port,meta.a.b\nplain,127.0.0.1,1,\ndotted,127.0.0.1,2,c\n';

const configure = (agent, settings) =>
  fileOf(`${agent.name}.json`, JSON.stringify(Object.assign(agent.settings, settings)));

async function restart(agent, settings = {}) {
  configure(agent, settings);
  await agent.run(CURRENT);
  await cluster.waitUntilReady();
}

/** Every way to add a key. */
const attempts = (at) =>
  Promise.all([
    register(gateway, 'new', { 'a.b': 'c' }),
    register(at, 'new', { 'a.b': 'c' }),
    patch(gateway, 'old', { Meta: { 'a.b': 'c' } }),
    external(gateway, 'new', { 'a.b': 'c' }),
    transact(gateway, 'new', { 'a.b': 'c' }),
    query(gateway, 'new', { 'a.b': 'c' }),
  ]);
const withoutHops = (text) => text.replace('rpc error making call: ', '');
let refusals: string[];

async function expectRefusals(at) {
  const responses = await attempts(at);
  expect(responses.map(([text]) => withoutHops(text))).toEqual(refusals);
  for (const [, warning] of responses) expect(warning).toEqual(HINT);
  expect(await apply('a.csv', TABLE)).toMatch(
    /row 3, column meta\.a\.b: Key contains invalid characters.*extended_meta_keys.*Nothing was changed/s,
  );
}

test('without the setting, the keys are refused before anything changes', async () => {
  await own.run(CURRENT);
  await cluster.waitForAgents();
  await expect.poll(() => statusOf(register(gateway, 'old', { a: 'b' }))).toBe('200');
  await external(gateway, 'external', {});
  await cli('snapshot', 'save', join(cluster.folder, 'before.snap'));
  refusals = (await attempts(client)).map(([text]) => withoutHops(text));
  for (const text of refusals) expect(text).toContain(REFUSAL);
  expect((await register(own, 'new', { 'a.b': 'c' }, FLOATING))[0]).toBe(refusals[0]);
  await expectRefusals(client);
  expect([await entry('new'), await entry('plain')]).toEqual([undefined, undefined]);
});

test('the setting admits the keys, and replaying the log adds no refused key', async () => {
  await restart(server, { extended_meta_keys: true, undo_window: '1h' });
  await expect.poll(() => statusOf(external(client, 'external', META))).toBe('200');
  expect(await entry('new')).toBeUndefined();
  await expect.poll(() => statusOf(register(own, 'local', META))).toBe('200');
  expect(await metaOf('local')).toEqual(META);
});

test("the servers' setting admits the keys through an agent without it", async () => {
  await expect.poll(() => statusOf(register(client, 'floating', META, FLOATING))).toBe('200');
  expect(await entry('floating')).toMatchObject({ Node: 'client1', ServiceMeta: META });
  expect(await statusOf(transact(client, 'transacted', META))).toBe('200');
  expect(await cli('services', 'update', '-id=old', '-meta=x/y:z=1')).toContain('Updated');
  expect(await metaOf('old')).toEqual({ a: 'b', 'x/y:z': '1' });
  expect(await cli('services', 'register', '-name=cli', '-address=127.0.0.1', '-meta=a.b=c')).toContain(
    'Registered',
  );
  const library = createClient({ address: gateway.url, token: cluster.token });
  await library.agent.services.register(service('library', META));
  expect([await metaOf('cli'), await metaOf('library')]).toEqual([{ 'a.b': 'c' }, META]);

  const local = await cluster.cli(client, ['services', 'register', '-name=new', '-meta=a.b=c'], CURRENT);
  expect(local.output).toMatch(/^Warning: .*extended_meta_keys.*400 \(Invalid Service Meta: Couldn't load/s);
});

test.each([
  ['a.csv', TABLE, 'dotted'],
  ['a.yml', 'services:\n- { name: yml, address: 127.0.0.1, meta: { a.b: c } }', 'yml'],
  ['a.json', '{"services": [{"name": "json", "address": "127.0.0.1", "meta": {"a.b": "c"}}]}', 'json'],
  ['a.hcl', 'service {\n name = "hcl"\n address = "127.0.0.1"\n meta { "a.b" = "c" }\n}', 'hcl'],
])('apply reads the keys from %s', async (name, text, id) => {
  expect(await apply(name, text)).toContain('Applied');
  expect(await metaOf(id)).toEqual({ 'a.b': 'c', 'proconsul-owner': 'test' });
});

test.each(['csv', 'yaml', 'json'])('an export as %s shows no drift', async (format) => {
  const exported = await cli('export', '-owner=test', `-format=${format}`);
  expect(exported).toContain('a.b');
  expect(await apply(`export.${format}`, exported, '-check')).toContain(
    '0 to add, 0 to change, 0 to remove, 5 unchanged',
  );
});

test('other characters, oversized pairs and keys with the same label are refused', async () => {
  for (const [meta, problem] of [
    [{ 'a.b c': '' }, 'Key contains invalid characters'],
    [{ ['.'.repeat(129)]: '' }, 'Key is too long'],
    [{ 'a.b': 'x'.repeat(513) }, 'Value is too long'],
    [{ 'consul-a.b': '' }, 'reserved'],
    [{ 'a.b': '1', 'a-b': '2' }, "Keys 'a.b' and 'a-b' would both become the Prometheus label 'a_b'"],
    [{ 'a.b': '1', 'a/b': '2' }, 'would both become'],
  ])
    for (const write of [
      register(gateway, 'new', meta),
      register(own, 'new', meta),
      external(gateway, 'new', meta),
      transact(gateway, 'new', meta),
    ])
      expect(await write).toEqual([expect.stringContaining(problem), null]);
  for (const id of ['floating', 'local'])
    expect((await patch(gateway, id, { Meta: { urn_zone: 'b' } }))[0]).toMatch(/^400 .*would both become/);
  expect(await apply('b.csv', 'name,address,meta.proconsul.owner\nnew,127.0.0.1,x')).toContain(
    'would both become',
  );
  expect(await statusOf(register(gateway, 'alike', { 'a-b': '1', a_b: '2', 'x.y': '3' }))).toBe('200');
  expect(
    await send(
      gateway,
      'query',
      { Name: 'n', Service: { Service: 'a', NodeMeta: { 'a.b': 'c' } } },
      { method: 'POST' },
    ),
  ).toEqual([expect.stringContaining(REFUSAL), null]);
});

test('filters, prepared queries and the health metrics select the keys', async () => {
  const found = async (filter) =>
    (await cluster.call(gateway, `health/service/floating?filter=${encodeURIComponent(filter)}`)).length;
  expect(await found('Service.Meta["app.kubernetes.io/name"] == shop and "urn:zone" in Service.Meta')).toBe(
    1,
  );
  expect(await found('Service.Meta["management.port"] == "1" or "urn.zone" in Service.Meta')).toBe(0);
  await query(gateway, 'hit', { 'management.port': '8081' });
  await query(gateway, 'miss', { 'management.port': '1' });
  const nodes = async (name) => (await cluster.call(gateway, `query/${name}/execute`)).Nodes?.length ?? 0;
  expect([await nodes('hit'), await nodes('miss')]).toEqual([1, 0]);
  const metrics = await cluster.fetch(
    gateway,
    'prometheus/health?service=floating&meta=app.kubernetes.io/name',
  );
  expect(await metrics.text()).toMatch(/meta_info\{key="app\.kubernetes\.io\/name",.*value="shop"\} 1/);
});

test.skipIf(prometheusProgram === undefined)(
  'both kinds of discovery give Prometheus the same labels',
  async () => {
    const relabel_configs = [{ action: 'labelmap', regex: '__meta_consul_service_metadata_(.+)' }];
    const url = `${gateway.url}/v1/prometheus/sd?service=floating`;
    const scrape_configs = [
      {
        job_name: 'consul',
        consul_sd_configs: [
          { server: new URL(gateway.url).host, token: cluster.token, services: ['floating'] },
        ],
        relabel_configs,
      },
      {
        job_name: 'http',
        http_sd_configs: [{ url, authorization: { credentials: cluster.token } }],
        relabel_configs,
      },
    ];
    const prometheus = startPrometheusWith(
      prometheusProgram,
      JSON.stringify({ scrape_configs }),
      (await freePorts(1))[0],
    );
    onTestFinished(() => prometheus.stop());
    await eventually(async () => (await prometheus.targets())?.length === 2, 'both targets');
    const labels = {
      app_kubernetes_io_name: 'shop',
      management_port: '8081',
      urn_zone: 'a',
      instance: '127.0.0.1:80',
    };
    for (const target of await prometheus.targets())
      expect(target.labels).toEqual({ ...labels, job: expect.any(String) });
  },
);

test('a file may have the keys only with the setting', async () => {
  const config = {
    data_dir: cluster.folder,
    bind_addr: '127.0.0.1',
    service: { name: 'filed', token: cluster.token, meta: META },
  };
  expect(await cli('validate', fileOf('config.json', JSON.stringify(config)))).toMatch(
    /invalid characters.*extended_meta_keys/,
  );
  await restart(own, { service: config.service });
  await expect.poll(() => metaOf('filed')).toEqual(META);
  delete own.settings.service;
});

test('once the setting is off, new keys are refused as before, with a warning', async () => {
  await cli('snapshot', 'save', join(cluster.folder, 'keys.snap'));
  await restart(server, { extended_meta_keys: false });
  await restart(own, { extended_meta_keys: false });
  await send(gateway, 'agent/service/deregister/dotted-127.0.0.1-2', {});
  await expectRefusals(own);
  const sidecar = { ...service('new'), Connect: { SidecarService: { Meta: { 'a.b': 'c' } } } };
  for (const at of [gateway, own])
    expect(await send(at, 'agent/service/register', sidecar)).toEqual([refusals[0], HINT]);
});

test('accepted instances are registered again, patched, applied and put into maintenance', async () => {
  for (const [id, at] of [
    ['floating', gateway],
    ['local', own],
    ['local', gateway],
  ]) {
    expect(await statusOf(register(at, id, META))).toBe('200');
    expect(await statusOf(patch(at, id, { Meta: { 'urn:zone': 'b' } }))).toBe('200');
    expect(await statusOf(send(at, `agent/service/maintenance/${id}?enable=true`, {}))).toBe('200');
    expect(await statusOf(patch(at, id, { Meta: { 'a.b': 'c' } }))).toBe('400');
    expect(await metaOf(id)).toEqual({ ...META, 'urn:zone': 'b' });
  }
  const relayed = { ...FLOATING, 'X-Proconsul-Relay': 'client1' };
  expect(await statusOf(register(server, 'floating', META, relayed))).toBe('200');
  expect([
    await statusOf(external(gateway, 'external', META)),
    await statusOf(transact(gateway, 'transacted', META)),
  ]).toEqual(['200', '200']);
  const yaml = (value) => `services:\n- { name: yml, address: 127.0.0.1, meta: { a.b: ${value} } }`;
  expect(await apply('a.yml', yaml('c'))).toContain('1 unchanged');
  expect(await apply('a.yml', yaml('d'))).toContain('Applied 1 change');
});

test('undo restores removed instances, keys and queries', async () => {
  const since = new Date().toISOString();
  await send(gateway, 'agent/service/deregister/library', {});
  await send(gateway, 'catalog/deregister', { Node: 'saas', ServiceID: 'external' });
  await patch(gateway, 'cli', { Meta: { 'a.b': null } });
  await cluster.call(
    gateway,
    `query/${(await cluster.call(gateway, 'query/hit/explain')).Query.ID}`,
    {},
    'DELETE',
  );
  expect([
    await statusOf(register(gateway, 'library', META)),
    await statusOf(external(gateway, 'external', META)),
  ]).toEqual(['400', '500']);
  expect(await cli('undo', `-since=${since}`, '-yes')).toContain('Restored 4 ');
  expect(await Promise.all(['library', 'external', 'cli'].map(metaOf))).toEqual([META, META, { 'a.b': 'c' }]);
});

test('an agent puts back its own instance after the catalog has lost it', async () => {
  await own.crash();
  await send(server, 'catalog/deregister', { Node: 'own', ServiceID: 'local' });
  expect(await entry('local')).toBeUndefined();
  await restart(own);
  await expect.poll(() => metaOf('local')).toMatchObject({ 'management.port': '8081' });
});

test('a floating service fails over with its keys', async () => {
  await client.crash();
  for (const id of ['floating', 'library', 'cli'])
    await expect.poll(async () => (await entry(id))?.Node).toBe('server1');
  expect(await statusOf(register(gateway, 'floating', META))).toBe('200');
  expect(await entry('floating')).toMatchObject({ Node: 'server1', ServiceMeta: META });
  await restart(client);
});

test('a restore brings the keys back', async () => {
  expect(await cli('snapshot', 'restore', join(cluster.folder, 'before.snap'))).toContain('Restored');
  expect([await metaOf('external'), await metaOf('library')]).toEqual([{}, undefined]);
  expect(await cli('snapshot', 'restore', join(cluster.folder, 'keys.snap'))).toContain('Restored');
  expect([await metaOf('external'), await metaOf('library')]).toEqual([META, META]);
});
