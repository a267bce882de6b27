/** Building the validated configuration from the merged tree: defaults, errors and warnings. */

import { expect, test } from 'vitest';
import type { Tree } from '../../shared/formats/tree.ts';
import { readTree } from '../../shared/model/read-tree.ts';
import { isPosix } from '../../shared/testing/platform.ts';
import { buildConfig, realHostFacts } from './config.ts';
import { keysNeedingRestart } from './reloadable.ts';
import type { HostFacts } from './setting-kinds.ts';
import { SETTINGS } from './settings.ts';

const address = (ip: string, internal = false) => ({
  address: ip,
  netmask: '255.255.255.0',
  family: ip.includes(':') ? ('IPv6' as const) : ('IPv4' as const),
  mac: '00:00:00:00:00:00',
  internal,
  cidr: null,
  ...(ip.includes(':') ? { scopeid: 0 } : {}),
});
const HOST = {
  hostname: 'host1',
  interfaces: { lo: [address('127.0.0.1', true)], eth0: [address('10.1.2.3')] },
} as HostFacts;

const build = (tree: Tree, isDev = false, host = HOST) =>
  buildConfig(
    { tree: readTree(SETTINGS, tree, { isHcl: true }).tree, isDev, sources: [], warnings: [] },
    host,
  );
const valid: Tree = { data_dir: '/data' };

test('a client with defaults', () => {
  const config = build(valid);
  expect(config).toMatchObject({
    isServer: false,
    nodeName: 'host1',
    datacenter: 'dc1',
    domain: 'consul.',
    bindAddress: '0.0.0.0',
    advertiseAddress: '10.1.2.3',
    advertiseAddressWan: '10.1.2.3',
    httpAddresses: ['127.0.0.1'],
    leaveOnTerminate: true,
    skipLeaveOnInterrupt: false,
    raftMultiplier: 5,
    warnings: [],
  });
  expect(config.ports).toEqual({
    dns: 8600,
    http: 8500,
    https: -1,
    server: 8300,
    serfLan: 8301,
    serfWan: 8302,
    sidecarMin: 21_000,
    sidecarMax: 21_255,
  });
  expect(Object.isFrozen(config.ports)).toBe(true);
});

test('a read replica must be a server and cannot bootstrap alone', () => {
  const server = { ...valid, server: true };
  expect(build({ ...server, bootstrap_expect: 3, read_replica: true }).readReplica).toBe(true);
  const old = build({ ...server, non_voting_server: true });
  expect([old.readReplica, old.warnings]).toEqual([true, [expect.stringContaining('read_replica')]]);
  expect(() => build({ ...valid, read_replica: true })).toThrow("requires 'server = true'");
  for (const alone of [{ bootstrap: true }, { bootstrap_expect: 1 }])
    expect(() => build({ ...server, ...alone, read_replica: true })).toThrow('must be a voter');
});

test('scheduled snapshots need a server and a single destination', () => {
  const folder = { local_storage: { path: '/backups' } };
  expect(build({ ...valid, snapshot_agent: folder }).warnings).toEqual([
    'snapshot_agent has no effect: only servers save snapshots',
  ]);
  const both = { ...folder, aws_storage: { s3_bucket: 'backups' } };
  expect(() => build({ ...valid, snapshot_agent: both })).toThrow('not both');
  const often = { ...folder, snapshot: { interval: '10ms' } };
  expect(() => build({ ...valid, snapshot_agent: often })).toThrow('must be at least 1s');
});

test("reads audit sinks in Consul Enterprise's format", () => {
  const sink = { 'My sink': { type: 'file', path: '/var/log/audit.json', rotate_duration: '1h' } };
  const { audit } = build({ ...valid, audit: { enabled: true, sink } });
  expect(audit.sink['My sink']).toMatchObject({ mode: 0o600, rotateDurationMs: 3_600_000 });
  expect(() => build({ ...valid, audit: { enabled: true } })).toThrow('audit.enabled needs a sink');
  expect(() => build({ ...valid, audit: { enabled: true, sink: { a: {} } } })).toThrow(
    'path cannot be empty',
  );
  const strict = { a: { path: '/a', delivery_guarantee: 'enforced' } };
  expect(() => build({ ...valid, audit: { enabled: true, sink: strict } })).toThrow('"enforced"');
});

