/** Generates command lines for `agent` from ordinary settings, empty values, host names and missing ports. */

import type { SettingNotes } from '../../node/config/setting-kinds.ts';
import { SETTING_LEAVES } from '../../node/config/settings.ts';
import { type Random, randomInt } from '../../shared/env.ts';
import type { Tree, TreeValue } from '../../shared/formats/tree.ts';
import { isTree, setIn } from '../../shared/model/read-tree.ts';
import { SeededRandom } from '../../shared/testing/simulated-env.ts';

/** The arguments of `agent`. One that is not a flag is the text of a JSON or HCL file. */
export type CommandLine = readonly string[];

type Setting = readonly [key: string, value: TreeValue];
type Values = Readonly<Record<string, readonly TreeValue[]>>;

/** The test host's only address besides loopback. */
export const HOST_ADDRESS = '10.9.0.1';

const SERVER = ['-server', '-data-dir=data'];
const ROLES = [['-dev'], SERVER, ['-data-dir=data']];
const ADDRESSES = ['localhost', `${HOST_ADDRESS}:8301`, ` ${HOST_ADDRESS} `, '0.0.0.0', '[::1]'];
const PEERS = [
  'localhost',
  'localhost:9125',
  '127.0.0.2',
  '127.0.0.2:',
  ':9125',
  '::1',
  'missing.invalid',
  'missing.invalid:9125',
  'udp://127.0.0.2:9125',
];
const SCRIPT = { name: 'disk', args: ['true'], interval: '30s' };

/** Most of these work alone, so that a combination's verdict depends on precedence and conflicts. */
const ORDINARY: Values = {
  server: [true, false],
  bootstrap: [true, false],
  bootstrap_expect: [0, 1, 3],
  node_name: ['web-1', 'web.example.com', ''],
  datacenter: ['dc2', 'EU_West'],
  primary_datacenter: ['dc1', ''],
  data_dir: ['other/data', ''],
  bind_addr: ['0.0.0.0', '127.0.0.1', '{{ GetInterfaceIP "eth0" }}'],
  advertise_addr: [HOST_ADDRESS, '{{ GetPrivateIP }}', ''],
  client_addr: ['0.0.0.0', `127.0.0.1 ${HOST_ADDRESS}`, ''],
  'ports.http': [8080, -1],
  'ports.https': [8501],
  'ports.dns': [53, 0],
  'ports.serf_wan': [-1],
  domain: ['example.com', '.consul'],
  recursors: [['127.0.0.2'], ['localhost']],
  retry_join: [['localhost'], ['127.0.0.2:8301']],
  encrypt: ['AAAAAAAAAAAAAAAAAAAAAA==', ''],
  ui: [true, false],
  'ui_config.enabled': [true, false],
  'ui_config.dir': ['.', ''],
  log_level: ['debug', ''],
  enable_script_checks: [true, false],
  enable_local_script_checks: [true, false],
  check: [SCRIPT],
  'acl.enabled': [true],
  'connect.enabled': [true, false],
  'telemetry.statsd_address': ['localhost', ''],
};

const UNUSUAL: Values = {
  ...Object.fromEntries(
    ['bind_addr', 'advertise_addr', 'advertise_addr_wan', 'serf_lan', 'addresses.http'].map((key) => [
      key,
      ADDRESSES,
    ]),
  ),
  ...Object.fromEntries(
    ['statsd_address', 'statsite_address', 'dogstatsd_addr'].map((key) => [`telemetry.${key}`, PEERS]),
  ),
  client_addr: [...ADDRESSES, '127.0.0.1 127.0.0.1', `127.0.0.1,${HOST_ADDRESS}`],
  // Whether a recursor's name resolves is not a property of the configuration.
  recursors: [
    ...PEERS.filter((each) => !each.includes('.invalid')),
    '0.0.0.0',
    '127.0.0.2:domain',
    '127.0.0.2,127.0.0.3',
  ].map((each) => [each]),
  retry_join: [['missing.invalid'], ['127.0.0.2,127.0.0.3'], ['provider=none'], '127.0.0.2'],
  node_name: [' ', ' web ', 'web_1', '节点'],
  node_id: ['web-1', 'ADF4238A-882B-9DDC-4A9D-5B6758E4159E'],
  node_meta: [{ rack: '' }, { 'a.b': 'c' }, { 'consul-a': 'b' }],
  datacenter: ['eu.west'],
  primary_datacenter: ['eu.west'],
  domain: ['.', 'Consul.', '.consul.', 'a..b', 'my_zone'],
  alt_domain: ['.example', 'consul', 'service.example', 'dc1.example', 'dc1'],
  log_level: ['Trace', 'verbose', ' info'],
  log_file: ['./', 'agent.log'],
  encrypt: ['secret', 'AAAAAAAAAAAAAAAAAAAAAA==\n'],
  server: ['true', 1],
  bootstrap_expect: ['1', 2],
  'ports.http': ['8500', 8600, 70_000],
  'ports.grpc': [8502],
  raft_protocol: [2, 3],
  protocol: [3],
  read_replica: [true],
  retry_interval: ['1m', '30'],
  reconnect_timeout: ['1h'],
  'ui_config.content_path': ['consul', '/', '/v1/'],
  'performance.raft_multiplier': [1, 11],
  'acl.default_policy': ['deny', 'Deny'],
  'unix_sockets.group': ['consul'],
  'unix_sockets.mode': ['770'],
  'http_config.allow_write_http_from': [['127.0.0.1']],
  'http_config.response_headers': [{ 'X-Empty': '' }, { 'X Space': 'a' }],
  'telemetry.prefix_filter': [['consul.raft']],
  'dns_config.service_ttl': [{ '*': '5s' }, { '*': '' }],
  'connect.ca_provider': ['vault', ''],
  'auto_encrypt.allow_tls': [true],
  'auto_encrypt.tls': [true],
  verify_incoming: [true],
  verify_outgoing: [true],
  tls_min_version: ['tls12', ''],
  ca_file: ['missing.pem', ''],
  cert_file: ['missing.pem'],
  service: [
    {},
    ...[
      {},
      { id: '', address: '', tags: [''], token: '' },
      { address: 'localhost', port: '80' },
      { address: '0.0.0.0' },
      { port: '' },
      { port: 70_000 },
      { tags: 'a' },
      { check: {} },
      { checks: [] },
      { checks: [{}] },
      { weights: {} },
      { weights: { warning: 1 } },
      { connect: {} },
      { kind: '' },
      { name: 'consul' },
      { name: 'my web' },
    ].map((rest): Tree => Object.assign({ name: 'web' }, rest)),
  ],
  check: [
    { tcp: 'localhost' },
    { http: 'localhost' },
    { grpc: 'localhost' },
    { http: '' },
    { args: [] },
    { ttl: '10s' },
    { tcp: ':80', timeout: '' },
    { tcp: ':80', interval: '0s' },
    { tcp: ':80', http: 'http://localhost' },
    { tcp: ':80', name: '' },
    { tcp: ':80', id: 'a', name: '' },
    { tcp: ':80', status: '', service_id: '' },
  ].map((rest): Tree => Object.assign({ name: 'up', interval: '10s' }, rest)),
  watches: [
    [{ type: 'nodes' }],
    [{ type: 'nodes', handler: 'true' }],
    [{ type: 'key', key: '', args: ['true'] }],
    [{ type: 'keyprefix', prefix: '', args: ['true'] }],
    [{ type: 'nodes', handler_type: 'http', http_handler_config: { path: 'localhost/hook' } }],
  ],
};

