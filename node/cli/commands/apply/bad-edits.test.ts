import { describe, expect, test } from 'vitest';
import { runApply } from '../../testing/run-apply.ts';

const definitionsOf = ({ instances }) => instances.map(({ Definition }) => Definition);
const idsOf = (run) =>
  definitionsOf(run)
    .map(({ ID }) => ID)
    .sort();

/** Applies `before`, and then `after` with pruning. */
async function edit(before, after, flags = '-yes', name = 'hosts.csv') {
  const { instances, err } = await runApply(before, '-yes', { name });
  expect(instances.length, err).toBeGreaterThan(0);
  return runApply(after, `-prune ${flags}`, { instances, name });
}

describe('a column that the table lacks', () => {
  const TABLE = [
    ['name', 'address', 'port', 'tags', 'meta.team', 'check.tcp', 'check.interval'],
    ['node', '10.0.0.1', '9100', 'metrics', 'db', '10.0.0.1:9100', '30s'],
    ['node', '10.0.0.2', '9200', 'metrics', 'db', '10.0.0.2:9200', '30s'],
  ];
  const csv = (change = (row) => row) => TABLE.map((row, at) => change(row, at).join()).join('\n');

  test.each(TABLE[0].slice(1))('keeps the registered %s', async (column) => {
    const after = csv((row) => row.toSpliced(TABLE[0].indexOf(column), 1));
    expect(await edit(csv(), after)).toMatchObject({ code: 0, writes: [] });
  });

  test.each([
    ['port', 'name,address\ndb,10.0.0.1\nnode,10.0.0.1', 'node-10.0.0.1-9100'],
    ['name', 'address,port\n10.0.0.1,9187\n10.0.0.1,9100', 'node-10.0.0.1-9100'],
    ['name and port', 'address\n10.0.0.1\n10.0.0.2', 'node-10.0.0.2-9100'],
  ])('keeps the %s despite a flag, which fills in only new rows', async (_, after, other) => {
    const flags = '-yes -prune -service node -port 9100 -add-check tcp';
    const before = `name,address,port\ndb,10.0.0.1,9187\n,${other.split('-')[1]},`;
    const { instances } = await runApply(before, flags);
    expect(await runApply(after, flags, { instances })).toMatchObject({ code: 0, writes: [] });
    const grown = await runApply(
      `${after}\n${after
        .split('\n')
        .at(-1)
        .replace(/10\.0\.0\.\d/, '10.0.0.3')}`,
      flags,
      { instances },
    );
    expect(idsOf(grown)).toEqual(['db-10.0.0.1-9187', other, 'node-10.0.0.3-9100']);
  });

  test.each([
    ['name,id,address,port\ndb,a,10.0.0.1,9187', 'id,address\na,10.0.0.1', '-service node -port 9100'],
    ['name,address,port\ndb,10.0.0.1,9187', 'name,address\ndb,10.0.0.1', '-add-check http/up'],
    [
      'name,address\ns,https://a.test/1\ns,https://a.test/2',
      'address\nhttps://a.test/1\nhttps://a.test/2',
      '-service node',
    ],
  ])('changes nothing of %j', async (before, after, flags) => {
    const { instances } = await runApply(before, `-yes ${flags.startsWith('-add') ? flags : ''}`);
    expect(await runApply(after, `-yes -prune ${flags}`, { instances })).toMatchObject({
      code: 0,
      writes: [],
    });
  });

  test('leaves to the flags an empty cell, an instance without a port, and a further service', async () => {
    const before = 'name,address,port\ndb,10.0.0.1,1';
    expect(idsOf(await edit(before, before.slice(0, -1), '-yes -port 2'))).toEqual(['db-10.0.0.1-2']);
    const portless = 'name,address\ndb,10.0.0.1';
    expect(idsOf(await edit(portless, portless, '-yes -port 2'))).toEqual(['db-10.0.0.1-2']);
    const { instances } = await runApply(before, '-yes');
    expect(
      idsOf(await runApply('address\n10.0.0.1', '-yes -service web -port 2', { instances })),
    ).toHaveLength(2);
  });

  test('makes another -service without a port a further service, unless the run prunes', async () => {
    const { instances } = await runApply('name,address,port,tags\nnode,10.0.0.1,9100,metrics', '-yes');
    const run = await runApply('address,tags\n10.0.0.1,icmp', '-yes -service ping', { instances });
    expect(definitionsOf(run)).toMatchObject([
      { ID: 'node-10.0.0.1-9100', Tags: ['metrics'] },
      { ID: 'ping-10.0.0.1', Tags: ['icmp'] },
    ]);
    for (const flags of ['-service node', '-service ping -prune'])
      expect(await runApply('address\n10.0.0.1', `-yes ${flags}`, { instances })).toMatchObject({
        code: 0,
        writes: [],
      });
  });

  test('differs from an empty cell, which clears the value', async () => {
    const run = await edit(
      csv(),
      csv((row, at) => (at === 1 ? [...row.slice(0, 3), '', '', '', ''] : row)),
    );
    const { Tags = [], Meta, Checks = [] } = definitionsOf(run).find(({ Port }) => Port === 9100);
    expect([Tags, Meta, Checks]).toEqual([[], { 'proconsul-owner': 'a' }, []]);
  });

  test('is extended by -tag, and its checks move with the address', async () => {
    const before = 'name,id,address,port,tags,check.tcp\nnode,n,10.0.0.1,80,own,10.0.0.1:80';
    expect(
      definitionsOf(await edit(before, 'name,id,address\nnode,n,10.0.0.2', '-yes -tag eu')),
    ).toMatchObject([
      { Address: '10.0.0.2', Port: 80, Tags: ['own', 'eu'], Checks: [{ TCP: '10.0.0.2:80' }] },
    ]);
  });

  test('does not keep the URL of a former address', async () => {
    const run = await edit('name,id,address\nsite,s,https://a.test/', 'name,id,address\nsite,s,b.test:443');
    expect(definitionsOf(run)[0].Meta).not.toHaveProperty('probe_target');
  });

  test('changes nothing where only the port tells instances apart', async () => {
    const before = 'name,address,port\ndb,10.0.0.1,1\ndb,10.0.0.1,2\ndb,10.0.0.2,1';
    expect(await edit(before, 'name,address\ndb,10.0.0.1\ndb,10.0.0.2')).toMatchObject({
      code: 1,
      writes: [],
      err: expect.stringMatching(/row 2.*several instances/),
    });
  });
});

