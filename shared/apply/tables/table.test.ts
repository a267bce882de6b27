import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { planServices } from '../plan.ts';
import { withoutFlags } from '../preview.ts';
import { parseCsv } from './csv.ts';
import { readTable } from './table.ts';

function read(text: string, options = {}, registered = []) {
  const input = readTable(parseCsv(text, 't.csv'), options);
  const instances = registered.map((Definition) => ({
    Source: 'floating',
    Node: 'n',
    Version: 1,
    Definition,
  }));
  const plan = planServices(input.services, instances, { ...options, owner: '' });
  const problems = [...input.problems, ...plan.problems];
  return {
    ...input,
    problems,
    flags: problems.join('\n').match(/to read this file, add: (.*)/)?.[1],
    ids: plan.steps.map(({ name }) => name),
    details: plan.steps.flatMap(({ details }) => details).join('\n'),
  };
}

/** The row numbers in locations such as `t.csv, rows 1-3, 7`. */
function rowNumbers(lines: readonly string[]): number[] {
  return lines.flatMap((line) =>
    (/^t\.csv, rows? (\d[\d-]*(?:, \d[\d-]*)*)/.exec(line)?.[1].split(', ') ?? []).flatMap((range) => {
      const [first, last = first] = range.split('-').map(Number);
      return Array.from({ length: last - first + 1 }, (_, at) => first + at);
    }),
  );
}

test('every row of a generated layout is read, refused or listed, and no host is skipped or misread', async () => {
  const TITLES = {
    name: ['Service', 'app', '服务'],
    address: ['IP', 'Host', 'Private IP', 'IP地址'],
    port: ['Port', '端口'],
    team: ['Team'],
  };
  const block = fc.record({
    gap: fc.array(fc.constantFrom('', '# a comment', 'Hosts in May'), { maxLength: 2 }),
    fields: fc
      .subarray(['name', 'port', 'team'])
      .chain((rest) => fc.shuffledSubarray([...rest, 'address'], { minLength: rest.length + 1 })),
    spelling: fc.nat(11),
    body: fc.array(fc.constantFrom('host', 'host', 'host', '', '# off', 'Total'), { maxLength: 4 }),
  });
  const layout = fc.tuple(
    fc.array(block, { minLength: 1, maxLength: 3 }),
    fc.constantFrom(',', ';', '\t'),
    fc.boolean(),
  );
  let accepted = 0;
  const property = fc.property(layout, ([blocks, separator, hasFirstHeader]) => {
    const lines: string[] = [];
    const hosts = new Map<number, string>();
    for (const [at, { gap, fields, spelling, body }] of blocks.entries()) {
      lines.push(...gap);
      if (at > 0 || hasFirstHeader)
        lines.push(fields.map((field) => TITLES[field][spelling % TITLES[field].length]).join(separator));
      for (const kind of ['host', ...body]) {
        const cells = { name: 'web', address: `10.0.0.${lines.length}`, port: '80', team: 'ops' };
        if (kind === 'host') hosts.set(lines.length + 1, cells.address);
        lines.push(kind === 'host' ? fields.map((field) => cells[field]).join(separator) : kind);
      }
    }
    const input = readTable(parseCsv(lines.join('\n'), 't.csv'), {
      service: 'web',
      otherColumns: 'meta',
      skippedRows: ['Total'],
    });
    const [skipped, applied] = [
      rowNumbers(input.skipped),
      rowNumbers(input.services.map(({ location }) => location)),
    ];
    expect(skipped.filter((number) => hosts.has(number))).toEqual([]);
    // A problem with a header refuses the whole file.
    if (input.problems.some((problem) => /to read this file|above the header/.test(problem))) return;
    const filled = lines.flatMap((line, at) => (line === '' ? [] : at + 1));
    expect([...skipped, ...applied, ...rowNumbers(input.problems)].sort((a, b) => a - b)).toEqual(filled);
    if (input.problems.length + planServices(input.services, [], { owner: '' }).problems.length > 0) return;
    expect(new Map(input.services.map(({ row }, at) => [applied[at], row.address]))).toEqual(hosts);
    accepted++;
  });
  await fc.assert(property, { seed: 1, numRuns: 500 });
  expect(accepted).toBeGreaterThan(250);
});

test('reads each table of a file under its own header', () => {
  const text =
    'Service,IP\nweb,10.0.0.1\n# old\n\nDatabases\nPort,Service,IP\n5432,db,10.0.0.3\nservice,ip\nweb,10.0.0.2';
  expect(read(text)).toMatchObject({
    problems: [],
    ids: ['web-10.0.0.1', 'web-10.0.0.2', 'db-10.0.0.3-5432'],
    skipped: [
      'row 1: header',
      'row 3: comment',
      'row 5: title',
      'row 6: header',
      'row 8: repeated header',
    ].map((each) => `t.csv, ${each}`),
  });
});

