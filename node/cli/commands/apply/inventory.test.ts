import { describe, expect, test } from 'vitest';
import { runApply } from '../../testing/run-apply.ts';

const idsOf = ({ instances }) => instances.map(({ Definition }) => Definition.ID).sort();
const pathsOf = ({ writes }) => writes.map(({ path }) => path.replace('/v1/agent/service/', ''));

describe('-service and -port', () => {
  const HOSTS = 'Name,IP,Port\nweb01,10.0.0.1,22\nweb02,10.0.0.2,22';

  test('are refused if no row uses them, and both remedies work', async () => {
    const { code, err, writes } = await runApply(HOSTS, '-service node -port 9100 -yes');
    expect([code, writes]).toEqual([1, []]);
    expect(err).toMatch(/-service node.*"web01".*remove -service.*\n-port 9100.*"22".*remove -port/);
    const advice = [...err.matchAll(/add (-column .*)/g)].map(([, flag]) => flag).join(' ');
    expect(idsOf(await runApply(HOSTS, `-service node -port 9100 -yes ${advice}`))).toEqual([
      'node-10.0.0.1-9100',
      'node-10.0.0.2-9100',
    ]);
    expect(idsOf(await runApply(HOSTS, '-yes'))).toEqual(['web01-10.0.0.1-22', 'web02-10.0.0.2-22']);
  });

  test.each([
    ['a.csv', '10.0.0.1:22', '-service=node -port=9100'],
    ['a.yaml', '- {targets: [a], labels: {job: db}}', '-service=node'],
    ['a.yaml', '- targets: ["a:22"]', '-port=9100'],
    ['a.yaml', 'service: {name: db, port: 22}', '-port=9100'],
  ])('are refused for %s with %s', async (name, content, flags) => {
    expect(await runApply(content, `${flags} -yes`, { name })).toMatchObject({
      code: 1,
      err: expect.stringContaining('has no effect'),
    });
  });

  test('are accepted if the rows agree, if there are none, or if they are registered that way', async () => {
    expect(await runApply(HOSTS, '-port 22 -yes')).toMatchObject({ code: 0, err: '' });
    expect((await runApply('[]', '-port 9100 -yes', { name: 'a.json' })).code).toBe(0);
    const { instances } = await runApply(HOSTS, '-yes');
    expect(await runApply(`${HOSTS}\nweb03,10.0.0.3,22`, '-port 9100 -yes', { instances })).toMatchObject({
      code: 0,
      err: expect.stringContaining('Warning: -port 9100 has no effect'),
    });
  });

  test('say how many rows have their value if only some do', async () => {
    const { err } = await runApply(`${HOSTS}\nweb03,10.0.0.3,`, '-port 9100 -check');
    expect(err).toMatch(/Warning: -port 9100 .* 1 of 3 .*-column Port=/);
  });

  test('-port fills in for definitions and targets, whose IDs stay', async () => {
    const content = `
- targets: [a, "b:80", "tcp://c"]
- {name: plain, address: d}
- {name: socket, socket_path: /run/a.sock}
- {name: named, address: e, ports: [{name: http, port: 81, default: true}]}`;
    const { instances, err } = await runApply(content, '-port 9100 -yes', { name: 'job.yaml' });
    const ports = instances.map(({ Definition: { ID, Name, Port, Meta } }) => [
      ID ?? Name,
      [Port ?? 0, Meta.probe_target],
    ]);
    expect(Object.fromEntries(ports), err).toEqual({
      'job-a': [9100, undefined],
      'job-b-80': [80, undefined],
      'job-tcp-c': [0, 'tcp://c'],
      plain: [9100, undefined],
      socket: [0, undefined],
      named: [0, undefined],
    });
  });
});

test.each([
  ['a.csv', 'Service,IP,Tags\ndb,10.0.0.1,"own,eu"', ['own', 'eu', 'metrics']],
  ['a.ini', '[own]\ndb1', ['own', 'metrics', 'eu']],
  ['a.yaml', 'service: {id: db, name: db, tags: [own]}', ['own', 'metrics', 'eu']],
  ['a.yaml', '- targets: [db1]', ['metrics', 'eu']],
])('-tag adds each tag once to %s with %j', async (name, content, tags) => {
  const flags = '-tag metrics -tag eu';
  const { instances } = await runApply(content, `${flags} -yes`, { name });
  expect(instances.map(({ Definition }) => Definition.Tags)).toEqual([tags]);
  expect((await runApply(content, `${flags} -check`, { name, instances })).code).toBe(0);
});