test('dev mode persists nothing and listens on loopback', () => {
  expect(build({ data_dir: '/data' }, true)).toMatchObject({
    isServer: true,
    dataDir: undefined,
    bindAddress: '127.0.0.1',
    uiEnabled: true,
    raftMultiplier: 1,
    logging: { level: 'DEBUG' },
    gossipLan: { probeIntervalMs: 100, suspicionMult: 3 },
  });
});

test('bootstrap_expect = 1 is bootstrap mode', () => {
  const config = build({ ...valid, server: true, bootstrap_expect: 1 });
  expect([config.bootstrap, config.bootstrapExpect]).toEqual([true, 0]);
  expect(config.warnings).toEqual([
    'BootstrapExpect is set to 1; this is the same as Bootstrap mode.',
    'bootstrap = true: do not enable unless necessary',
  ]);
});

test('accepts multiple, templated and per-listener addresses', () => {
  const config = build({
    ...valid,
    bind_addr: '{{ GetPrivateIP }}',
    client_addr: '127.0.0.1 {{ GetInterfaceIP "eth0" }}',
    addresses: { dns: '127.0.0.5' },
    ports: { http: 0 },
    domain: 'Example.COM',
  });
  expect(config).toMatchObject({
    bindAddress: '10.1.2.3',
    httpAddresses: ['127.0.0.1', '10.1.2.3'],
    dnsAddresses: ['127.0.0.5'],
    domain: 'example.com.',
    ports: { http: -1 },
  });
});

test('services and checks are read with their durations', () => {
  const config = build({
    ...valid,
    services: [{ name: 'web', port: 80, check: { http: 'http://x', interval: '10s', timeout: '500ms' } }],
    checks: [{ name: 'ttl', ttl: '1m' }],
  });
  expect(config.services[0]).toMatchObject({ Name: 'web', Port: 80 });
  expect(config.services[0]).not.toHaveProperty('Weights');
  expect(config.services[0]?.Check).toEqual({ HTTP: 'http://x', Interval: 10e9, Timeout: 500e6 });
  expect(config.checks[0]).toEqual({ Name: 'ttl', TTL: 60e9 });
});

test('rejects a data_dir that is not a directory, except in dev mode', () => {
  const host: HostFacts = { ...HOST, dataDirProblem: (path) => `data_dir "${path}" is not a directory` };
  expect(() => build(valid, false, host)).toThrow('data_dir "/data" is not a directory');
  expect(build(valid, true, host).dataDir).toBeUndefined();
  const { dataDirProblem } = realHostFacts();
  const file = import.meta.filename;
  expect(dataDirProblem?.(file)).toBe(`data_dir ${JSON.stringify(file)} is not a directory`);
  // Windows reports a path below a file as missing.
  if (isPosix) expect(dataDirProblem?.(`${file}/x`)).toContain('Error getting info on data_dir: ENOTDIR');
  expect(dataDirProblem?.('/')).toBeUndefined();
  expect(dataDirProblem?.('/does/not/exist/yet')).toBeUndefined();
});

test('setting a UI directory enables the UI', () => {
  expect(build({ ...valid, ui_dir: '/my/ui' })).toMatchObject({ uiEnabled: true, uiDir: '/my/ui' });
  expect(build({ ...valid, ui_config: { dir: '/my/ui' } }, true)).toMatchObject({ uiDir: '/my/ui' });
  expect(build(valid)).toMatchObject({ uiEnabled: false, uiDir: '' });
});

test('parses metrics collector addresses', () => {
  const telemetry = {
    statsd_address: 'stats.local:8125',
    statsite_address: '[::1]:8126',
    dogstatsd_addr: ':8127',
    dogstatsd_tags: ['env:prod'],
  };
  expect(build({ ...valid, telemetry }).telemetry).toMatchObject({
    statsd: { host: 'stats.local', port: 8125 },
    statsite: { host: '::1', port: 8126 },
    dogstatsd: { host: 'localhost', port: 8127 },
    dogstatsdTags: ['env:prod'],
  });
  expect(build(valid).telemetry).toMatchObject({ statsd: undefined, dogstatsdTags: [] });
});

test.each([
  ['127.0.0.1', '127.0.0.1'],
  ['datadog.local', 'datadog.local'],
  ['[::1]', '::1'],
  ['fd00::1', 'fd00::1'],
])('dogstatsd_addr %s has the default port', (dogstatsd_addr, host) => {
  expect(build({ ...valid, telemetry: { dogstatsd_addr } }).telemetry.dogstatsd).toEqual({
    host,
    port: 8125,
  });
});