test.each([
  ['Service,IP\nweb,10.0.0.1\n\nService,IP,Port\ndb,10.0.0.3,5432', 'web-10.0.0.1 db-10.0.0.3-5432'],
  ['Service,Host\nweb,alpha\nService,Host,Port\ndb,beta,1', 'web-alpha db-beta-1'],
  ['web01\nweb02\nserver\nweb03', 'x-web01 x-web02 x-server x-web03'],
  ['name,host\nweb,db1\napp,server\nweb,db2', 'web-db1 app-server web-db2'],
  ['name,ip\nweb,10.0.0.1\n\napp,redis\nweb,10.0.0.2', 'web-10.0.0.1 app-redis web-10.0.0.2'],
  ['Application,Billing\nOwner,ops\nName,IP,Port\nweb,10.0.0.1,80', 'web-10.0.0.1-80'],
  [
    'name,host\nweb,a.example\nweb,b\n\nweb,Mars\nweb,c.example',
    'web-a.example web-b web-Mars web-c.example',
  ],
  ['Name,Host,Tags\nweb,db1\n\napp,proxy,server\nweb,db2', 'web-db1 app-proxy web-db2'],
  ['Host,Service\ndb1,app\nserver,application\ndb2,db', 'app-db1 application-server db-db2'],
  ['Name,IP\nweb,10.0.0.1\n\nName,IP,Port', 'web-10.0.0.1'],
  ['Report,FY2024\nName,Host\nweb,db1', 'web-db1'],
  ['Q3\nHost,Port\ndb1,80', 'x-db1-80'],
  ['IP,Port\n１０.１.２.３,８０', 'x-10.1.2.3-80'],
])('reads every instance of %j', (text, ids) => {
  expect(read(text, { service: 'x' })).toMatchObject({ problems: [], ids: ids.split(' ') });
});

test.each(['web,10.0.0.1\nService,IP\ndb,10.0.0.2', 'web01\nserver\nweb03', 'alpha\nserver\ngamma'])(
  'refuses the row above the header of %j until the header is named',
  (text) => {
    expect(read(text, { service: 'x' }).problems[0]).toContain(
      'row 1: possibly instances, but above the header in row 2',
    );
    expect(read(text, { service: 'x', headerRow: 2 })).toMatchObject({
      problems: [],
      skipped: ['t.csv, row 1: above the header', 't.csv, row 2: header'],
    });
  },
);

test.each(['Total', '3', '3-9', 't.csv:3'])('refuses a total, and skips it as %s', (selector) => {
  const text = 'IP,Port\n10.0.0.1,80\nTotal,1';
  expect(read(text, { service: 'x' }).problems).toEqual([
    't.csv, row 3: this looks like a total; to skip it, add -skip-row Total',
  ]);
  expect(read(text, { service: 'x', skippedRows: [selector] })).toMatchObject({
    problems: [],
    ids: ['x-10.0.0.1-80'],
    skipped: ['t.csv, row 1: header', 't.csv, row 3: as requested'],
  });
});

test.each([
  ['Service,Private IP,Port\nx,10.0.0.1,80', 'ignore', 'x-10.0.0.1-80', '"Private IP" is the address'],
  ['Service,Where,Gateway\nx,10.0.0.1,10.0.0.254', 'meta', 'x-10.0.0.1', '"Where" is the address'],
  ['Hostname,Internal IP,Port\ndb1,10.0.0.1,80', 'meta', 'x-10.0.0.1-80', '"Internal IP" is the address'],
  ['Hostname,Peer,Port\ndb1,10.0.0.1,80', 'meta', 'x-db1-80', '"Hostname" is the address'],
  ['Domain,Hostname\nexample.com,db1', undefined, 'x-db1', '"Hostname" is the address'],
  ['Address,MgmtIP\n1 Main Street,10.0.0.1', 'meta', 'x-10.0.0.1', '"MgmtIP" is the address'],
  [
    'Server Name,Mgmt IP,Exporter Port\ndb1,10.0.0.1,9100',
    'guess',
    'x-10.0.0.1-9100',
    '"Exporter Port" is the port',
  ],
  ['IP,Ports\n10.0.0.1,80', undefined, 'x-10.0.0.1-80', '"Ports" is the port'],
  ['IP,SSH端口\n10.0.0.1,22', undefined, 'x-10.0.0.1-22', '"SSH端口" is the port'],
  ['IP,SSH Port\n10.0.0.1,22', 'meta', 'x-10.0.0.1', 'looks like a port, but the instances get none'],
  ['Service,Port,Rack\nx,80,rack01', 'meta', 'x-80', "no address, so a new instance gets its agent's"],
])('reads %j and says what it guessed', (text, otherColumns, id, warning) => {
  const result = read(text, { service: 'x', otherColumns });
  expect(result).toMatchObject({ problems: [], ids: [id] });
  expect(result.warnings).toContainEqual(expect.stringContaining(warning));
  expect(withoutFlags(result.warnings).join()).not.toContain('add -');
});

