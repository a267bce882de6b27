import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, onTestFinished, test } from 'vitest';
import { consumerList } from '../../../../shared/testing/consumer-list.ts';
import { startFakeAgent } from '../../testing/fake-agent.ts';
import { runApply } from '../../testing/run-apply.ts';
import { runCli } from '../../testing/run-cli.ts';

const CATALOG = 'GET /v1/internal/proconsul/definitions';
const KEYS = 'GET /v1/kv/*';
const ROUTES = {
  [CATALOG]: { body: [{ Source: 'floating', Node: 'a', Version: 1, Definition: { Name: 'web' } }] },
  'GET /v1/agent/definitions': { body: {} },
  [KEYS]: { status: 404, body: '' },
};

const folder = mkdtempSync(join(tmpdir(), 'proconsul-apply-'));
afterAll(() => rmSync(folder, { recursive: true }));

async function run(args: string[], routes = {}) {
  const agent = await startFakeAgent({ ...ROUTES, ...routes });
  onTestFinished(() => agent.close());
  return runCli(args, agent);
}

test.each([
  ['{name: consul}', 1],
  ['{name: exporter, id: Consul}', 1],
  ['{name: consul, id: consul-metrics}', 2],
])("apply reserves the servers' service ID: %s exits with %i", async (service, code) => {
  const path = join(folder, 'services.yaml');
  writeFileSync(path, `services: [${service}]`);
  const result = await run(['apply', '-f', path, '-owner=a', '-check']);
  expect([result.code, result.err.includes('reserved')]).toEqual([code, code === 1]);
});

test('a file without -f is refused, also beside one with it', async () => {
  for (const others of [[], [file('empty.yaml', '')]]) {
    const { code, err } = await run(['apply', '-owner=a', ...others, 'services.yaml']);
    expect([code, err]).toEqual([1, expect.stringContaining('with -f')]);
  }
});

function file(name: string, content: string): string {
  writeFileSync(join(folder, name), content);
  return `-f=${join(folder, name)}`;
}

test("removing or renaming a service's last instance warns about its consumers, or says that they are unknown", async () => {
  const body = ['web', 'db', 'mail', 'idle'].map((Name) => ({
    Source: 'floating',
    Node: 'a',
    Version: 1,
    Definition: { ID: Name, Name, Meta: { 'proconsul-owner': 'a' } },
  }));
  const next = file('next.yaml', 'services: [{name: web, id: web2}, {name: post, id: mail}]');
  const plan = async (routes: object) => {
    const { code, err } = await run(['apply', next, '-owner=a', '-check', '-prune'], {
      [CATALOG]: { body },
      ...routes,
    });
    expect(code).toBe(2);
    return err.split('\n').filter((line) => line.includes('last instance'));
  };
  expect(
    await plan({ 'GET /v1/consumers': { body: consumerList([['web', 'x'], ['db', 'web'], ['mail']]) } }),
  ).toEqual([
    expect.stringContaining('"mail", which has consumers: unidentified clients (last seen'),
    expect.stringContaining('"db", which has consumers: web (last seen'),
    expect.stringContaining('"idle". No consumer is known. Lookups are counted since'),
  ]);
  expect(await plan({})).toEqual([
    expect.stringMatching(/"mail", "db", "idle", whose consumers could not be .*404/),
  ]);
});

test('the plan lists skipped rows, and warns about an empty file and about pruning most instances', async () => {
  const body = [1, 2, 3].map((n) => ({
    Source: 'floating',
    Node: 'a',
    Version: 1,
    Definition: {
      ID: `web-db${n}-80`,
      Name: 'web',
      Address: `db${n}`,
      Port: 80,
      Meta: { 'proconsul-owner': 'a' },
    },
  }));
  const hosts = file('hosts.csv', 'Service,Host,Port\nweb,db1,80\nweb,db2,80\nTotal,2');
  const plan = (...args: string[]) =>
    run(['apply', hosts, '-owner=a', '-check', '-prune', '-skip-row=Total', ...args], {
      [CATALOG]: { body },
    });
  expect(await plan()).toEqual({
    code: 2,
    err: '',
    out: expect.stringMatching(/row 4: as requested\nPlan: .* 1 to remove/),
  });
  const { out, err } = await plan('-skip-row=3', '-add-check=http/up', file('none.yaml', ''));
  expect(out).toContain('"http://db1:80/up"');
  expect(err).toMatch(/none.yaml: no service or key.*\n.*-prune removes 2 of the 3 instances of owner "a"/);
  expect((await plan('-skip-row=2', file('more.csv', 'Service,Host\na,b'))).err).toContain(
    'several files have this row',
  );
  expect((await plan('-skip-row=Sum')).err).toContain('no table has this row');
  expect((await plan('-add-check=tcp/up')).err).toContain('-add-check must be');
});

test.each([
  [500, true],
  [400, false],
])('after a write fails with %i, says whether it may have taken effect', async (status, isInDoubt) => {
  const routes = { 'PUT /v1/agent/service/register': { status, body: 'no' } };
  const { err } = await run(
    ['apply', file('one.csv', 'Service,IP,Port\ndb,10.0.0.1,80'), '-owner=a', '-yes'],
    routes,
  );
  expect([err.includes('Applied 0 of 1'), err.includes('may also have taken effect')]).toEqual([
    true,
    isInDoubt,
  ]);
});

test('after a 403, asks for another token instead of a repetition', async () => {
  const routes = { 'PUT /v1/agent/service/register': { status: 403, body: 'Permission denied' } };
  const { err } = await runApply('name,address\ndb,10.0.0.1', '-yes', { routes });
  expect([err.includes('Use a token that may write'), err.includes('Repeat')]).toEqual([true, false]);
});

