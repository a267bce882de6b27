import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, onTestFinished, test } from 'vitest';
import { runApply } from '../../testing/run-apply.ts';

const apply = (content, flags = '', instances = [], name = 'node.json') =>
  runApply(typeof content === 'string' ? content : JSON.stringify(content), `-yes -prune ${flags}`, {
    name,
    instances,
  });
const byId = ({ instances }) =>
  Object.fromEntries(instances.map(({ Definition }) => [Definition.ID, Definition]));

describe('credentials', () => {
  const SECRETS = {
    __meta_password: 'example-1',
    __meta_netbox_custom_field_ipmi_password: 'example-2',
    __meta_netbox_custom_field_community: 'example-3',
    'vault.token': 'example-4',
    snmp_community_v2: 'example-5',
    snmpv3_priv_key: 'example-6',
    encryption_key: 'example-7',
    authorization: 'Bearer example-8',
    __meta_netbox_custom_field_bmc: "{'user': 'a', 'password': 'example-9'}",
    __meta_netbox_config_context: '{"snmp": {"community": "example-10"}}',
    context: JSON.stringify({ community: 'example-11', note: 'x'.repeat(600) }),
    'bmc.login': "{'user': 'a', 'password': 'example-12'}",
    'http.authorization': 'Bearer example-13',
  };
  const HARMLESS = { token_ttl: '1h', needs_password: 'False', bios: "{'password': False, 'token': ''}" };
  const groups = ['a', 'b'].map((host) => ({
    targets: [host],
    labels: { ...SECRETS, ...HARMLESS },
  }));

  test('in labels are dropped and named once, and the stored ones are removed', async () => {
    const allowed = await apply(groups, '-allow-credentials');
    expect(byId(allowed)['node-a'].Meta.__meta_password).toBe('example-1');
    for (const run of [await apply(groups), await apply(groups, '', allowed.instances)]) {
      expect([run.code, JSON.stringify(run.instances) + run.out + run.err]).toEqual([
        0,
        expect.not.stringContaining('example-'),
      ]);
      expect(byId(run)['node-b'].Meta).toMatchObject(HARMLESS);
      expect(run.err.match(/ipmi_password.*-allow-credentials/g)).toHaveLength(1);
    }
  });

  test('in tags are hidden when they change or go', async () => {
    const service = (...Tags) => ({ ID: 'a', Name: 'a', Tags: ['eu', ...Tags] });
    const { instances } = await apply(service('psk:example-1'), '-allow-credentials');
    for (const next of [service(), service('psk:example-2')]) {
      const run = await apply(next, '-allow-credentials', instances);
      expect([run.writes.length, run.out]).toEqual([1, expect.stringContaining('tags: ["eu","psk:***"] ->')]);
      expect(run.out).not.toContain('example-');
    }
  });

  test('in a label stay out under another name', async () => {
    const run = await apply(groups, '-column __meta_password=meta.x -column vault.token=tags');
    expect([run.code, JSON.stringify(run.instances)]).toEqual([0, expect.not.stringContaining('example-')]);
  });

  test.each([
    ['a.yaml', 'service: {id: a, name: a, meta: {db_password: example-1}}', ''],
    ['a.json', '{"ID": "a", "Name": "a", "Tags": ["api_key=example-1"]}', ''],
    [
      'a.hcl',
      'service {\nid = "a"\nname = "a"\nconnect { sidecar_service { meta { token = "example-1" } } }\n}',
      '',
    ],
    ['a.csv', 'name,address,tags\na,10.0.0.1,snmp_community=example-1', ''],
    ['a.csv', 'name,address,Note\na,10.0.0.1,example-1', '-column Note=meta.password'],
    ['a.ini', '[all]\nh1', '-tag psk:example-1'],
    ['a.ini', '[all]\nh1', '-tag api.key=example-1'],
  ])('in %s with %j need the flag, unless they are stored already', async (name, content, flags) => {
    const refused = await apply(content, flags, [], name);
    expect(refused).toMatchObject({
      code: 1,
      writes: [],
      err: expect.stringContaining('-allow-credentials'),
    });
    expect(refused.out + refused.err).not.toContain('example-1');
    const { instances, out } = await apply(content, `${flags} -allow-credentials`, [], name);
    expect([JSON.stringify(instances).includes('example-1'), out.includes('example-1')]).toEqual([
      true,
      false,
    ]);
    expect(await apply(content, flags, instances, name)).toMatchObject({ code: 0, writes: [] });
  });

  describe.each([
    'redis://u:example-1@a',
    'u:example-1@tcp(a:3306)/',
    'u:example-1@a:5432',
    'u:example-1@[fd00::1]:5432',
    'u:example-1@a.test/db',
    'https://a.test/?api_key=example-1',
    'host=a password=example-1',
  ])('within %s', (text) => {
    test.each([
      ['a target', 1, [{ targets: [text, 'b'] }]],
      ['a long target', 1, [{ targets: [`${text}&${'x'.repeat(600)}`, 'b'] }]],
      ['a label', 0, [{ targets: ['b'], labels: { dsn: text, 'a.b': text } }]],
      ['Meta', 1, { ID: 'a', Name: 'a', Meta: { dsn: text } }],
      ['a tag', 1, { ID: 'a', Name: 'a', Tags: [text] }],
    ])('need the flag in %s', async (_, code, content) => {
      const run = await apply(content);
      expect([run.code, run.err]).toEqual([code, expect.stringContaining('-allow-credentials')]);
      expect(JSON.stringify(run.instances) + run.out + run.err).not.toContain('example-1');
      expect(JSON.stringify((await apply(content, '-allow-credentials')).instances)).toContain('example-1');
    });
  });

  test('in a label still reach a check, whose URL only writers see', async () => {
    const url = 'https://u:example-1@a.test/';
    const { Meta, Checks } = byId(
      await apply([{ targets: ['a'], labels: { url } }], '-column url=check.http'),
    )['node-a'];
    expect([Meta.url, Checks]).toMatchObject([undefined, [{ HTTP: url }]]);
  });

  test.each(['owner:alice@example.com', 'unit:getty@tty1', 'repo:git@a.test:ops/app'])(
    'are not the tag or label %s',
    async (text) => {
      const fields = { Tags: [text], Meta: { note: text } };
      expect(byId(await apply({ ID: 'a', Name: 'a', ...fields })).a).toMatchObject(fields);
      expect(byId(await apply([{ targets: ['a'], labels: fields.Meta }]))['node-a'].Meta.note).toBe(text);
    },
  );

  test.each(['u:example-1@a', `u:example-1@a?${'x'.repeat(600)}`])(
    'in a target need no scheme, port or path (%#)',
    async (target) => {
      const run = await apply([{ targets: [target, 'b'] }]);
      expect([run.code, run.err]).toEqual([1, expect.stringContaining('-allow-credentials')]);
      expect(JSON.stringify(run.instances) + run.out + run.err).not.toContain('example-1');
    },
  );

  test('are not the tags that route to a service of such a name', async () => {
    const Tags = ['secret', 'traefik.http.routers.token.rule=Host(`a`)', 'urlprefix-/token strip=/token'];
    expect((await apply({ ID: 'a', Name: 'a', Tags })).code).toBe(0);
  });
});