test("without -prune, the plan counts the owner's entries that the input lacks", async () => {
  const { instances } = await runApply('db1\ndb2\ndb3', '-service db -port 1 -yes');
  const plan = (content) => runApply(content, '-service db -port 1 -check', { instances });
  expect(await plan('db1')).toMatchObject({
    code: 0,
    out: expect.stringContaining('Not in the input: 2 instances of owner "a".'),
  });
  expect((await plan('db1\ndb2\ndb3')).out).not.toContain('Not in the input');
  const marker = { Key: 'proconsul/owners/a/old', Value: btoa('7'), Flags: 0, CreateIndex: 8 };
  const routes = { 'GET /v1/kv/proconsul/owners/': { body: [marker] } };
  const { out } = await runApply('keys: {new: v}', '-check', { name: 'a.yaml', routes });
  expect(out).toContain('Not in the input: 1 key of owner "a".');
});

describe('maintenance', () => {
  const HEADER = 'Service,IP,Port,meta.hostname\n';
  const edit = async (
    before,
    after,
    { flags = '-prune -max-remove=100%', end = undefined, routes = {} } = {},
  ) => {
    const [first, ...rest] = (await runApply(HEADER + before, '-yes')).instances.toSorted((a, b) =>
      a.Definition.ID.localeCompare(b.Definition.ID),
    );
    const instances = [{ ...first, Maintenance: 'new disk', MaintenanceEnd: end }, ...rest];
    return runApply(HEADER + after, `${flags} -yes`, { instances, routes });
  };

  test.each([
    ['name', 'pg,10.0.0.1,80,h1', 'pg-10.0.0.1-80'],
    ['port', 'db,10.0.0.1,81,h1', 'db-10.0.0.1-81'],
    ['address', 'db,10.0.0.2,80,h1', 'db-10.0.0.2-80'],
  ])('is copied before the removal if the %s changes', async (_, row, id) => {
    const result = await edit('db,10.0.0.1,80,h1\nweb,10.0.0.1,90,h1', `${row}\nweb,10.0.0.1,90,h1`);
    expect(pathsOf(result)).toEqual([
      'register',
      `maintenance/${id}`,
      'register',
      'deregister/db-10.0.0.1-80',
    ]);
    expect(JSON.parse(result.writes[0].body).Checks).toMatchObject([{ Status: 'critical' }]);
    expect(JSON.parse(result.writes[2].body).Checks ?? []).toEqual([]);
    expect(Object.fromEntries(result.writes[1].query)).toEqual({ enable: 'true', reason: 'new disk' });
    expect(result.out).toContain('keeps the maintenance of db-10.0.0.1-80');
  });

  test('keeps its end, also without -prune, unless that has passed', async () => {
    const rename = (end) => edit('db,10.0.0.1,80', 'pg,10.0.0.1,80', { flags: '', end });
    const { writes } = await rename('2100-01-01T00:00:00Z');
    const endMs = Date.now() + Number.parseInt(writes[1].query.get('for'), 10);
    expect(Math.abs(endMs - Date.UTC(2100, 0))).toBeLessThan(3_600_000);
    expect(pathsOf(await rename('2000-01-01T00:00:00Z'))).toEqual(['register']);
  });

  test.each([
    ['two successors', 'db,10.0.0.1,80', 'db,10.0.0.1,81\ndb,10.0.0.1,82'],
    ['two predecessors', 'db,10.0.0.1,80\ndb,10.0.0.1,81', 'db,10.0.0.1,82'],
    ['a reassigned address', 'db,10.0.0.1,80,h1', 'web,10.0.0.1,80,h2'],
    ['a neighbour that stays', 'db,10.0.0.1,80\ndb,10.0.0.1,81', 'db,10.0.0.1,81'],
  ])('ends with a warning for %s', async (_, before, after) => {
    const result = await edit(before, after);
    expect([result.code, pathsOf(result).join()]).toEqual([0, expect.not.stringContaining('maintenance')]);
    expect(result.err).toContain('"db-10.0.0.1-80" is in maintenance ("new disk"), which ends');
  });

  test.each([
    ['two hosts swap addresses', 'db,10.0.0.2,80,a\ndb,10.0.0.1,80,b', 2],
    ['a new host takes its address', 'db,10.0.0.3,80,a\ndb,10.0.0.2,80,b\ndb,10.0.0.1,80,c', 3],
  ])('follows its host if %s, and ends only after it was copied', async (_, after, to) => {
    const before = 'db,10.0.0.1,80,a\ndb,10.0.0.2,80,b';
    const switches = ({ writes }) =>
      writes.flatMap(({ path, query }) =>
        query.has('enable') ? `${path.replace(/.*\//, '')} ${query.get('enable')}` : [],
      );
    const expected = [`db-10.0.0.${to}-80 true`, 'db-10.0.0.1-80 false'];
    const result = await edit(before, after);
    expect([switches(result), result.err]).toEqual([expected, '']);
    expect((await runApply(HEADER + after, '-check', { instances: result.instances })).code).toBe(0);
    const routes = { 'PUT /v1/agent/service/maintenance/*': { status: 403 } };
    const { instances } = await edit(before, after, { routes });
    expect(switches(await runApply(HEADER + after, '-prune -yes', { instances }))).toEqual(expected);
  });

  test.each([
    ['stays', 'db,10.0.0.1,80,c\ndb,10.0.0.2,80,b', ['register']],
    // The former host stays critical from the end of its maintenance until the other one replaces it.
    [
      'ends',
      'db,10.0.0.1,80,b',
      ['register', 'maintenance/db-10.0.0.1-80', 'register', 'deregister/db-10.0.0.2-80'],
    ],
  ])('%s with a warning if its host is gone and another has the ID', async (outcome, after, paths) => {
    const result = await edit('db,10.0.0.1,80,a\ndb,10.0.0.2,80,b', after);
    expect(pathsOf(result)).toEqual(paths);
    expect(result.err).toContain(`is in maintenance ("new disk"), which ${outcome}`);
  });

  const registered = async (rows, ...reasons) =>
    (await runApply(HEADER + rows, '-yes')).instances.map((each) => ({
      ...each,
      Maintenance: reasons[each.Definition.Address.at(-1) - 1] ?? '',
    }));
  const queriesFor = ({ writes }, id) =>
    writes.filter(({ path }) => path.endsWith(`maintenance/${id}`)).map(({ query }) => `${query}`);

  test('ends for the former host in the run after one that has copied it and failed', async () => {
    const instances = await registered('db,10.0.0.1,80,a\ndb,10.0.0.2,80,a', 'disk', 'disk');
    const result = await runApply(`${HEADER}db,10.0.0.1,80,b\ndb,10.0.0.2,80,a`, '-yes', { instances });
    expect([queriesFor(result, 'db-10.0.0.1-80'), result.err]).toEqual([
      [expect.stringContaining('=false')],
      // That run may have overwritten the only record of the new host's own maintenance.
      expect.stringContaining('check the maintenance of both hosts'),
    ]);
  });

  test('ends with a warning in the run after one that failed in the middle of a swap', async () => {
    const rows = `${HEADER}db,10.0.0.1,80,b\ndb,10.0.0.2,80,a`;
    const { instances } = await runApply(rows, '-yes', {
      instances: await registered('db,10.0.0.1,80,a\ndb,10.0.0.2,80,b', 'disk', 'fan'),
      routes: { 'PUT /v1/agent/service/maintenance/*': { status: 403 } },
    });
    // Only the first registration took effect, so no instance names the host a.
    const [, second] = await registered('db,10.0.0.1,80,a\ndb,10.0.0.2,80,b', 'disk', 'fan');
    const { err } = await runApply(rows, '-yes', { instances: [instances[0], second] });
    expect(err).toContain('check the maintenance of both hosts');
  });

  test("replaces the former host's, which enabling it alone would keep", async () => {
    const instances = await registered('db,10.0.0.1,80,a\ndb,10.0.0.2,80,b', 'disk', 'fan');
    const result = await runApply(`${HEADER}db,10.0.0.1,80,b\ndb,10.0.0.2,80,a`, '-yes', { instances });
    expect(queriesFor(result, 'db-10.0.0.1-80')).toEqual([
      expect.stringContaining('=false'),
      'enable=true&reason=fan',
    ]);
  });

  test('follows a host from a table to NetBox', async () => {
    const instances = await registered('db,10.0.0.1,80,a', 'disk');
    const groups = [{ targets: ['10.0.0.1:80'], labels: { job: 'pg', __meta_netbox_id: '17' } }];
    const { out } = await runApply(JSON.stringify(groups), '-prune -yes', { name: 'd.json', instances });
    expect(out).toContain('keeps the maintenance of db-10.0.0.1-80');
  });

  describe('of a target', () => {
    const apply = (groups, instances = []) =>
      runApply(JSON.stringify(groups), '-prune -yes', { name: 'd.json', instances });
    const at = (site, more = {}) => ({ targets: ['sw1'], labels: { site, ...more } });
    const inMaintenance = async (groups) =>
      (await apply(groups)).instances.map((each) => ({
        ...each,
        Maintenance: each.Definition.ID === 'd-sw1' ? 'new disk' : '',
      }));
    const sitesOf = ({ instances }) =>
      Object.fromEntries(instances.map(({ Definition }) => [Definition.ID, Definition.Meta.site]));

    test('stays with its labels if the target is repeated', async () => {
      const instances = await inMaintenance([at('ams'), at('fra')]);
      expect(await apply([at('fra'), at('ams')], instances)).toMatchObject({ writes: [], err: '' });
      expect(pathsOf(await apply([at('fra')], instances))).toEqual(['deregister/d-sw1']);
      const edited = await apply([at('lon'), at('fra', { os: 'a' }), at('ams', { os: 'a' })], instances);
      expect(sitesOf(edited)).toEqual({ 'd-sw1': 'ams', 'd-sw1~2': 'fra', 'd-sw1~3': 'lon' });
      expect((await apply([at('lon'), at('fra')], instances)).err).toContain('its maintenance');
    });

    test('follows a device that NetBox renames', async () => {
      const device = at('ams', { __meta_netbox_id: '7' });
      const { out } = await apply([{ ...device, targets: ['sw2'] }], await inMaintenance([device]));
      expect(out).toContain('keeps the maintenance of d-sw1');
    });
  });

  const failing = (path, nth, failure = { status: 503, body: 'no' }) => {
    let calls = 0;
    return { [path]: () => (++calls === nth ? failure : { body: {} }) };
  };
  test('is copied after a rate limit, without registering the new instance twice', async () => {
    const routes = failing('PUT /v1/agent/service/maintenance/*', 1, {
      status: 429,
      body: 'Too many requests',
    });
    const maintenance = 'maintenance/pg-10.0.0.1-80';
    const result = await edit('db,10.0.0.1,80', 'pg,10.0.0.1,80', { routes });
    expect(pathsOf(result).slice(0, 4)).toEqual(['register', maintenance, maintenance, 'register']);
  });
  test.each([
    ['the first read of the new instance', 'GET /v1/agent/definitions', 2],
    ['the request for maintenance', 'PUT /v1/agent/service/maintenance/*', 1],
    ['the second read', 'GET /v1/agent/definitions', 3],
  ])(
    'keeps the new instance out of service if %s fails, and a repetition copies it',
    async (_, path, nth) => {
      const { code, instances } = await edit('db,10.0.0.1,80', 'pg,10.0.0.1,80', {
        routes: failing(path, nth),
      });
      expect([code, instances]).toMatchObject([
        1,
        [{ Maintenance: 'new disk' }, { Definition: { Checks: [{ Status: 'critical' }] } }],
      ]);
      const again = await runApply(`${HEADER}pg,10.0.0.1,80`, '-prune -yes', { instances });
      expect(pathsOf(again)).toEqual(['maintenance/pg-10.0.0.1-80', 'register', 'deregister/db-10.0.0.1-80']);
      expect(again.instances[0].Definition.Checks ?? []).toEqual([]);
      // The old instance has left maintenance in the meantime.
      const ended = instances.map((each) => ({ ...each, Maintenance: '' }));
      const plain = await runApply(`${HEADER}pg,10.0.0.1,80`, '-prune -yes', { instances: ended });
      expect([pathsOf(plain), plain.instances[0].Definition.Checks ?? []]).toEqual([
        ['register', 'deregister/db-10.0.0.1-80'],
        [],
      ]);
    },
  );
});