test('reads the allowed gossip CIDRs and the HTTP cache setting', () => {
  const tree = { ...valid, serf_lan_allowed_cidrs: ['10.0.0.0/8'], http_config: { use_cache: false } };
  expect(build(tree)).toMatchObject({
    serfLanAllowedCidrs: ['10.0.0.0/8'],
    serfWanAllowedCidrs: [],
    useCache: false,
  });
  expect(build(valid).useCache).toBe(true);
});

test('reads the client RPC rate limit', () => {
  expect(build({ ...valid, limits: { rpc_rate: 2.5, rpc_max_burst: 7 } })).toMatchObject({
    rpcRate: 2.5,
    rpcMaxBurst: 7,
  });
  expect(build(valid)).toMatchObject({ rpcRate: -1, rpcMaxBurst: 1000 });
});

test.each<[Tree, string]>([
  [{}, 'data_dir cannot be empty'],
  [{ ...valid, encrypt: '\n' }, 'encrypt has invalid key: illegal base64 data at input byte 0'],
  [
    { ...valid, addresses: { http: 'unix:///a' }, unix_sockets: { group: 'a' } },
    'invalid group specified: a',
  ],
  [
    { ...valid, addresses: { https: 'unix:///a' }, unix_sockets: { mode: 'rw' } },
    'invalid mode specified: rw',
  ],
  [
    { ...valid, telemetry: { statsd_address: 'udp://host' } },
    'telemetry.statsd_address: invalid address: "udp://host", want host:port',
  ],
  [
    { ...valid, telemetry: { dogstatsd_addr: 'host:70000' } },
    'telemetry.dogstatsd_addr: invalid address: "host:70000", want host:port',
  ],
  [{ ...valid, serf_wan_allowed_cidrs: ['10/8'] }, 'serf_wan_allowed_cidrs: invalid CIDR address: 10/8'],
  [
    { ...valid, http_config: { allow_write_http_from: ['x'] } },
    'http_config.allow_write_http_from: invalid CIDR address: x',
  ],
  [
    { ...valid, ui: true, ui_dir: '/my/ui' },
    'Both the ui and ui-dir flags were specified, please provide only one.\n' +
      'If trying to use your own web UI resources, use the ui-dir flag.\n' +
      'The web UI is included in the binary so use ui to enable it',
  ],
  [{ ...valid, datacenter: 'a b' }, 'datacenter cannot be "a b". Please use only [a-z0-9-_]'],
  [{ ...valid, datacenter: '' }, 'datacenter cannot be empty'],
  [{ ...valid, bootstrap: true }, "'bootstrap = true' requires 'server = true'"],
  [{ ...valid, bootstrap_expect: 3 }, "'bootstrap_expect > 0' requires 'server = true'"],
  [
    { ...valid, server: true, bootstrap: true, bootstrap_expect: 3 },
    "'bootstrap_expect > 0' and 'bootstrap = true' are mutually exclusive",
  ],
  [
    { ...valid, bootstrap_expect: -1 },
    'bootstrap_expect cannot be -1. Must be greater than or equal to zero',
  ],
  [{ ...valid, bind_addr: 'host' }, 'bind_addr must be an ip address'],
  [{ ...valid, bind_addr: 'unix:///x' }, 'bind_addr cannot be a unix socket'],
  [{ ...valid, client_addr: 'unix:///x' }, 'client_addr cannot be a unix socket'],
  [{ ...valid, addresses: { dns: 'unix:///x' } }, 'DNS address cannot be a unix socket'],
  [{ ...valid, client_addr: 'localhost' }, 'client_addr: invalid ip address: localhost'],
  [{ ...valid, serf_lan: 'foo' }, 'serf_lan: invalid ip address: foo'],
  [{ ...valid, retry_join: ['provider=aws tag_key=a'] }, 'retry_join: provider=aws needs tag_value'],
  [
    { ...valid, bind_addr: '127.0.0.1 127.0.0.2' },
    "bind_addr cannot contain multiple addresses. Use 'addresses.{dns,http,https}' instead.",
  ],
  [{ ...valid, advertise_addr: '0.0.0.0' }, 'Advertise address cannot be 0.0.0.0, :: or [::]'],
  [{ ...valid, advertise_addr_wan: '::' }, 'Advertise WAN address cannot be 0.0.0.0, :: or [::]'],
  [
    { ...valid, performance: { raft_multiplier: 11 } },
    'performance.raft_multiplier cannot be 11. Must be between 1 and 10',
  ],
  [
    { ...valid, server: true, config_entries: { bootstrap: [{ Kind: 'service-intentions', Name: '*' }] } },
    'config_entries is not applied, so its service-intentions would not be enforced: remove them, and write them with "proconsul config write"',
  ],
  [{ ...valid, ports: { http: 70_000 } }, 'ports.http: invalid port: 70000'],
  [{ ...valid, ports: { http: 8600 } }, 'HTTP address 127.0.0.1:8600 already configured for DNS'],
  [
    { ...valid, check_output_max_size: 0 },
    'check_output_max_size must be positive, to discard check output use the discard_check_output flag',
  ],
  [
    { ...valid, dns_config: { udp_answer_limit: -1 } },
    'dns_config.udp_answer_limit cannot be -1. Must be greater than or equal to zero',
  ],
  [{ ...valid, recursors: ['::'] }, 'DNS recursor address cannot be 0.0.0.0, :: or [::]'],
  [
    { ...valid, recursors: ['10.0.0.256'] },
    'DNS recursor "10.0.0.256" is not an IP address or host name with an optional port',
  ],
  [
    { ...valid, dns_config: { recursor_strategy: 'x' } },
    'dns_config.recursor_strategy: invalid strategy: "x"',
  ],
  [{ ...valid, domain: 'a..b' }, 'domain: "a..b." is not a valid DNS domain'],
  [
    { ...valid, http_config: { response_headers: { 'a b': 'c' } } },
    'http_config.response_headers: Header name must be a valid HTTP token ["a b"]',
  ],
  [{ ...valid, alt_domain: 'dc1.x' }, 'alt_domain cannot start with {service,connect,node,query,addr,dc1}'],
  [
    { ...valid, node_meta: { 'bad key': 'x' } },
    "node_meta invalid: Couldn't load metadata pair ('bad key', 'x'): Key contains invalid characters",
  ],
  [{ ...valid, encrypt: 'AAAA' }, 'encrypt has invalid key: key size must be 16, 24 or 32 bytes'],
  [
    { ...valid, log_level: 'zz' },
    'Invalid log level: zz. Valid log levels are: [TRACE DEBUG INFO WARN ERR ERROR]',
  ],
  [{ ...valid, node_id: 'x' }, 'node_id invalid: "x" is not a UUID'],
  [
    { ...valid, autopilot: { max_trailing_logs: -1 } },
    'autopilot.max_trailing_logs cannot be -1. Must be greater than or equal to zero',
  ],
  [{ ...valid, server: true, auto_encrypt: { tls: true } }, 'auto_encrypt.tls can only be used on a client.'],
  [{ ...valid, auto_encrypt: [{ allow_tls: true }] }, 'auto_encrypt.allow_tls can only be used on a server.'],
  [
    {
      ...valid,
      services: [
        { name: 'a', meta: { 'consul-x': '1' } },
        { name: 'b', weights: { passing: 0 } },
      ],
    },
    "2 errors occurred:\n\t* invalid meta for service a: Couldn't load metadata pair ('consul-x', '1'): Key prefix 'consul-' is reserved for internal use\n\t* Invalid weight definition for service b: Passing must be greater than 0\n\n",
  ],
  [
    { ...valid, services: [{ name: 'a', weights: { passing: 70_000, warning: 1 } }] },
    '1 error occurred:\n\t* Invalid weight definition for service a: DNS Weight must be between 0 and 65535\n\n',
  ],
  [
    { ...valid, retry_interval: '5', session_ttl_min: 'x' },
    '2 errors occurred:\n\t* retry_interval: invalid duration: "5": time: missing unit in duration "5"\n\t* session_ttl_min: invalid duration: "x": time: invalid duration "x"\n\n',
  ],
])('rejects %j', (tree, text) => {
  expect(() => build(tree)).toThrow(expect.objectContaining({ message: text }));
});