describe('-column', () => {
  const FLAGS = '-column ip=address -column role=service -column groups=tags -port 9100 -add-check tcp';
  const device = (name, labels) => ({ targets: [name], labels: { role: 'db', ...labels } });

  test('maps and drops labels', async () => {
    const labels = { ip: '10.0.0.1/24', groups: 'eu,ssd', site: 'ams', note: 'x', p: '9187' };
    const groups = [device('Rack 4 db', labels), device('sw1:161', { ip: 'fd00::1', role: 'snmp' })];
    const flags = `${FLAGS.replace('-port 9100 ', '')} -column site=meta.dc -column note=ignore -column p=port`;
    const run = await apply(groups, flags);
    expect(byId(run), run.err).toMatchObject({
      'db-Rack-4-db': {
        Name: 'db',
        Address: '10.0.0.1',
        Port: 9187,
        Tags: ['metrics', 'eu', 'ssd'],
        Checks: [{ TCP: '10.0.0.1:9187' }],
      },
      'snmp-sw1-161': { Name: 'snmp', Address: 'fd00::1', Port: 161, Checks: [{ TCP: '[fd00::1]:161' }] },
    });
    expect(Object.keys(byId(run)['db-Rack-4-db'].Meta).sort().join()).toBe(
      'dc,groups,ip,p,proconsul-owner,role',
    );
    expect(await apply(groups, flags, run.instances)).toMatchObject({ code: 0, writes: [] });
  });

  test('keeps a target that loses its address, and prunes beside one that never had any', async () => {
    const at = (n) => device(`h${n}`, { ip: `10.0.0.${n}`, groups: '' });
    const { instances } = await apply([at(1), at(2), at(3)], FLAGS);
    const run = await apply([at(1), device('h2'), device('h4')], FLAGS, instances);
    expect(byId(run)['db-h2'].Address).toBe('10.0.0.2');
    expect([Object.keys(byId(run)).sort(), run.err]).toEqual([
      ['db-h1', 'db-h2'],
      expect.stringMatching(/"h2".*"ip"/),
    ]);
  });

  test.each([0, 1])('keeps both targets of one name if number %i loses its address', async (lost) => {
    const pair = [1, 2].map((n) => device('sw1', { ip: `10.0.0.${n}`, groups: '' }));
    const { instances } = await apply([...pair, device('sw2', { ip: '10.0.0.3' })], FLAGS);
    const run = await apply(pair.with(lost, device('sw1')), FLAGS, instances);
    expect([run.code, run.writes.length, Object.keys(byId(run)).sort()]).toEqual([
      1,
      1,
      ['db-sw1', 'db-sw1~2'],
    ]);
  });

  test('follows a renamed target that keeps its address', async () => {
    const labels = { ip: '10.0.0.1', groups: '' };
    const { instances } = await apply([device('old', labels)], FLAGS);
    expect(Object.keys(byId(await apply([device('new', labels)], FLAGS, instances)))).toEqual(['db-new']);
  });

  test.each([
    ['-column Mgmt=address', {}],
    ['-column 2=address', {}],
    ['-column 1:2=address', {}],
    ['-column Mgmt=address -column Service=name', {}],
    ['-column Mgmt=address -column ip=address', { Address: '10.0.0.3' }],
  ])('%s maps only the labels that no table has as a column', async (flags, mapped) => {
    const folder = mkdtempSync(join(tmpdir(), 'proconsul-labels-'));
    onTestFinished(() => rmSync(folder, { recursive: true }));
    writeFileSync(join(folder, 'hosts.csv'), 'Service,Mgmt,Port\nweb,10.0.0.1,80');
    const groups = [{ targets: ['10.0.0.2:9100'], labels: { service: 'shop', ip: '10.0.0.3' } }];
    const run = await apply(groups, `-f ${folder} ${flags}`);
    expect(byId(run), run.err).toMatchObject({
      'web-10.0.0.1-80': {},
      'node-10.0.0.2-9100': { Name: 'node', Address: '10.0.0.2', ...mapped },
    });
  });

  test('refuses a name that no label has', async () => {
    expect(await apply([device('a')], '-column rolle=name')).toMatchObject({
      code: 1,
      err: expect.stringContaining('-column rolle'),
    });
  });

  test('finds JSON fields whose names would not pass for a header', async () => {
    const hosts = [{ ip: '10.0.0.1', ipmi: { password: 'example-1' }, site: 'a' }];
    const run = await apply(hosts, '-column ip=address -other-columns ignore -service n');
    expect(Object.keys(byId(run)), run.err).toEqual(['n-10.0.0.1']);
  });

  test('maps the fields of JSON objects', async () => {
    const hosts = [{ app: 'db', net: { ip: '10.0.0.1/24' }, groups: ['a,b', 'c'], serial: 7 }];
    const flags = '-column net.ip=address -column groups=tags -other-columns ignore -port 1';
    const run = await apply(hosts, flags);
    expect(byId(run), run.err).toMatchObject({ 'db-10.0.0.1-1': { Tags: ['a,b', 'c'] } });
  });
});