test.each([
  'ID,Service,IP,Port\n2,db,,9100',
  'Service,Public IP,Private IP,Port\ndb,192.0.2.1,10.0.0.1,80',
  'Service,Machine,Port\ndb,alpha,9100',
  'Service,Runs on,Port\ndb,db01,9100',
  'Name,Port\ndb1.example.com,9100',
])("%j gets the agent's address only on request", (text) => {
  expect(read(text, { otherColumns: 'ignore' }).problems[0]).toMatch(
    /an address is required|no column has the address/,
  );
  expect(read(text, { otherColumns: 'ignore', allowsAgentAddress: true })).toMatchObject({
    problems: [],
    details: expect.stringContaining("agent's address"),
  });
});

test.each([
  ['Hostname,IP,Port\ndb1,,80\ndb2,,80', 'Hostname'],
  ['Server Name,IP,Port\ndb1,,80\ndb2,,80', 'Server Name'],
  ['Machine,IP,Port\ndb1,,80\ndb2,,80', 'Machine'],
])('%j takes its addresses from the column that has some', (text, title) => {
  const result = read(text, { service: 'x' });
  expect(result).toMatchObject({ problems: [], ids: ['x-db1-80', 'x-db2-80'] });
  expect(result.warnings).toContainEqual(expect.stringContaining(`"${title}" is the address`));
});

test('suggests the most complete address column', () => {
  const text = 'Service,Public IP,Private IP\nx,192.0.2.1,10.0.0.1\nx,192.0.2.2,10.0.0.2\nx,,10.0.0.3';
  expect(read(text).flags).toContain("-column 'Private IP=address'");
});

