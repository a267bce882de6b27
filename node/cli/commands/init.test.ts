import { X509Certificate } from 'node:crypto';
import { mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseEnv } from 'node:util';
import { beforeEach, describe, expect, test } from 'vitest';
import { isPosix, withSlashes } from '../../../shared/testing/platform.ts';
import { runCli } from '../testing/run-cli.ts';

let out: string;
beforeEach(() => {
  out = join(mkdtempSync(join(tmpdir(), 'init-test-')), 'cluster');
});
const init = (...args: string[]) => runCli(['init', `-out=${out}`, ...args]);
const read = (name: string) => readFileSync(join(out, name), 'utf8');
const config = (name: string) => JSON.parse(read(`${name}/agent.json`));

test('writes owner-only files for each machine and never overwrites one', async () => {
  const { code, out: stdout } = await init('-datacenter=east');
  expect(code).toBe(0);
  expect(stdout).toContain(`proconsul agent -config-file ${out}/client/agent.json\n`);
  const paths = readdirSync(out, { recursive: true, encoding: 'utf8' }).map(withSlashes).sort();
  const agent = ['agent.json', 'ca.pem', 'cert.pem', 'key.pem'];
  const folders = {
    client: agent,
    gateway: ['ca.pem', 'gateway.env'],
    server1: agent,
    server2: agent,
    server3: agent,
  };
  expect(paths).toEqual(
    [
      'consul-agent-ca-key.pem',
      'consul-agent-ca.pem',
      'discovery.token',
      'management.token',
      ...Object.entries(folders).flatMap(([folder, files]) => [
        folder,
        ...files.map((file) => `${folder}/${file}`),
      ]),
    ].sort(),
  );
  if (isPosix) expect(paths.filter((path) => statSync(join(out, path)).mode & 0o077)).toEqual([]);
  expect(stdout).not.toContain(read('management.token').trim());
  const before = read('server1/agent.json');
  expect(await init()).toEqual({
    code: 1,
    out: '',
    err: `${join(out, 'consul-agent-ca.pem')} already exists.\n`,
  });
  expect(read('server1/agent.json')).toBe(before);
});

test('each configuration has the server addresses and only the secrets it needs', async () => {
  await init('-address=10.0.0.1', '-address=consul.example');
  expect(config('server1')).toMatchObject({
    bootstrap_expect: 2,
    bind_addr: '10.0.0.1',
    retry_join: ['10.0.0.1', 'consul.example'],
  });
  const { encrypt, acl } = config('server2');
  const { agent, initial_management, initial_agent, initial_gateway, ...others } = acl.tokens;
  expect([initial_management, initial_agent]).toEqual([read('management.token').trim(), agent]);
  expect(config('client')).toMatchObject({ encrypt, acl: { default_policy: 'deny', tokens: { agent } } });
  expect(Object.keys(config('client').acl.tokens)).toEqual(['agent']);
  expect(others).toEqual({ initial_discovery: read('discovery.token').trim() });
  expect(parseEnv(read('gateway/gateway.env'))).toMatchObject({
    GATEWAY_NODES: 'https://10.0.0.1:8501,https://consul.example:8501',
    GATEWAY_TOKEN: initial_gateway,
    GATEWAY_STALE_IF_ERROR: '2h',
    GATEWAY_ACL_CACHE_TTL: '2h',
    GATEWAY_MAX_HELD_PER_ADDRESS: '100',
    GATEWAY_STATE_DIR: join(config('server2').data_dir, 'gateway'),
  });
  const names = (folder: string) => new X509Certificate(read(`${folder}/cert.pem`)).subjectAltName;
  expect(names('server1')).toBe(
    'DNS:server.dc1.consul, DNS:localhost, IP Address:10.0.0.1, IP Address:127.0.0.1',
  );
  expect(names('server2')).toContain('DNS:consul.example, DNS:server.dc1.consul');
  expect(names('client')).toBe('DNS:client.dc1.consul, DNS:localhost, IP Address:127.0.0.1');
});

