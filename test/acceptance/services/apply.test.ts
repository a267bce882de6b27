/** `apply` and `export` on a secured cluster, through the gateway and at an agent. */

import { spawnSync } from 'node:child_process';
import { readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import * as fc from 'fast-check';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { CURRENT } from '../../../launch/member.ts';
import { type RunOptions, runCli } from '../../../node/cli/testing/run-cli.ts';
import { realEnv } from '../../../shared/env.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { freePorts } from '../../../shared/testing/ports.ts';
import { startPrometheusWith } from '../../e2e/prometheus.ts';
import { findPrometheus, findPrometheusWithHttp } from '../../e2e/tools.ts';
import { releaseBuild } from '../../releases.ts';
import { READ_RULES, startTargetsCluster, type TargetsCluster } from '../targets-cluster.ts';

let site: TargetsCluster;
beforeAll(async () => {
  site = await startTargetsCluster();
});
afterAll(() => site?.cluster.stop());

function file(name: string, content: string | object = ''): string {
  const path = join(site.cluster.folder, name);
  writeFileSync(path, typeof content === 'string' ? content : JSON.stringify(content));
  return path;
}
const cli = (args: string[], options: RunOptions = {}) =>
  runCli(args, { address: site.gateway.url, env: { CONSUL_HTTP_TOKEN: site.cluster.token }, ...options });
const apply = (path: string, owner: string, flags = '-yes', options: RunOptions = {}) =>
  cli(['apply', '-f', path, '-owner', owner, ...flags.split(' ').filter(Boolean)], options);
const call = (path: string, body?: unknown, method?: string) =>
  site.cluster.call(site.gateway, path, body, method);
const value = async (key: string) => (await site.cluster.fetch(site.gateway, `kv/${key}?raw`)).text();
const success = (text: string) => ({ code: 0, out: expect.stringContaining(text), err: expect.any(String) });
const failure = (text: string) => ({ code: 1, out: expect.any(String), err: expect.stringContaining(text) });

/** Runs the built CLI synchronously, to change the registry between a plan and its execution. */
function cliNow(args: string[], input = '') {
  const env = { ...process.env, CONSUL_HTTP_ADDR: site.gateway.url, CONSUL_HTTP_TOKEN: site.cluster.token };
  return spawnSync(process.execPath, [CURRENT.agent, ...args], { env, input }).status;
}

const rich = (ID: string) => ({
  ID,
  Name: 'rich',
  Address: '127.0.0.1',
  Port: 1,
  Tags: ['a,b', '=1+1'],
  Meta: { buildID: '007', empty: '', lines: ' a\r\nb' },
  Weights: { Passing: 10, Warning: 1 },
  TaggedAddresses: { wan: { Address: 'wan.example', Port: 2 } },
  Checks: [
    { HTTP: 'http://127.0.0.1:1/', Interval: '1h', Header: { Authorization: ['hunter2'] } },
    { CheckID: `${ID}-ttl`, TTL: '1h', Status: 'passing' },
  ],
  Connect: { SidecarService: { Proxy: { Upstreams: [{ DestinationName: 'db', LocalBindPort: 5 }] } } },
});

test('plans, asks, applies, and writes nothing the second time', async () => {
  const path = file('first.json', { services: [rich('first')], keys: { 'first/a': 'secret-value' } });
  const drift = await apply(path, 'first', '-check -hide-values');
  expect(drift).toEqual({ ...success('2 to add'), code: 2 });
  expect(drift.out).not.toMatch(/hunter2|secret-value/);
  expect(await apply(path, 'first', '', { stdin: 'no' })).toEqual(failure('Nothing was changed'));
  expect(await site.instance('first')).toBeUndefined();
  expect(cliNow(['apply', '-f', path, '-owner=first'], 'y\n')).toBe(0);
  const state = async () => [(await site.instance('first')).Version, await call('kv/?recurse')];
  const before = await state();
  expect(await apply(path, 'first', '-yes -prune')).toEqual(success('0 to remove, 2 unchanged'));
  expect(await state()).toEqual(before);
  expect(await call('history?service=rich')).toContainEqual(
    expect.objectContaining({ ServiceID: 'first', Action: 'created' }),
  );
});

test('one invalid entry prevents all writes', async () => {
  const services = [
    { name: 'valid' },
    { name: 'bad', check: { ttl: '1s', interval: '1s' } },
    { name: 'from-file' },
  ];
  const run = await apply(file('bad.json', { services, keys: { valid: '1' } }), 'bad');
  expect(run).toEqual(failure('service 2: Invalid check'));
  expect(run.err).toContain('configuration file of agent server1');
  expect([await site.instance('valid'), await value('valid')]).toEqual([undefined, '']);
});

test('prunes only its own entries, and all of them only with -allow-empty', async () => {
  await apply(file('a.yaml', 'services: [{name: a1}]\nkeys: {p/a1: x, p/recreated: x}'), 'a');
  await apply(file('b.yaml', 'services: [{name: b1}]\nkeys: {p/b1: x}'), 'b');
  await call('kv/p/recreated', {}, 'DELETE');
  await call('kv/p/recreated', 1);
  const empty = file('empty.csv', 'name,port\n');
  expect(await apply(empty, 'a', '-yes -prune')).toEqual(failure('-allow-empty'));
  expect(await apply(empty, 'a', '-yes -prune -allow-empty')).toEqual(success('Applied 3'));
  expect(await call('kv/p/?keys')).toEqual(['p/b1', 'p/recreated']);
  expect([await site.instance('a1'), await site.instance('b1')]).toEqual([undefined, expect.anything()]);

  const other = file('c.yaml', 'services: [{name: b1, port: 2}]\nkeys: {p/b1: y}');
  expect((await apply(other, 'c')).err.match(/belongs to owner "b"/g)).toHaveLength(2);
  expect(await apply(other, 'c', '-yes -take-over')).toEqual(success('Applied 2'));
  expect(await apply(empty, 'b', '-check -prune')).toEqual(success('0 to remove'));
});

test('keeps changes made after the plan, and then prunes nothing', async () => {
  await apply(file('race.yaml', 'services: [{name: race}, {name: race-old}]\nkeys: {race: 1}'), 'race');
  const onOut = () => [
    cliNow(['kv', 'put', 'race', 'theirs']),
    cliNow(['services', 'register', '-name=race', '-port=3']),
  ];
  const run = await apply(
    file('race.yaml', 'services: [{name: race, port: 2}]\nkeys: {race: 2}'),
    'race',
    '-yes -prune',
    { onOut },
  );
  expect(run).toEqual(failure('Applied 0 of 3'));
  expect(run.err.match(/concurrently/g)).toHaveLength(2);
  expect([await value('race'), (await site.instance('race')).Definition.Port]).toEqual(['theirs', 3]);
  await expect(call('agent/service/deregister/race?cas=1', {})).rejects.toThrow('409');
});

test('an interrupted run shows progress and can be repeated', async () => {
  const path = file(
    'many.csv',
    `name,address,port\n${Array.from({ length: 150 }, (_, i) => `many,127.0.0.1,${i + 1}`).join('\n')}`,
  );
  const controller = new AbortController();
  let nowMs = 0;
  const monotonicMs = () => {
    nowMs += 500;
    if (nowMs > 10_000) controller.abort();
    return nowMs;
  };
  const first = await apply(path, 'many', '-yes', {
    clock: { ...realEnv.clock, monotonicMs },
    interrupted: controller.signal,
  });
  expect(first).toEqual(failure('Progress: 2 of 150'));
  const written = Number(/Applied (\d+) of/.exec(first.err)[1]);
  expect(await apply(path, 'many')).toEqual(success(`Applied ${150 - written} changes`));
  expect(await call('catalog/service/many')).toHaveLength(150);
});

test.each(['floating', 'local'])(
  'a CSV row keeps the other fields and the maintenance mode of a %s service',
  async (id) => {
    await site.cluster.call(
      id === 'local' ? site.servers[1] : site.gateway,
      'agent/service/register',
      rich(id),
    );
    await call(`agent/service/maintenance/${id}?enable=true&reason=disk`, {});
    const path = file(
      'row.csv',
      `name,id,address,port,check.http,check.interval\nrich,${id},127.0.0.2,1,http://127.0.0.2:1/,1h`,
    );
    expect(await apply(path, id)).toEqual(success('Applied 1'));
    expect(await apply(path, id, '-check')).toEqual(success('1 unchanged'));
    expect(await site.instance(id)).toMatchObject({
      Maintenance: 'disk',
      Source: id === 'local' ? 'agent' : id,
    });
    expect(await call(`agent/service/${id}`)).toMatchObject({
      TaggedAddresses: { lan_ipv4: { Address: '127.0.0.2' } },
    });
    expect(JSON.parse((await cli(['export', '-format=json', `-owner=${id}`])).out).services).toMatchObject([
      {
        weights: { passing: 10 },
        checks: [{ id: `${id}-ttl` }, { header: { Authorization: ['hunter2'] } }],
        connect: { sidecar_service: {} },
      },
    ]);
    await expect(call('agent/service/register?cas=1', rich(id))).rejects.toThrow('409');
  },
);

test('check secrets need service:write, and tokens are never returned', async () => {
  const reader = await site.token(READ_RULES);
  const writer = await site.token(`${READ_RULES}\nservice_prefix "rich" { policy = "write" }`);
  for (const machine of [site.gateway, site.servers[1]])
    for (const path of [
      'internal/proconsul/definitions',
      'internal/proconsul/definitions?stale',
      'agent/definitions',
    ])
      for (const token of [site.cluster.token, writer, reader, '']) {
        const text = await (
          await site.cluster.fetch(machine, path, { headers: { 'X-Consul-Token': token } })
        ).text();
        expect(text.includes('"rich"')).toBe(token !== '');
        expect(text.includes('hunter2')).toBe(token !== '' && token !== reader);
        expect(text).not.toContain(site.cluster.token);
      }
  expect(await cli(['export', `-token=${reader}`])).toEqual(failure('lacks service:write'));
});

test('works at any agent, and leaves a service with the same ID on another agent alone', async () => {
  const path = file('direct.csv', 'name,id,address\ndirect,direct,127.0.0.1');
  expect(await apply(path, 'direct', '-yes', { address: site.servers[0].url })).toEqual(success('Applied 1'));
  const headers = { 'X-Consul-Token': site.cluster.token, 'X-Proconsul-Floating': '1' };
  for (const enable of [true, false]) {
    await site.cluster.fetch(site.servers[1], `agent/service/maintenance/direct?enable=${enable}&reason=r`, {
      method: 'PUT',
      headers,
    });
    expect(await call('health/checks/direct')).toMatchObject(
      enable ? [{ Notes: 'r', ServiceName: 'direct' }] : [],
    );
  }
  await site.cluster.call(site.servers[2], 'agent/service/register', { Name: 'direct' });
  expect(await apply(file('none.yaml'), 'direct', '-yes -prune -allow-empty')).toEqual(success('Applied 1'));
  expect(await call('catalog/service/direct')).toMatchObject([{ Node: 'server3' }]);
});

test.each(['yaml', 'json', 'csv'])('a %s export reads back without drift', async (format) => {
  const values = [Buffer.from([0xff, 0]), '', ' \n  a\r\n\n', '\uFEFF1.10', 'null', '\0\u0085\u2028'];
  for (const [at, body] of values.entries())
    await site.cluster.fetch(site.gateway, `kv/odd/${at}%20%25?flags=${at === 0 ? 2n ** 64n - 1n : 0}`, {
      method: 'PUT',
      body,
    });
  for (const key of ['<<', '007', 'null', 'folder/']) await call(`kv/${key}`, 1);
  const path = file(`export.${format}`);
  writeFileSync(path, '?'.repeat(1_000_000), { mode: 0o644 });
  expect(await cli(['export', `-out=${path}`])).toEqual(success('Wrote'));
  expect(statSync(path).mode & 0o777).toBe(0o600);
  expect(readFileSync(path, 'utf8')).toContain('many-127.0.0.1-150');
  expect(await apply(path, 'export', '-check')).toEqual(success('0 to add, 0 to change, 0 to remove'));
});

test.each(['floating', 'local'])('a definition replaces every field of a %s service', async (id) => {
  const path = file('plain.json', { ID: id, Name: 'plain' });
  expect(await apply(path, id)).toEqual(success('Applied 1'));
  expect((await site.instance(id)).Maintenance).toBe('disk');
  expect(await apply(path, id, '-check')).toEqual(success('1 unchanged'));
  expect(await apply(file('none.yaml'), id, '-yes -prune -allow-empty')).toEqual(success('Applied 1'));
  expect(await site.instance(id)).toBeUndefined();
});

test('tags under enable_tag_override are no drift, and survive other changes', async () => {
  const service = {
    name: 'redis',
    address: '127.0.0.1',
    port: 1,
    tags: ['standby'],
    enable_tag_override: true,
  };
  const path = (change = {}) =>
    file('redis.json', { ...service, connect: { sidecar_service: {} }, ...change });
  const tags = async () => (await call('catalog/service/redis?consistent'))[0].ServiceTags;
  expect(await apply(path(), 'redis')).toEqual(success('Applied 1'));
  const [{ Node, Service }] = await call('health/service/redis');
  await call('catalog/register', {
    Node: Node.Node,
    SkipNodeUpdate: true,
    Service: { ...Service, Tags: ['active'] },
  });
  expect(await apply(path(), 'redis', '-check')).toEqual(success('1 unchanged'));
  expect(await apply(path({ port: 2 }), 'redis')).toEqual(success('Applied 1'));
  expect(await tags()).toEqual(['active']);
  expect(await apply(path({ enable_tag_override: false }), 'redis')).toEqual(success('Applied 1'));
  expect(await tags()).toEqual(['standby']);
});

test('owners survive a snapshot restore', async () => {
  const [archive, path] = [file('backup.snap'), join(site.cluster.folder, 'first.json')];
  expect(await cli(['snapshot', 'save', archive])).toEqual(success('Saved'));
  expect(await apply(file('none.yaml'), 'first', '-yes -prune -allow-empty')).toEqual(success('Applied 2'));
  expect(await cli(['snapshot', 'restore', archive])).toEqual(success('Restored'));
  expect(await apply(path, 'first', '-check')).toEqual(success('0 to remove, 2 unchanged'));
});

test('the documented example works with the documented policy', async () => {
  const page = readFileSync(new URL('../../../docs/guides/apply.md', import.meta.url), 'utf8');
  const token = await site.token(/```hcl\n(.*?)```/s.exec(page)[1]);
  const keys = file('keys.yaml', /^keys:.*?(?=```)/ms.exec(page)[0]);
  const run = await apply(
    file('targets.csv', /'EOF'\n(.*?)EOF/s.exec(page)[1]),
    'monitoring',
    `-yes -prune -token=${token} -f=${keys}`,
  );
  expect(run).toEqual(success('Applied 5'));
  expect(run.out).toContain(/^\+ service.*/m.exec(page)[0]);
});

test('the plan shows values and checks, but no password', async () => {
  const keys = { shown: { env: 'prod', conf: 'a\nb\n', url: 'postgres://app:s3cret@db/x' } };
  await apply(file('shown.json', { keys }), 'shown');
  keys.shown = { env: 'test', conf: 'a\nc\n', url: 'postgres://app:s3cret@db/y' };
  const services = [{ name: 'shown', check: { tcp: '127.0.0.1:1', interval: '1h' } }];
  const probes = file('probes.json', [{ targets: ['https://mon:s3cret@a.example.test/x'] }]);
  const { out } = await apply(
    file('shown.json', { keys, services }),
    'shown',
    `-check -allow-credentials -f=${probes}`,
  );
  for (const text of ['("prod" -> "test")', '    -b\n    +c\n', 'check TCP 127.0.0.1:1 every 1h', 'mon:***@'])
    expect(out).toContain(text);
  expect(out).not.toContain('s3cret');
  const typo = file('typo.yaml', 'services: [{name: a, address: "10.0.0.1:9100"}]');
  expect(await apply(typo, 'shown')).toEqual(failure('without a port'));
});

test('writes no key whose owner marker the token may not write', async () => {
  const token = await site.token(
    ['billing/', 'proconsul/owners/billing/']
      .map((each) => `key_prefix "${each}" { policy = "write" }`)
      .join('\n'),
  );
  const path = file('billing.json', { keys: { 'billing/rate': '1' } });
  expect(await apply(path, 'bill', `-yes -token=${token}`)).toEqual(failure('Applied 0 of 1'));
  expect(await apply(path, 'billing', `-yes -token=${token}`)).toEqual(success('1 to add'));
  expect(await apply(path, 'billing', '-check -prune')).toEqual(success('1 unchanged'));
});

test('owns keys that it reads by prefix, and does not take unreadable ones for missing', async () => {
  const path = file('tree.json', {
    keys: { tree: Object.fromEntries(Array.from({ length: 200 }, (_, i) => [i, i])) },
  });
  expect(await apply(path, 'tree')).toEqual(success('Applied 200'));
  expect(await apply(path, 'tree', '-check -prune')).toEqual(success('0 to remove, 200 unchanged'));
  const token = await site.token('key_prefix "" { policy = "read" }\nkey "tree/77" { policy = "deny" }');
  expect(await apply(path, 'tree', `-check -token=${token}`)).toEqual(failure('403'));
});

test.each(['yaml', 'json'])('arbitrary services and keys survive a %s export', async (format) => {
  const text = fc.string({
    unit: fc.constantFrom(...'a1.e-:#&*!|>"\'\\[{, \t\n\ré\u0085\u2028', 'null', '<<'),
    maxLength: 6,
  });
  const name = (i: number, part: string) => `trip-${format}/${i}-${part}`;
  const values = await fc.sample(text, { seed: 1, numRuns: 100 });
  const keys = Object.fromEntries(values.map((each, i) => [name(i, each.replace(/[^ -~]/g, '')), each]));
  const services = values
    .slice(0, 20)
    .map((each, i) => ({ name: `trip-${format}-${i}`, tags: [each], meta: { each } }));
  const owner = `trip-${format}`;
  expect(await apply(file('trip.json', { services, keys }), owner)).toEqual(success('Applied 120'));
  const path = file(`trip-export.${format}`);
  await cli(['export', `-owner=${owner}`, `-out=${path}`]);
  expect(await apply(path, owner, '-check -prune')).toEqual(
    success('0 to change, 0 to remove, 120 unchanged'),
  );
});

test('files that 0.3.0 applied show no drift', async () => {
  const paths = [
    file(
      'old-sd.yml',
      '- targets: ["127.0.0.1:1", db, "[::1]:2", "https://u@A.example.test/x?y=1"]\n  labels: {rack: 07, no: ""}',
    ),
    file('old-rows.csv', "Title\nname;address;port;tags;Meta Team\nold-row;db_1;80,00;a, b;'=1"),
    file('old-body.json', { Name: 'old-body', Check: { TTL: 3600e9 } }),
    file(
      'old-keys.yaml',
      'service: {name: old-yaml, meta: {v: 1.10}}\nkeys: {old/a: 1.0, old/b: , old/c: {base64: YQ==, flags: 2}}',
    ),
  ];
  const args = ['apply', '-owner=release', ...paths.map((path) => `-f=${path}`)];
  const env = { ...process.env, CONSUL_HTTP_ADDR: site.gateway.url, CONSUL_HTTP_TOKEN: site.cluster.token };
  expect(spawnSync(process.execPath, [releaseBuild('0.3.0').agent, ...args, '-yes'], { env }).status).toBe(0);
  expect(await cli([...args, '-check', '-prune'])).toEqual(success('0 to remove, 10 unchanged'));
});

/** Groups that exceed Meta's limits. Prometheus 3 also allows any text as a label name. */
function groupsBeyondMeta(program: string) {
  const isVersion3 = /version 3/.test(spawnSync(program, ['--version']).output.join(''));
  const characters = isVersion3 ? 'ab_.-,=% é' : 'ab_';
  const name = fc.oneof(
    fc.string({ unit: fc.constantFrom(...characters), minLength: 1, maxLength: 4 }).map((text) => `a${text}`),
    fc.constantFrom('probe_target', 'proconsul_owner', 'k'.repeat(129)),
  );
  const long = fc.string({ minLength: 500, maxLength: 600 });
  const labels = fc.dictionary(name, fc.oneof(fc.string(), long), { maxKeys: 90, size: 'max' });
  const targets = fc.array(fc.oneof(fc.constant('db:1'), long), { maxLength: 3 });
  return fc.sample(fc.record({ targets, labels }), { seed: 1, numRuns: 30 });
}

const DISCOVERIES = [
  ['consul_sd_configs', findPrometheus()],
  ['http_sd_configs', findPrometheusWithHttp()],
];
test.skipIf(DISCOVERIES.some(([, program]) => !program)).each(DISCOVERIES)(
  '%s finds the same targets and labels as in a file_sd file',
  async (discovery, prometheusProgram) => {
    const target = fc.oneof(
      fc.constantFrom(
        '127.0.0.1:9',
        'db',
        'DB',
        'fd00::1',
        '[::1]:9',
        'tcp://a:1',
        'a/b',
        'https://a/x?y=1',
        'https://a/x/y/1',
        '0.0.0.0:1',
        'a:0',
      ),
      fc.string({ minLength: 1 }),
    );
    const labels = fc.record(
      {
        job: fc.constantFrom('consul', 'a b', 'x//y', ''),
        __param_module: fc.constantFrom('icmp', 'ssh'),
        team: fc.string(),
      },
      { requiredKeys: [] },
    );
    const groups = await fc.sample(
      fc.record({ targets: fc.array(target, { maxLength: 6 }), labels }, { requiredKeys: [] }),
      { seed: 1, numRuns: 80 },
    );
    if (discovery === 'http_sd_configs') groups.push(...(await groupsBeyondMeta(prometheusProgram)));
    const path = file('random.json', groups);
    expect(await apply(path, 'sd', '-yes -prune -allow-credentials')).toEqual(success('Applied'));
    expect(await apply(path, 'sd', '-check -prune -allow-credentials')).toEqual(
      success('0 to add, 0 to change, 0 to remove'),
    );
    expect(await call('catalog/service/consul')).toHaveLength(3);
    const page = readFileSync(new URL('../../../docs/guides/prometheus.md', import.meta.url), 'utf8');
    // As for a blackbox exporter, so that any text is a valid target and nothing is contacted but a closed port.
    const probe = `      - { source_labels: [__address__], target_label: instance }
      - { target_label: __address__, replacement: '127.0.0.1:1' }\n`;
    const documented = [...page.matchAll(/```yaml\n(.*?)```/gs)]
      .find(([, job]) => job.includes(discovery))[1]
      .replace(/ *authorization: .*\n/, '')
      .replace(/job_name: \w+/, 'job_name: consul')
      .replace(
        "'127.0.0.1:8500'",
        `'${new URL(site.gateway.url).host}'\n        token: ${site.cluster.token}`,
      )
      .replace(
        /http:\/\/127.0.0.1:8500(.*)/,
        `${site.gateway.url}$1\n        bearer_token: ${site.cluster.token}\n    relabel_configs:`,
      );
    const config = `${documented}${probe}      - { source_labels: [__meta_consul_service_metadata_proconsul_owner], regex: sd, action: keep }
      - { target_label: via, replacement: registry }
  - job_name: file
    file_sd_configs: [{ files: ['${path}'] }]
    relabel_configs:
${probe}      - { target_label: via, replacement: file }
      - { source_labels: [job], regex: file, target_label: job, replacement: consul }\n`;
    const prometheus = startPrometheusWith(prometheusProgram, config, (await freePorts(1))[0]);
    try {
      const found = async (source: string) =>
        ((await prometheus.targets()) ?? [])
          .filter(({ labels }) => labels.via === source)
          .map(({ labels, scrapeUrl }) => JSON.stringify([scrapeUrl, { ...labels, via: '' }]))
          .sort();
      const expected = await eventually(
        async () => (await found('file')).length > 50 && found('file'),
        'the file',
      );
      await expect.poll(() => found('registry')).toEqual(expected);
    } finally {
      await prometheus.stop();
    }
  },
);

test.each(['gateway', 'agent'])('a renamed row keeps its maintenance, through the %s', async (owner) => {
  const address = (owner === 'gateway' ? site.gateway : site.servers[1]).url;
  const rename = (name: string) =>
    apply(file('renamed.csv', `name,address,port\n${name},127.0.0.1,7`), owner, '-yes -prune', { address });
  const [before, after] = [`old-${owner}`, `new-${owner}`];
  expect(await rename(before)).toEqual(success('Applied 1'));
  await call(`agent/service/maintenance/${before}-127.0.0.1-7?enable=true&reason=disk&for=1h`, {});
  const { MaintenanceEnd } = await site.instance(`${before}-127.0.0.1-7`);
  expect(await rename(after)).toEqual(success('Applied 2'));
  const successor = await site.instance(`${after}-127.0.0.1-7`);
  expect([successor.Maintenance, successor.Definition.Checks ?? []]).toEqual(['disk', []]);
  expect(await call(`health/checks/${after}`)).toMatchObject([{ Type: 'maintenance' }]);
  expect(Math.abs(Date.parse(successor.MaintenanceEnd) - Date.parse(MaintenanceEnd))).toBeLessThan(600_000);
  expect(await site.instance(`${before}-127.0.0.1-7`)).toBeUndefined();
});