test('an address may have a prefix length, but a network is refused', async () => {
  const flags = '-service n -port 1 -yes';
  for (const header of ['IP\n', ''])
    expect(idsOf(await runApply(`${header}10.0.0.2/24\nfd00::2/64\n10.0.1.0/32`, flags))).toEqual([
      'n-10.0.0.2-1',
      'n-10.0.1.0-1',
      'n-fd00-2-1',
    ]);
  for (const cell of ['10.0.0.0/24', '10.0.0.128/25', 'fd00::/64']) {
    const { err } = await runApply(`IP\n10.0.0.1\n${cell}`, flags);
    expect([err.includes(`"${cell}" is a network`), err.includes('a word')]).toEqual([true, false]);
  }
  for (const cell of ['10.0.0.2/33', 'db1/24'])
    expect((await runApply(`IP\n10.0.0.1\n${cell}`, flags)).err).toContain(`"${cell}" is not a host`);
});

test.each([
  ['[{"targets": ["10.0.0.2/24"]}]', 'n-10.0.0.2-24', '10.0.0.2'],
  ['[{"targets": ["fd00::2"]}]', 'n-fd00-2', 'fd00::2'],
  ['[all]\nh2 ansible_host=10.0.0.2/24', 'n-h2-9100', '10.0.0.2'],
])('-port completes the address in %j', async (content, ID, Address) => {
  const { instances } = await runApply(content, '-service n -port 9100 -yes', { name: '-' });
  expect(instances).toMatchObject([{ Definition: { ID, Address, Port: 9100 } }]);
  expect(instances[0].Definition.Meta).not.toHaveProperty('probe_target');
});