test('the gateway gets one process', async () => {
  await init();
  expect(parseEnv(read('gateway/gateway.env')).GATEWAY_PROCESSES).toBe('1');
});

test('the CA is valid long enough for one certificate renewal', async () => {
  await init('-days=100');
  const endsAfterDays = (path: string) => {
    const { validFromDate, validToDate } = new X509Certificate(read(path));
    return (validToDate.getTime() - validFromDate.getTime()) / 86_400_000;
  };
  expect([endsAfterDays('server1/cert.pem'), endsAfterDays('consul-agent-ca.pem')]).toEqual([100, 200]);
});

test.each([
  [['-servers=0'], '-servers must be between 1 and 99'],
  [['-servers=3', '-address=a'], '-address must be given once for each of 3 servers, not 1 times'],
  [['-address=a b'], '-address "a b" is not an IP address or host name'],
  [['-datacenter=a/b'], '-datacenter may only hold lower-case letters, digits, dashes and underscores'],
  [['-days=0'], '-days must be positive'],
])('rejects %j', async (args, err) => {
  expect(await init(...args)).toEqual({ code: 1, out: '', err: `${err}\n` });
});

test('adopts a CA without copying its key, and rejects a key of another CA', async () => {
  await init();
  const [ca, key, otherKey] = ['consul-agent-ca.pem', 'consul-agent-ca-key.pem', 'client/key.pem'].map(
    (name) => join(out, name),
  );
  out = `${out}-new`;
  expect((await init(`-ca=${ca}`)).err).toContain('must be given together');
  expect((await init(`-ca=${ca}`, `-ca-key=${otherKey}`)).err).toContain('is not its key');
  expect(await init(`-ca=${ca}`, `-ca-key=${key}`, '-auto-encrypt')).toMatchObject({ code: 0 });
  const { publicKey } = new X509Certificate(readFileSync(ca));
  expect(new X509Certificate(read('server1/cert.pem')).verify(publicKey)).toBe(true);
  expect(readdirSync(out)).not.toContain('consul-agent-ca-key.pem');
  const { auto_encrypt, encrypt, retry_join } = config('server1');
  expect(JSON.parse(read('join.json'))).toEqual({ retry_join, encrypt });
  expect(auto_encrypt).toEqual({ allow_tls: true });
});

describe('-primary', () => {
  const secondary = (...args: string[]) =>
    runCli(['init', `-out=${out}/dc2`, `-primary=${out}`, `-replication-token-file=${out}/token`, ...args]);
  const valid = ['-datacenter=dc2', '-address=10.0.1.1'];
  beforeEach(async () => {
    await init('-address=10.0.0.1');
    writeFileSync(join(out, 'token'), 'secret\n');
  });

  test('shares the CA, gossip key and tokens, but not the management token', async () => {
    const { code, out: stdout } = await secondary(...valid);
    expect(code).toBe(0);
    expect(stdout).toContain(`cat ${out}/management.token`);
    expect(readdirSync(join(out, 'dc2')).sort()).toEqual(['client', 'gateway', 'server1']);
    const { encrypt, acl } = config('server1');
    const shared = { datacenter: 'dc2', primary_datacenter: 'dc1', encrypt, retry_join: ['10.0.1.1'] };
    expect(config('dc2/server1')).toMatchObject({ ...shared, retry_join_wan: ['10.0.0.1'] });
    expect(config('dc2/server1').acl.tokens).toEqual({ agent: acl.tokens.agent, replication: 'secret' });
    expect(config('dc2/client')).toMatchObject(shared);
    expect(config('dc2/client').acl.tokens).toEqual({ agent: acl.tokens.agent });
    expect(parseEnv(read('dc2/gateway/gateway.env')).GATEWAY_TOKEN).toBe(acl.tokens.initial_gateway);
    const certificate = new X509Certificate(read('dc2/server1/cert.pem'));
    expect(certificate.verify(new X509Certificate(read('consul-agent-ca.pem')).publicKey)).toBe(true);
  });

  test('refuses a datacenter that could not join', async () => {
    const errorOf = async (...args: string[]) => (await secondary(...args)).err;
    expect(await errorOf('-address=10.0.1.1')).toContain('must differ from the primary datacenter, dc1');
    expect(await errorOf('-datacenter=dc2')).toContain('requires -address');
    expect(await errorOf('-datacenter=dc2', '-address=10.0.0.1')).toContain('is a server of dc1');
    expect(await errorOf(...valid, '-replication-token-file=')).toContain('must be given together');
    expect(await errorOf(...valid, `-primary=${out}/none`)).toContain(join('none/server1/agent.json'));
    await secondary(...valid);
    expect(await errorOf(...valid, `-primary=${out}/dc2`)).toContain('use the directory of dc1');
    writeFileSync(join(out, 'token'), '');
    expect(await errorOf(...valid)).toContain("must hold only a token's secret");
  });
});