const EMPTY_BY_TYPE: Values = { text: [''], int: [0, -1], 'duration-ms': ['0s'], list: [['']] };

/** Every role, and every value alone. */
export function systematicLines(): CommandLine[] {
  const choices = [
    ['-dev'],
    ['-server', '-server=false'],
    ['-bootstrap'],
    ['-bootstrap-expect=1', '-bootstrap-expect=3'],
  ];
  const roles = choices.reduce<CommandLine[]>(
    (lines, flags) => lines.flatMap((line) => [line, ...flags.map((flag) => [...line, flag])]),
    [['-data-dir=data']],
  );
  const empty = SETTING_LEAVES.filter(({ shape }) => shape.notes.withoutEffect === undefined).flatMap(
    ({ key, shape }) => (EMPTY_BY_TYPE[shape.is] ?? []).map((value): Setting => [key, value]),
  );
  const files = [...settingsOf(ORDINARY), ...settingsOf(UNUSUAL), ...empty].map(asJson);
  const flags = [
    ...SETTING_LEAVES.flatMap(({ key }) => flagOf(key) ?? []),
    'config-dir',
    'config-file',
    'config-format',
    'hcl',
  ];
  return [
    ...roles,
    ...[...new Set(files), ...flags.map((flag) => `-${flag}=`)].map((each) => [...SERVER, each]),
  ];
}

/** Spreads settings over flags, files and `-hcl`. The first key appears twice. */
export function combinedLines(seed: number, count: number): CommandLine[] {
  const random = new SeededRandom(seed);
  const settings = settingsOf(ORDINARY);
  const forms = [asFlag, asFlag, asJson, asHcl, (setting: Setting) => `-hcl=${asHcl(setting)}`];
  return Array.from({ length: count }, () => {
    const chosen = Array.from({ length: 2 + randomInt(random, 5) }, () => pick(random, settings));
    const repeated = pick(
      random,
      settings.filter(([key]) => key === chosen[0]?.[0]),
    );
    return [...pick(random, ROLES), ...[...chosen, repeated].map((each) => pick(random, forms)(each))];
  });
}

function settingsOf(values: Values): Setting[] {
  return Object.entries(values).flatMap(([key, all]) => all.map((value): Setting => [key, value]));
}

function pick<T>(random: Random, items: readonly T[]): T {
  return items[randomInt(random, items.length)] as T;
}

function flagOf(key: string): string | undefined {
  const notes: SettingNotes | undefined = SETTING_LEAVES.find((leaf) => leaf.key === key)?.shape.notes;
  return notes?.flag;
}

function asFlag([key, value]: Setting): string {
  const flag = flagOf(key);
  return flag === undefined ? asHcl([key, value]) : `-${flag}=${value}`;
}

function asJson(setting: Setting): string {
  return JSON.stringify(treeOf(setting));
}

function asHcl(setting: Setting): string {
  const block = (tree: Tree): string =>
    Object.entries(tree)
      .map(([name, value]) =>
        isTree(value) ? `${name} { ${block(value)} }` : `${name} = ${JSON.stringify(value)}`,
      )
      .join(' ');
  return block(treeOf(setting));
}

function treeOf([key, value]: Setting): Tree {
  const tree: Tree = {};
  setIn(tree, key, value);
  return tree;
}