test.each([
  ['[{"targets": ["10.0.0.1:80"]}]', [{ HTTP: 'http://10.0.0.1:80/up' }]],
  ['[{"targets": ["https://a.test/x"]}]', [{ HTTP: 'https://a.test/up' }]],
  [
    '{"id": "a", "name": "a", "address": "10.0.0.1", "port": 80, "check": {"ttl": "1m"}}',
    [{ CheckID: 'service:a' }, { HTTP: 'http://10.0.0.1:80/up' }],
  ],
])('-add-check gives %s a check', async (content, Checks) => {
  const run = await apply(content, '-add-check http/up');
  expect(run.instances, run.err).toMatchObject([{ Definition: { Checks } }]);
  expect((await apply(content, '-add-check http/up', run.instances)).writes).toEqual([]);
});

test('a JSON list of addresses is a list of hosts, whatever its name', async () => {
  for (const name of ['-', 'a.json'])
    expect(
      Object.keys(byId(await apply(['10.0.0.4/32', '10.0.0.5/32'], '-service n -port 1', [], name))).sort(),
    ).toEqual(['n-10.0.0.4-1', 'n-10.0.0.5-1']);
});

test('spaces around a job are not part of the service name', async () => {
  const { instances } = await apply([{ targets: ['a'], labels: { job: ' db ' } }]);
  expect(instances[0].Definition.Name).toBe('db');
});

test('the plan counts the labels of a discovery mechanism', async () => {
  const { out } = await apply([{ targets: ['a'], labels: { __meta_a: '1', __meta_b: '2', env: 'prod' } }]);
  expect(out).toContain('(node at a, tags metrics, env=prod, 2 __meta_ labels)');
});