const gateway = () => parseEnv(read('gateway/gateway.env'));
const servers = (...hosts: number[]) => hosts.map((host) => `-address=10.0.0.${host}`);

test.each([[[]], [['-update']]])(
  '-application-hosts keeps tokens off client agents, with %j',
  async (flags) => {
    if (flags.length > 0) await init(...servers(1, 2));
    expect(await init('-application-hosts', ...flags, ...servers(1, 2))).toMatchObject({ code: 0 });
    for (const name of ['server1', 'server2'])
      expect(config(name).floating_hosts).toEqual(['server1', 'server2']);
    expect(config('client').acl).toMatchObject({ default_policy: 'deny' });
    expect(config('client').acl.tokens).toEqual({});
    expect(gateway()).toMatchObject({
      GATEWAY_DISCOVERY: 'false',
      GATEWAY_NODES_TLS_NAMES: 'server.dc1.consul',
    });
  },
);

test('-install-dir sets the paths in the files', async () => {
  expect((await init('-install-dir=etc')).err).toBe('-install-dir must be an absolute path\n');
  await init('-install-dir=/etc/proconsul');
  expect(config('client').tls.defaults.key_file).toBe(join('/etc/proconsul/client/key.pem'));
  expect(gateway().GATEWAY_NODES_CA).toBe(join('/etc/proconsul/gateway/ca.pem'));
});