test('warns about comments that have the shape of a row', () => {
  const text =
    'Ticket,Host,IP\n#1201,web1,10.0.0.1\n# hosts, by rack, from May\n1202,web2,10.0.0.2\n#1203,web3,10.0.0.3';
  const options = { service: 'x', otherColumns: 'meta' };
  const warning = expect.stringMatching(
    /^t.csv, rows 2, 5: skipped as a comment, but looks like an instance/,
  );
  expect(read(text, options).warnings).toContainEqual(warning);
  expect(read(text, { ...options, skippedRows: ['2', '5'] }).warnings.join()).not.toContain('comment');
  expect(read(text.replace(/#\d+/g, '"$&"'), options).ids).toHaveLength(3);
});

test('warns about a word among addresses, which may be an unknown title', () => {
  const { warnings } = read('Service,IP\nweb,10.0.0.1\n\nDienst,Rechner\ndb,10.0.0.2');
  expect(warnings).toContainEqual(expect.stringContaining('row 4: a word among addresses'));
});

test('an empty address is accepted for an instance that has none, but clears no address', () => {
  const text = 'ID,Service,IP\n2,db,';
  expect(read(text, {}, [{ ID: '2', Name: 'db' }]).problems).toEqual([]);
  expect(read(text, {}, [{ ID: '2', Name: 'db', Address: 'db1' }]).problems).toHaveLength(1);
});

test('reads a list of names and URLs with the suggested flags', () => {
  const text = 'shop,https://shop.example/up\nwiki,http://[::1]:81/';
  expect(read(text).flags).toBe('-column 1=name');
  expect(read(text, { columns: { 1: 'name' } })).toMatchObject({
    ids: ['shop-shop.example-443', 'wiki--1-81'],
    details: expect.stringContaining('probe_target=https://shop.example/up'),
  });
});

test.each([
  ['Host,User,Password\n10.0.0.1,root,example-pw', 'Password'],
  ['IP地址,端口,团体名\n10.0.0.1,161,example-pw', '团体名'],
  ['Host,Port,SNMP社区\n10.0.0.1,161,example-pw', 'SNMP社区'],
  ['Host,Port,讀團體字\n10.0.0.1,161,example-pw', '讀團體字'],
  ['Host,Port,snmp_community_name\n10.0.0.1,161,example-pw', 'snmp_community_name'],
  ['Host,Port,ReadCommunity\n10.0.0.1,161,example-pw', 'ReadCommunity'],
  ['Host,User,SSH密码\n10.0.0.1,root,example-pw', 'SSH密码'],
  ['Host,User,apiKey\n10.0.0.1,root,example-pw', 'apiKey'],
  ['Host,User,meta.root_pwd\n10.0.0.1,root,example-pw', 'meta.root_pwd'],
  ['Host,User,Login\n10.0.0.1,a,root/example-pw', 'Login'],
  ['Host,User,Notes\n10.0.0.1,a,old\n10.0.0.2,b,password: example-pw', 'Notes'],
  ['Host,User,dbpass\n10.0.0.1,a,example-pw', 'dbpass'],
  ['Host,User,Password/ID\n10.0.0.1,a,example-pw', 'Password/ID'],
  ['Host,User,Key\n10.0.0.1,a,example-pw7!', 'Key'],
  ['10.0.0.1,root,example-pw', '3'],
])('stores the credential in %j only with its own option, and never shows it', (text, key) => {
  const options = { service: 'x', otherColumns: 'meta' };
  expect(read(text, { service: 'x' }).flags).toContain(`-column ${key}=ignore`);
  expect(read(text, options).problems[0]).toContain('looks like a credential');
  const stored = read(text, { ...options, allowsCredentials: true });
  expect(stored.problems).toEqual([]);
  expect(stored.warnings).toContainEqual(expect.stringContaining('looks like a credential'));
  const { row } = stored.services.at(-1);
  expect(JSON.stringify(row.meta)).toContain('example-pw');
  const registered = [{ ID: stored.ids.at(-1), Name: 'x', Address: row.address, Meta: row.meta }];
  const changed = read(
    text.replace('example-pw', 'example-pw2'),
    { ...options, allowsCredentials: true },
    registered,
  );
  expect(changed.details).toContain('(hidden)');
  expect(stored.details + changed.details).not.toContain('example-pw');
  const preview = read(text, { service: 'x', otherColumns: 'guess' });
  expect(preview.problems.length > 0 || !JSON.stringify(preview.services).includes('example-pw')).toBe(true);
});

test('keeps columns that only mention credentials', () => {
  const text = 'Host,Password expires,meta.token_ttl,Bypass,Secret,Key\ndb1,May,1h,a,no,b';
  expect(read(text, { service: 'x', otherColumns: 'meta' }).problems).toEqual([]);
});

test.each([
  ['tcp', '', 'IP,Port\nfd00::1,80.0', 'check TCP [fd00::1]:80 every 10s'],
  ['http', '/up', 'IP,check.interval\n10.0.0.1:81,1m', 'check HTTP http://10.0.0.1:81/up every 1m'],
  ['https', '', 'Host\ndb1', 'check HTTP https://db1/ every'],
  ['http', '', 'Target\nhttps://a.example/up', 'check HTTP https://a.example/up every'],
  ['tcp', '', 'Host,Port,check.tcp\ndb1,80,db1:22', 'check TCP db1:22 every'],
  ['tcp', '', 'Host\ndb1', 'row 2, column port: a TCP check needs a port'],
])('adds a %s%s check to %j', (protocol, path, text, expected) => {
  const { details, problems } = read(text, { service: 'x', check: { protocol, path } });
  expect(details + problems).toContain(expected);
});

test.each([
  ['meta.dsn', 'postgres://app:example-pw@10.0.0.1/app'],
  ['Creds', 'example-pw'],
  ['PIN', '4821'],
])('does not store the credential under %s unasked', (title, value) => {
  const text = `name,address,port,${title}\ndb,10.0.0.1,5432,${value}`;
  expect(read(text, { otherColumns: 'meta' }).problems).toContainEqual(
    expect.stringContaining('looks like a credential'),
  );
});

test('does not read a table of accounts below the hosts as more hosts', () => {
  const { ids, problems } = read('Service,IP,Port\nweb,10.0.0.1,80\n\nAccount,Password\nroot,Hunter2x');
  expect(ids).toEqual(['web-10.0.0.1-80']);
  expect(problems).toContainEqual(expect.stringContaining('row 4: no column has the address'));
  expect(problems.join()).not.toContain('Hunter2x');
});

test.each([
  ['Hostname,Port\nweb01,9100\nweb02,9100\nCount,2', 'row 4'],
  ['Address,Port\n10.0.0.1,80\nTBD,82\nDHCP,84', 'rows 3-4'],
])('warns about the words among the addresses of %j', (text, rows) => {
  expect(read(text, { service: 'node' }).warnings).toContainEqual(
    expect.stringContaining(`${rows}: a word among addresses`),
  );
});

test('does not suggest turning the second of two tables side by side into Meta', () => {
  const { flags, problems } = read('Service,IP,Port,,Service,IP,Port\nweb,10.0.0.1,80,,db,10.0.1.1,5432');
  expect(problems).toContainEqual(expect.stringContaining('put one below the other'));
  expect(flags).toBeUndefined();
});

test.each(['"web\nserver"', '\u001b[32mweb'])('the name %j gets a warning', (name) => {
  const { warnings } = read(`Name,IP,Port\n${name},10.0.0.1,80\ndb,10.0.0.2,80`);
  expect(warnings).toEqual([expect.stringMatching(/row 2: the name contains .* control character$/)]);
});