test('the plan warns about pruning most keys', async () => {
  const entry = (Key: string, value: string) => ({
    Key,
    Value: btoa(value),
    Flags: 0,
    CreateIndex: 7,
    ModifyIndex: 7,
  });
  const keys = ['app/a', 'app/b', 'app/c'];
  const routes = {
    'GET /v1/kv/proconsul/owners/': { body: keys.map((key) => entry(`proconsul/owners/a/${key}`, '7')) },
    ...Object.fromEntries(keys.map((key) => [`GET /v1/kv/${key}`, { body: [entry(key, 'v')] }])),
  };
  const plan = (count: number) => {
    const kept = keys.slice(0, count).map((key) => ({ key, flags: 0, value: btoa('v') }));
    return run(['apply', file('keys.json', JSON.stringify(kept)), '-owner=a', '-check', '-prune'], routes);
  };
  expect(await plan(2)).toMatchObject({ err: '', out: expect.stringMatching(/0 to add.* 1 to remove/) });
  expect((await plan(1)).err).toContain('-prune removes 2 of the 3 keys of owner "a"');
});

test('refuses an address in full-width digits as a host name', async () => {
  const { err } = await run([
    'apply',
    file('wide.yaml', 'service: {name: a, address: １０.１.２.３}'),
    '-owner=a',
    '-check',
  ]);
  expect(err).toContain('is not a host name or IP address');
});

test.each([CATALOG, KEYS] as const)('export warns if ACLs filter %s', async (route) => {
  const headers = { 'X-Consul-Results-Filtered-By-Acls': 'true' };
  const { code, err } = await run(['export'], { [route]: { ...ROUTES[route], headers } });
  expect([code, err]).toEqual([0, expect.stringContaining('token cannot read')]);
});

test('export warns about an empty result, but not about a complete one', async () => {
  expect(await run(['export'])).toMatchObject({ code: 0, err: '' });
  expect((await run(['export'], { [CATALOG]: { body: [] } })).err).toContain('export is empty');
  expect((await run(['export', '-service=wbe'])).err).toContain('export is empty');
});

test.each([
  ['.env', 'DB_HOST=10.0.0.1\nSIGNING=example-pw', '+ key app/SIGNING'],
  ['a.properties', 'signing: example-pw', '+ key app/signing'],
  ['hosts', '[web]\nweb1 ansible_password=example-pw', 'x at web1, tags web'],
  ['hosts.csv', 'web1 ansible_password=example-pw', 'ansible_password=***'],
  ['a.yaml', 'keys: {db/password: example-pw, conf: "a=1\\ntoken=example-pw"}', '+a=1'],
  ['a.yaml', `service: {name: a, meta: {token: ${'example-pw'.repeat(60)}}}`, 'Value is too long'],
])('prints no secret of %s', async (name, content, expected) => {
  const { out, err } = await run([
    'apply',
    file(name, content),
    '-owner=a',
    '-check',
    '-prefix=app',
    '-service=x',
    ...(content.includes('meta:') ? ['-allow-credentials'] : []),
  ]);
  expect(out + err).toContain(expected);
  expect(out + err).not.toContain('example-pw');
});

test("warns if an agent's service file becomes a floating service", async () => {
  const path = file(
    'pg.hcl',
    'service { name="pg" port=5432 check { tcp="localhost:5432" interval="10s" } }',
  );
  const args = ['apply', path, '-owner=a', '-check'];
  expect((await run(args)).err).toMatch(/"pg": no address.*\n.*"pg": a check of localhost/);
  expect((await run([...args, '-allow-agent-address'])).err).not.toContain('no address');
});

test('an ID that two agents share is refused with a remedy', async () => {
  const body = ['a', 'b'].map((Node) => ({ Source: 'api', Node, Version: 1, Definition: { Name: 'web' } }));
  const args = ['apply', file('shared.yaml', 'service: {name: web}'), '-owner=a', '-yes'];
  expect(await run(args, { [CATALOG]: { body } })).toMatchObject({
    code: 1,
    err: expect.stringMatching(/Several nodes .*own ID.*services deregister -node/),
  });
});

const POOL = 'GET /v1/internal/proconsul/pool';
const LEADER = { node: 's1', role: 'server', status: 'alive', version: '0.10.0', isLeader: true };
const planDottedKey = (routes) =>
  run(['apply', file('dotted.yaml', 'service: {name: db, meta: {a.b: c}}'), '-owner=a', '-check'], routes);

test.each([
  ['is denied', { status: 403, body: 'Permission denied' }, true],
  ['is empty', { body: [] }, true],
  ['hides the leader', { body: [{ ...LEADER, isLeader: false }] }, true],
  ['shows the setting', { body: [{ ...LEADER, allowsMetaKeys: true }] }, false],
])('a plan with a new dotted Meta key, if the list of agents %s', async (_, listing, isWarned) => {
  const { code, err } = await planDottedKey({ [POOL]: listing });
  expect([code, /"db": .*extended_meta_keys/.test(err)]).toEqual([2, isWarned]);
});

test('a plan with a dotted Meta key fails in front of Consul', async () => {
  const absent = { status: 404, body: '' };
  expect(
    await planDottedKey({
      [POOL]: absent,
      [CATALOG]: absent,
      'GET /v1/agent/definitions': absent,
      'GET /v1/status/leader': { body: '""' },
    }),
  ).toMatchObject({ code: 1, err: expect.stringContaining('Managing instances') });
});