describe('-update', () => {
  const edit = (name: string, from: string, to: string) =>
    writeFileSync(join(out, name), read(name).replace(from, to));

  test("replaces a server, and keeps the secrets, the others' names and added entries", async () => {
    await init('-application-hosts', '-install-dir=/etc/proconsul', ...servers(1, 2, 3));
    edit('gateway/gateway.env', 'NODES=', 'NODES=https://dedicated:8501,');
    edit('server2/agent.json', '"server1",', '"dedicated", "server1",');
    const [before, key] = [config('server2'), read('server2/key.pem')];
    expect(await init('-update', ...servers(9, 3, 2))).toMatchObject({ code: 0 });
    const lists = {
      retry_join: ['10.0.0.2', '10.0.0.3', '10.0.0.9'],
      floating_hosts: ['dedicated', 'server2', 'server3', 'server4'],
    };
    expect([config('server2'), read('server2/key.pem')]).toEqual([{ ...before, ...lists }, key]);
    expect(config('server4')).toMatchObject({
      ...lists,
      node_name: 'server4',
      bind_addr: '10.0.0.9',
      addresses: { https: '10.0.0.9' },
      acl: before.acl,
      encrypt: before.encrypt,
      tls: { defaults: { key_file: join('/etc/proconsul/server4/key.pem'), verify_incoming: true } },
    });
    const certificate = new X509Certificate(read('server4/cert.pem'));
    expect(certificate.checkIP('10.0.0.9')).toBe('10.0.0.9');
    expect(certificate.verify(new X509Certificate(read('server2/ca.pem')).publicKey)).toBe(true);
    if (isPosix) expect(statSync(join(out, 'server4/key.pem')).mode & 0o077).toBe(0);
    expect(config('client').retry_join).toEqual(lists.retry_join);
    expect(gateway().GATEWAY_NODES).toBe(
      ['dedicated', ...lists.retry_join].map((host) => `https://${host}:8501`).join(','),
    );
  });

  test('changes nothing for the same servers in another order, and then needs no CA key', async () => {
    const flags = ['-application-hosts', '-address=a.example', '-address=fd00::1', ...servers(1)];
    await init(...flags);
    rmSync(join(out, 'consul-agent-ca-key.pem'));
    expect((await init('-update', ...flags.toReversed())).out).toBe(`The files in ${out} are up to date\n`);
    expect((await init('-update', ...servers(1, 2))).err).toContain('consul-agent-ca-key.pem');
  });

  test('a server that joins a sole one forms no cluster of its own, also after an interrupted update', async () => {
    await init(...servers(1));
    await init('-update', ...servers(1, 2, 3));
    rmSync(join(out, 'server3/agent.json'));
    await init('-update', ...servers(1, 2, 3));
    expect(['server1', 'server2', 'server3'].map((name) => config(name).bootstrap_expect)).toEqual([3, 3, 3]);
    expect(config('server3')).not.toHaveProperty('floating_hosts');
  });

  test.each([
    ['10.0.0.2', '0.0.0.0'],
    ['10.0.0.2', undefined],
    ['b.example', '10.0.0.2'],
  ])('recognizes the server %s after its bind_addr became %s', async (address, bind_addr) => {
    const flags = ['-application-hosts', ...servers(1), `-address=${address}`];
    await init(...flags);
    writeFileSync(join(out, 'server2/agent.json'), JSON.stringify({ ...config('server2'), bind_addr }));
    expect((await init('-update', ...flags)).out).toBe(`The files in ${out} are up to date\n`);
    await init('-update', ...servers(1, 3));
    expect(config('client').retry_join).toEqual(['10.0.0.1', '10.0.0.3']);
  });

  test('changes GATEWAY_NODES with the spacing that a gateway accepts, and keeps its export', async () => {
    await init(...servers(1));
    edit('gateway/gateway.env', 'GATEWAY_NODES=', '  export GATEWAY_NODES = ');
    await init('-update', ...servers(1, 2));
    expect(read('gateway/gateway.env')).toContain(
      '  export GATEWAY_NODES =https://10.0.0.1:8501,https://10.0.0.2:8501\n',
    );
  });

  test('min_quorum follows the number of servers, unless the operator has chosen it', async () => {
    const quorums = () => ['server1', 'server2', 'server4'].map((name) => config(name).autopilot.min_quorum);
    await init(...servers(1, 2, 3));
    edit('server2/agent.json', '"min_quorum": 3', '"min_quorum": 2');
    expect((await init('-update', ...servers(1, 2, 3, 4, 5))).out).toContain('set-config -min-quorum=5');
    expect(quorums()).toEqual([5, 2, 5]);
    expect((await init('-update', ...servers(1, 2, 3, 4, 6))).out).not.toContain('set-config');
    await init('-update', ...servers(1, 2, 4));
    expect(quorums()).toEqual([3, 2, 3]);
    expect(config('client')).not.toHaveProperty('autopilot');
  });

  test('removes a former server whose folder is deleted, and gives its name to no replacement', async () => {
    await init('-application-hosts', ...servers(1, 2, 3));
    edit('client/agent.json', '"10.0.0.1",', '"seed.example", "10.0.0.1",');
    rmSync(join(out, 'server3'), { recursive: true });
    await init('-update', ...servers(1, 2, 9));
    expect(config('client').retry_join).toEqual(['seed.example', '10.0.0.1', '10.0.0.2', '10.0.0.9']);
    expect(gateway().GATEWAY_NODES).not.toContain('10.0.0.3');
    expect(config('server4').floating_hosts).toEqual(['server1', 'server2', 'server4']);

    rmSync(join(out, 'server4'), { recursive: true });
    await init('-update', ...servers(1, 2, 8));
    expect(config('server1').floating_hosts).toEqual(['server1', 'server2', 'server5']);
  });

  test('does not take an address that the operator added to all lists for a deleted server', async () => {
    await init(...servers(1, 2));
    edit('client/agent.json', '"10.0.0.1",', '"seed.example", "10.0.0.1",');
    edit('gateway/gateway.env', 'NODES=', 'NODES=https://seed.example:8501,');
    expect((await init('-update', ...servers(1, 2))).out).toContain('up to date');
    rmSync(join(out, 'server2'), { recursive: true });
    expect((await init('-update', ...servers(1))).err).toContain('seed.example, 10.0.0.2');
  });

  test("-install-dir moves the paths, except the operator's own", async () => {
    await init(...servers(1));
    const client = config('client');
    client.tls.defaults.ca_file = '/etc/ssl/ca.pem';
    writeFileSync(join(out, 'client/agent.json'), JSON.stringify(client));
    const flags = ['-update', '-install-dir=/etc/proconsul', ...servers(1, 2)];
    await init(...flags);
    for (const name of ['server1', 'server2', 'client'])
      expect(config(name).tls.defaults.key_file).toBe(join('/etc/proconsul', name, 'key.pem'));
    expect(config('client').tls.defaults.ca_file).toBe('/etc/ssl/ca.pem');
    expect(gateway().GATEWAY_NODES_CA).toBe(join('/etc/proconsul/gateway/ca.pem'));
    expect((await init(...flags)).out).toContain('up to date');
  });

  test.each(['-data-dir=/srv', '-auto-encrypt'])('accepts %s only if the files have it', async (flag) => {
    await init(...servers(1));
    expect((await init('-update', flag, ...servers(1))).err).toContain('-update cannot change');
    rmSync(out, { recursive: true });
    await init(flag, ...servers(1));
    expect((await init('-update', flag, ...servers(1))).out).toContain('up to date');
  });

  test("refuses missing and damaged files, and another cluster's", async () => {
    const errorOf = async (...args: string[]) => (await init('-update', ...args)).err;
    expect(await errorOf(...servers(1))).toContain('Error reading the cluster');
    await init(...servers(1));
    expect(await errorOf(...servers(2))).toContain('must include one of the servers');
    expect(await errorOf('-datacenter=dc2', ...servers(1))).toContain('holds the datacenter dc1');
    await init(`-out=${out}/other`);
    const otherCa = [`-ca=${out}/other/consul-agent-ca.pem`, `-ca-key=${out}/other/consul-agent-ca-key.pem`];
    expect(await errorOf(...otherCa, ...servers(1, 2))).toContain('The CA is not in');
    edit('server1/agent.json', '"encrypt": "', '"encrypt": ');
    expect(await errorOf(...servers(1, 2))).toBe(
      `${join(out, 'server1/agent.json')} must be JSON without comments\n`,
    );
    expect(config('client').retry_join).toEqual(['10.0.0.1']);
  });
});

test.each([
  [['fd00::1', 'fd00::2'], expect.stringContaining('include "rfc" "4193"')],
  [['2001:db8::1'], expect.stringContaining('exclude "rfc" "4193"')],
  [['fd00::1', '2001:db8::1'], expect.stringContaining('unicast" | sort')],
  [['fd00::1', '10.0.0.2'], undefined],
  [['::1'], undefined],
  [['::ffff:10.0.0.1'], undefined],
  [['a.example'], undefined],
])(
  'client agents bind an IPv6 address only if all servers have a routable one: %j',
  async (servers, bound) => {
    await init(...servers.map((address) => `-address=${address}`));
    expect(config('client').bind_addr).toEqual(bound);
  },
);