describe('a row that cannot be read', () => {
  const list = (header, ...rows) => [header, ...rows].join('\n');
  const PLAIN = 'name,address,port,check.interval';
  const BEFORE = list(PLAIN, 'n,10.0.0.1,80', 'n,10.0.0.2,80', 'n,10.0.0.3,80');

  test.each([
    'n,,80',
    'n,0.0.0.0,80',
    'n,::,80',
    'n,TBD,80',
    'n,dhcp,80',
    ',10.0.0.2,80',
    'n,#N/A,80',
    'n,10.0.0.1,80',
  ])('such as %j stops pruning, but no addition', async (row) => {
    const run = await edit(BEFORE, list(PLAIN, 'n,10.0.0.1,80', row, 'n,10.0.0.4,80'));
    expect(idsOf(run)).toEqual([1, 2, 3, 4].map((n) => `n-10.0.0.${n}-80`));
    expect([run.code, run.err]).toEqual([1, expect.stringMatching(/row 3.*nothing is pruned/s)]);
    expect(run.err).not.toContain('-skip-row NUMBER');
  });

  test('keeps only its own instance if that is known', async () => {
    for (const row of ['n,10.0.0.2,81,soon', 'n,10.0.0.2,http'])
      expect(idsOf(await edit(BEFORE, list(PLAIN, 'n,10.0.0.1,80', row)))).toEqual([
        'n-10.0.0.1-80',
        'n-10.0.0.2-80',
      ]);
    const before = list('id,name,address', 'a,n,10.0.0.1', 'b,n,10.0.0.2', 'c,n,10.0.0.3');
    for (const cell of ['', 'TBD', '#N/A']) {
      const run = await edit(before, list('id,name,address', 'a,n,10.0.0.1', `b,n,${cell}`));
      expect(
        definitionsOf(run)
          .map(({ Address }) => Address)
          .sort(),
      ).toEqual(['10.0.0.1', '10.0.0.2']);
    }
  });

  test('stops pruning if it has a new address from which its ID derives', async () => {
    const rows = (...more) => list('name,address,port,check.tcp', 'n,10.0.0.1,80,', ...more);
    const run = await edit(rows('n,10.0.0.2,80,'), rows('n,10.0.0.9,80,10.0.0.9'));
    expect(run).toMatchObject({ code: 1, writes: [], err: expect.stringContaining('nothing is pruned') });
    expect((await edit(rows(), rows('n,10.0.0.9,80,10.0.0.9'))).err).not.toContain('nothing is pruned');
    const groups = (host, tcp) =>
      JSON.stringify([{ targets: ['10.0.0.1:80'] }, { targets: [`${host}:80`], labels: { tcp } }]);
    expect(
      await edit(
        groups('10.0.0.2', ''),
        groups('10.0.0.9', '10.0.0.9'),
        '-yes -column tcp=check.tcp',
        'n.json',
      ),
    ).toMatchObject({ code: 1, writes: [], err: expect.stringContaining('nothing is pruned') });
  });

  test('does not stop pruning if it has a new ID of its own', async () => {
    const rows = (row) => list('id,name,address,port', 'a,n,10.0.0.1,80', row);
    expect(idsOf(await edit(rows('b,n,10.0.0.2,80'), rows('c,n,10.0.0.9,http')))).toEqual(['a']);
  });

  test('does not let a repeated ID move an instance', async () => {
    const before = list('id,name,address', 'a,n,10.0.0.1', 'b,n,10.0.0.2', 'c,n,10.0.0.3');
    expect(await edit(before, before.replace('\na,', '\nb,'))).toMatchObject({ code: 1, writes: [] });
  });

  test('of an Ansible inventory keeps its host', async () => {
    const run = await edit('[all]\nh1\nh2\nh3', '[all]\nh1\nh2 ansible_host={{x}}\nh4', '-yes', 'n.ini');
    expect(idsOf(run)).toEqual(['n-h1', 'n-h2', 'n-h4']);
  });

  test('keeps the address of a target whose mapped label becomes a placeholder', async () => {
    const groups = (...ips) => JSON.stringify(ips.map((ip, at) => ({ targets: [`h${at}`], labels: { ip } })));
    const { instances } = await runApply(groups('10.0.0.1', '10.0.0.2'), '-yes -column ip=address', {
      name: 'n.json',
    });
    expect(
      await runApply(groups('10.0.0.1', 'TBD'), '-yes -column ip=address', { name: 'n.json', instances }),
    ).toMatchObject({ code: 1, writes: [], err: expect.stringContaining('placeholder') });
  });

  const targets = (...list) => JSON.stringify([{ targets: ['10.0.0.1:1', ...list] }]);

  test.each(['TBD:1', 'TBD', '', ' ', null, ':1', '0.0.0.0:1', '10.0.0.:1', '#N/A', 'http://TBD/'])(
    'such as the target %j stops pruning, but no addition',
    async (target) => {
      const run = await edit(targets('10.0.0.2:1'), targets(target, '10.0.0.3:1'), '-yes', 'n.json');
      expect(idsOf(run)).toEqual([1, 2, 3].map((n) => `n-10.0.0.${n}-1`));
      expect([run.code, run.err]).toEqual([1, expect.stringMatching(/target 2.*nothing is pruned/s)]);
    },
  );

  test.each(['nas:1', '', '?'])(
    'is not the target %j if it replaces nothing, or is confirmed',
    async (target) => {
      expect((await edit(targets(), targets(target), '-yes', 'n.json')).code).toBe(0);
      expect(idsOf(await edit(targets('10.0.0.2:1'), targets(target), '', 'n.json'))).not.toContain(
        'n-10.0.0.2-1',
      );
    },
  );

  test('keeps only its own instance if it is a device of NetBox that loses its name', async () => {
    const devices = (...names) =>
      JSON.stringify(names.map((name, at) => ({ targets: [name], labels: { __meta_netbox_id: `${at}` } })));
    const run = await edit(devices(null, 'h1', 'h2', 'h3'), devices(null, 'h1', null), '-yes', 'n.json');
    expect([run.code, idsOf(run)]).toEqual([1, ['n-h1', 'n-h2']]);
  });

  test('stops a run that someone confirms', async () => {
    const run = await edit(BEFORE, list(PLAIN, 'n,10.0.0.1,80', 'n,,80', 'n,10.0.0.4,80'), '');
    expect(run).toMatchObject({ code: 1, writes: [] });
  });

  test('is not a host with a plain name whose ID, or service and port, differ from those of a removed row', async () => {
    expect(idsOf(await edit(BEFORE, BEFORE.replace('n,10.0.0.3,80', 'smb,nas,445')))).toEqual([
      'n-10.0.0.1-80',
      'n-10.0.0.2-80',
      'smb-nas-445',
    ]);
    const before = list('id,name,address', 'a,n,10.0.0.1', 'b,n,10.0.0.2');
    expect(idsOf(await edit(before, before.replace('b,n,10.0.0.2', 'c,n,nas')))).toEqual(['a', 'c']);
    for (const row of ['TBD,TBD,80', 'TBD,TBD,', 'n,TBD,81'])
      expect(await edit(BEFORE, BEFORE.replace('n,10.0.0.3,80', row))).toMatchObject({ code: 1, writes: [] });
  });

  test('is not a host with a plain name that replaces nothing, or that someone confirms', async () => {
    expect(await edit(BEFORE, `${BEFORE}\nn,nas,80`)).toMatchObject({ code: 0, writes: [{}] });
    expect(idsOf(await edit(BEFORE, BEFORE.replace('10.0.0.3', 'nas'), ''))).toContain('n-nas-80');
  });
});