test('advertise address detection requires exactly one candidate', () => {
  const interfaces = (ips: string[]) =>
    ({ ...HOST, interfaces: { eth0: ips.map((ip) => address(ip)) } }) as HostFacts;
  expect(() => build(valid, false, interfaces(['10.0.0.1', '192.168.0.1']))).toThrow(
    "Multiple private IPv4 addresses found. Please configure one with 'bind' and/or 'advertise'.",
  );
  expect(() => build(valid, false, interfaces(['8.8.8.8']))).toThrow('No private IPv4 address found');
  expect(build(valid, false, interfaces(['8.8.8.8', '100.64.0.1'])).advertiseAddress).toBe('100.64.0.1');
  expect(build(valid, false, interfaces(['192.0.2.2'])).advertiseAddress).toBe('192.0.2.2');
  const v6 = { ...valid, bind_addr: '::' };
  expect(build(v6, false, interfaces(['fe80::1', 'fd00::2', '2a00::2'])).advertiseAddress).toBe('2a00::2');
});

test('a loopback-only host advertises its loopback address', () => {
  const alone = { ...HOST, interfaces: { lo: [address('127.0.0.1', true), address('::1', true)] } };
  expect(build(valid, false, alone as HostFacts).advertiseAddress).toBe('127.0.0.1');
});