test('several URLs of one site are instances whose IDs survive edits of the list', async () => {
  const apply = (paths, instances = []) =>
    runApply(
      paths.map((path) => `https://shop.test${path}`).join('\n'),
      '-service s -prune -yes -allow-credentials',
      {
        instances,
      },
    );
  const one = await apply(['/login']);
  expect(idsOf(one)).toEqual(['s-shop.test-443']);
  const two = await apply(['/cart', '/login'], one.instances);
  expect(two.out).toContain('1 to add, 0 to change, 0 to remove');
  expect(idsOf(two)).toEqual(['s-shop.test-443', expect.stringMatching(/^s-shop.test-443~\w+$/)]);
  expect(pathsOf(await apply(['/cart'], two.instances))).toEqual(['deregister/s-shop.test-443']);
  expect((await apply(['/', '/'])).err).toContain('duplicate ID');
  const similar = await apply(['/', '/api/v1', '/api-v1', '/p?token=SECRET']);
  const changed = await apply(['/?token=SECRET'], one.instances);
  expect(idsOf(similar)).toHaveLength(4);
  expect(similar.out + changed.out + idsOf(similar)).not.toContain('SECRET');
});

test('one word does not outweigh a column of addresses', async () => {
  const probes = await runApply('http_2xx https://shop.example.test\nicmp 10.0.0.1', '-service p -check');
  expect([probes.code, probes.err]).toEqual([1, expect.not.stringContaining('1=address')]);
  const roles = '10.0.0.1 nginx,redis\n10.0.0.2 nginx,job\n10.0.0.3 db1,es7';
  const { err } = await runApply(roles, '-service p -check');
  const [, advice] = /to read this file, add: (.*)/.exec(err);
  expect(idsOf(await runApply(roles, `-service p -yes ${advice}`))).toEqual(
    [1, 2, 3].map((n) => `p-10.0.0.${n}`),
  );
});

describe('-f -', () => {
  const pipe = (content, flags) => runApply(content, flags, { name: '-' });

  test.each(['IP\n10.0.0.1', '[{"targets": ["10.0.0.1"]}]', '[all]\n10.0.0.1'])(
    'reads %j, and has no file name to call the service by',
    async (content) => {
      const { instances } = await pipe(content, '-service node -port 9100 -yes -f -');
      expect(instances).toMatchObject([{ Definition: { Name: 'node', Address: '10.0.0.1', Port: 9100 } }]);
      expect(await pipe(content, '-yes')).toMatchObject({
        code: 1,
        err: expect.stringContaining('-service'),
      });
    },
  );

  test.each([
    ['a prompt', () => 'service: {name: a}', '', '-yes or -check'],
    ['pruning by empty input', () => '', '-prune -yes', '-allow-empty'],
    ['an error page', () => '<html>\n<body>Bad Gateway</body>\n</html>', '-service=a -prune -yes', 'Nothing'],
    ['oversized input', () => ' '.repeat(2 ** 24 + 1), '-yes', '16 MiB'],
  ])('refuses %s', async (_, content, flags, text) => {
    expect(await pipe(content(), flags)).toMatchObject({ code: 1, err: expect.stringContaining(text) });
  });
});