describe('a row that is registered under another ID', () => {
  const original = { ID: 'shop-a0', Name: 'shop', Address: '10.0.0.1', Port: 80 };
  const instances = [{ Source: 'floating', Node: 'n1', Version: 1, Definition: original }];

  test.each([
    ['a.csv', 'name,address,port\nshop,10.0.0.1,80\nshop,10.0.0.2,80'],
    ['shop.yaml', '- targets: ["10.0.0.1:80", "10.0.0.2:80"]'],
  ])('is skipped in %s', async (name, content) => {
    const run = await runApply(content, '-yes -prune', { name, instances });
    expect([run.code, idsOf(run)]).toEqual([0, ['shop-10.0.0.2-80', 'shop-a0']]);
    expect(run.out).toMatch(/Skipped .*registered as "shop-a0"/);
  });

  test('is added if the input has that ID too, or if it is another scrape of that port', async () => {
    const both = 'name,id,address,port\nshop,shop-a0,10.0.0.1,80\nshop,b,10.0.0.1,80';
    expect(idsOf(await runApply(both, '-yes', { instances }))).toEqual(['b', 'shop-a0']);
    const probe = '- {targets: ["10.0.0.1:80"], labels: {__metrics_path__: /jvm}}';
    expect(idsOf(await runApply(probe, '-yes', { name: 'shop.yaml', instances }))).toHaveLength(2);
  });

  test('keeps that instance from being pruned, unless it gives it a new ID', async () => {
    const before = 'name,id,address,port\nshop,old,10.0.0.1,80';
    expect(await edit(before, 'name,address,port\nshop,10.0.0.1,80')).toMatchObject({ code: 0, writes: [] });
    expect(idsOf(await edit(before, before.replace('old', 'new')))).toEqual(['new']);
  });
});