test.each<[Tree, string]>([
  [{ node_name: 'a.b' }, 'Node name "a.b" will not be discoverable via DNS due to invalid characters.'],
  [{ node_name: 'a'.repeat(64) }, 'due to it being too long. Valid lengths are between 1 and 63 bytes.'],
  [{ server: true, bootstrap_expect: 4 }, 'bootstrap_expect is even number: '],
  [
    { server: true, bootstrap_expect: 2 },
    'bootstrap_expect = 2: A cluster with 2 servers will provide no failure tolerance.',
  ],
  [{ enable_script_checks: true }, 'using enable-script-checks without ACLs'],
  [{ acl_enforce_version_8: true }, 'config key "acl_enforce_version_8" is deprecated and should be removed'],
  [{ acl_datacenter: 'dc1' }, "The 'acl_datacenter' field is deprecated."],
])('warns about %j', (tree, text) => {
  expect(build({ ...valid, ...tree }).warnings.some((warning) => warning.includes(text))).toBe(true);
});

test('deprecated keys also enable ACLs', () => {
  const { acl, primaryDatacenter } = build({
    ...valid,
    acl_datacenter: 'dc7',
    acl_default_policy: 'deny',
    acl_master_token: 'm',
    acl_agent_master_token: 'r',
    acl_token: 'd',
    acl_replication_token: 'c',
    acl: { tokens: { agent: 'a' } },
  });
  expect(primaryDatacenter).toBe('dc7');
  expect(acl).toMatchObject({ enabled: true, defaultPolicy: 'deny', enableTokenReplication: true });
  const tokens = { initialManagement: 'm', agentRecovery: 'r', default: 'd', agent: 'a', replication: 'c' };
  expect(acl.tokens).toMatchObject(tokens);
  expect(() => build({ ...valid, acl: { default_policy: 'maybe' } })).toThrow(
    'invalid default ACL policy "maybe"',
  );
});

test.each<[Tree, string]>([[{ auto_config: { enabled: true } }, 'auto_config']])(
  'rejects the unsupported security setting %j',
  (tree, key) => {
    expect(() => build({ ...valid, ...tree })).toThrow(`${key} enables an unsupported security feature: `);
  },
);

test.each<Tree>([
  { acl: { enabled: false, default_policy: 'deny', tokens: { agent: 'x' }, down_policy: 'deny' } },
  {
    acl: { default_policy: 'allow' },
    ports: { https: 0, grpc: -1 },
    auto_encrypt: {},
  },
  {
    connect: { enabled: false },
    disable_update_check: true,
    raft_protocol: 3,
    limits: { rpc_client_timeout: '60s' },
  },
])('accepts %j without a warning', (tree) => {
  expect(build({ ...valid, ...tree }).warnings).toEqual([]);
});

test('warns about an ignored setting and gives the reason', () => {
  const tree = {
    enable_syslog: true,
    raft_protocol: 2,
    connect: { enabled: true, enable_mesh_gateway_wan_federation: true },
    cache: { entry_fetch_rate: 1 },
  };
  expect(build({ ...valid, ...tree }).warnings).toEqual([
    'connect.enable_mesh_gateway_wan_federation has no effect: there is no service mesh',
    'raft_protocol has no effect: the protocol version is not configurable',
    'enable_syslog has no effect: logs go to standard output and to log_file',
    'cache.entry_fetch_rate has no effect: cache refreshes are not rate-limited',
  ]);
});

test('-dev with server = false is a client with a data directory', () => {
  const dev = (tree) => build(tree, true);
  expect(dev({ data_dir: '/data' })).toMatchObject({ isServer: true, dataDir: undefined });
  expect(dev({ data_dir: '/data', server: false })).toMatchObject({ isServer: false, dataDir: '/data' });
  expect(() => dev({ server: false })).toThrow('data_dir cannot be empty');
});

test('performance.http_threads is ignored, and the 0 that init wrote gets no warning', () => {
  const warningsAt = (http_threads: number) => build({ ...valid, performance: { http_threads } }).warnings;
  expect(warningsAt(0)).toEqual([]);
  expect(warningsAt(4)).toEqual([
    expect.stringMatching(/^performance.http_threads has no effect: .*gateways/),
  ]);
});

test("reads the CA's cluster ID and leaf TTL in either key style", () => {
  const connect = { ca_config: { cluster_id: 'c1', LeafCertTTL: '2h' } };
  expect(build({ ...valid, connect }).caConfig).toEqual({ ClusterID: 'c1', LeafCertTTL: '2h' });
  const key = { ca_config: { private_key: 'mine' } };
  expect(() => build({ ...valid, connect: key })).toThrow('connect.ca_config.private_key is not supported');
  expect(() => build({ ...valid, connect: { ca_provider: 'vault' } })).toThrow('only the built-in CA');
});

test('tls.defaults.verify_server_hostname is the default for internal_rpc', () => {
  const rpc = (internal_rpc: Tree) =>
    build({ ...valid, tls: { defaults: { verify_server_hostname: true }, internal_rpc } }).tls.internalRpc;
  expect(rpc({})).toMatchObject({ verifyServerHostname: true, verifyOutgoing: true });
  expect(rpc({ verify_server_hostname: false }).verifyServerHostname).toBe(false);
});

test.each([
  [{}, []],
  [
    { log_level: 'debug', service: { name: 'web' }, check: { name: 'c', ttl: '1s' }, node_meta: { a: 'b' } },
    [],
  ],
  [{ ca_file: 'ca.pem', verify_outgoing: true, acl_token: 'secret', recursors: ['192.0.2.1'] }, []],
  [{ acl: { tokens: { initial_management: 'a', initial_gateway: 'b' } } }, []],
  [{ ports: { dns: 53 }, acl: { default_policy: 'deny' } }, ['acl.default_policy', 'ports.dns']],
  [{ check_denied_networks: ['192.0.2.0/24'] }, ['check_denied_networks']],
])('after a reload with %j, %j need a restart', (changes, keys) => {
  expect(keysNeedingRestart(build(valid), build({ ...valid, ...changes }))).toEqual(keys);
});

test('a new gossip key needs no restart once the keyring has it', () => {
  const keys = [1, 2].map((byte) => Buffer.alloc(32, byte));
  const [running, next] = keys.map((key) => build({ ...valid, encrypt: key.toString('base64') }));
  expect(keysNeedingRestart(running, next, keys.slice(0, 1))).toEqual(['encrypt']);
  expect(keysNeedingRestart(running, next, keys)).toEqual([]);
});

test.each<[Tree, Tree]>([
  [{ bootstrap: true, bootstrap_expect: 1 }, { bootstrap: true }],
  [{ node_name: '', recursors: [''] }, {}],
  [{ bind_addr: ' 10.1.2.3\n' }, { bind_addr: '10.1.2.3' }],
  [{ encrypt: 'AAAAAAAAAAAAAAAAAAAAAA==\n' }, { encrypt: 'AAAAAAAAAAAAAAAAAAAAAA==' }],
  [{ domain: '.consul', alt_domain: '.example' }, { alt_domain: 'example' }],
  [{ telemetry: { statsd_address: 'host' } }, { telemetry: { statsd_address: 'host:8125' } }],
  [{ telemetry: { statsite_address: '::1' } }, { telemetry: { statsite_address: '[::1]:8125' } }],
])('%j means %j', (given, usual) => {
  const settingsOf = (tree: Tree) => ({ ...build({ ...valid, server: true, ...tree }), warnings: [] });
  expect(settingsOf(given)).toEqual(settingsOf(usual));
});
