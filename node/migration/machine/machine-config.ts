/** The next agent's configuration, and the settings of the running agent that it would lose. */

import { existsSync } from 'node:fs';
import { BlockList, isIP } from 'node:net';
import { join, resolve } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import type { Tree } from '../../../shared/formats/tree.ts';
import { isTree, mergeTrees, setIn, valueIn } from '../../../shared/model/read-tree.ts';
import { buildConfig, type Config, namedSettings, realHostFacts } from '../../config/config.ts';
import type { ConfigSource } from '../../config/config-error.ts';
import { parseFlags } from '../../config/flags.ts';
import { AGENT_FLAGS, loadConfig, readConfigPath } from '../../config/load.ts';
import type { SettingNotes } from '../../config/setting-kinds.ts';
import { SETTING_LEAVES } from '../../config/settings.ts';
import type { CommandLine } from './consul-process.ts';

export interface Paths {
  /** Empty for the files that Consul's command line names. */
  readonly consulConfig: readonly string[];
  /** '' for the `data_dir` of Consul's configuration. */
  readonly consulData: string;
  readonly configDir: string;
  readonly dataDir: string;
  readonly join: string;
}

/** How Consul ran. `move` saves it for the way back. */
export interface Origin {
  readonly commandLine?: CommandLine | undefined;
  /** The top-level keys of the `-join` file, in which the two agents differ on purpose. */
  readonly replaced: readonly string[];
}

export interface NextConfig {
  readonly config: Config;
  /** The existing files and directories from which the next agent reads `config`. */
  readonly configPaths: readonly string[];
  readonly fromData: string;
  readonly toData: string;
  /** Only on the way to Proconsul: the file to write into its configuration directory. */
  readonly generated?: { readonly folder: string; readonly content: string };
  readonly origin: Origin;
  /** By setting, why it would change or have no effect. */
  readonly losses: ReadonlyMap<string, string>;
}

export const GENERATED_FILE = 'from-consul.json';
const DEFAULT_CONSUL_CONFIG = '/etc/consul.d';
/** These name the old cluster. */
const CLUSTER_KEYS = ['retry_join', 'start_join', 'encrypt'];
/** These name Consul's own files. */
const FILE_KEYS = ['pid_file', 'log_file'];
/** The settings that name a file which the agent reads. */
const PATH_KEYS = SETTING_LEAVES.map(({ key }) => key).filter((key) =>
  /^(?:tls\.\w+\.)?(?:ca_file|ca_path|cert_file|key_file)$|^ui_config\.dir$/.test(key),
);
/** Some releases of Consul report another default for these, which a client agent treats in the same way. */
const OTHER_DEFAULTS = ['connect.enabled', 'limits.rpc_rate', 'server_rejoin_age_max'];

/**
 * @param running the `DebugConfig` of the running Consul agent
 * @throws Error if a configuration is invalid
 */
export function configForProconsul(
  paths: Paths,
  running: Tree,
  commandLine: CommandLine | undefined,
): NextConfig {
  const consul = readConsulConfig(paths, running, commandLine);
  const ours = resolve(paths.dataDir);
  const joining = treeOf(readConfigPath(paths.join, undefined, []));
  const inherited = Object.entries(consul.tree).filter(
    ([key]) => !CLUSTER_KEYS.includes(key) && !FILE_KEYS.includes(key),
  );
  const generated: Tree = { ...Object.fromEntries(inherited), data_dir: ours, ...joining };
  if (generated.encrypt !== undefined && generated.encrypt === consul.tree.encrypt)
    throw new Error("The new cluster has Consul's gossip key, so the two gossip pools would merge");
  const path = join(paths.configDir, GENERATED_FILE);
  const others = readProconsulFiles(paths).filter(({ name }) => name !== path);
  const tree = treeOf([
    ...others.filter(({ name }) => name < path),
    { tree: generated },
    ...others.filter(({ name }) => name > path),
  ]);
  const config = configOf(tree, [...consul.sources, ...others]);
  if (resolve(config.dataDir ?? '') !== ours)
    throw new Error(`data_dir is ${config.dataDir}: pass it as -data-dir`);
  const replaced = Object.keys(joining);
  const losses = new Map([
    ...differences(consul, running, replaced),
    ...FILE_KEYS.filter((key) => consul.tree[key] && tree[key] === undefined).map(
      (key) => [key, "names Consul's own file: set it in the -join file"] as const,
    ),
    ...config.warnings.flatMap((warning) => {
      const [, key, reason] = /^(\S+) has no effect: (.*)/.exec(warning) ?? [];
      const isCarried = key !== undefined && valueIn(Object.fromEntries(inherited), key) !== undefined;
      return isCarried ? [[key, `has no effect in Proconsul (${reason}): remove it`] as const] : [];
    }),
  ]);
  if (commandLine === undefined)
    losses.set(
      'command-line',
      "of Consul cannot be read from /proc: run as root in Consul's network namespace",
    );
  return {
    config,
    configPaths: [resolve(paths.configDir), ...others.map(({ name }) => resolve(name))],
    fromData: consul.dataDir,
    toData: ours,
    generated: { folder: resolve(paths.configDir), content: `${JSON.stringify(generated, null, 2)}\n` },
    origin: { commandLine, replaced },
    losses,
  };
}

/**
 * @param running the `DebugConfig` of the running Proconsul agent
 * @param origin undefined if release 0.4.0 moved the machine
 * @throws Error if a configuration is invalid
 */
export function configForConsul(paths: Paths, running: Tree, origin: Origin | undefined): NextConfig {
  const consul = readConsulConfig(paths, running, origin?.commandLine);
  const exempt = [...CLUSTER_KEYS, ...FILE_KEYS, ...(origin?.replaced ?? ['tls', 'auto_encrypt'])];
  const own = treeOf(readProconsulFiles(paths));
  // The preflight compares services and checks by their IDs.
  const isCompared = (key: string) => !isUnder(key, [...exempt, 'data_dir', 'services', 'checks']);
  const onlyInFiles = SETTING_LEAVES.filter(({ key, shape }) => {
    const value = valueIn(own, key);
    const { self }: SettingNotes = shape.notes;
    if (self !== undefined || value === undefined || !isCompared(key)) return false;
    return !isDeepStrictEqual(value, valueIn(consul.tree, key));
  });
  return {
    config: configOf(consul.tree, consul.sources),
    configPaths: consul.sources.map(({ name }) => name).filter((name) => name === resolve(name)),
    fromData: resolve(paths.dataDir),
    toData: consul.dataDir,
    origin: origin ?? { replaced: [] },
    losses: new Map([
      ...differences({ ...consul, given: consul.tree }, running, exempt),
      ...onlyInFiles.map(
        ({ key }) =>
          [
            key,
            "differs in Consul's configuration: set it there, or remove it here if Consul has no such setting",
          ] as const,
      ),
    ]),
  };
}

interface ConsulConfig {
  /** As Consul reads it. */
  readonly given: Tree;
  /** With absolute paths. */
  readonly tree: Tree;
  readonly sources: readonly ConfigSource[];
  readonly dataDir: string;
}

function readConsulConfig(paths: Paths, running: Tree, commandLine: CommandLine | undefined): ConsulConfig {
  const { args = [], folder = '.' } = commandLine ?? {};
  const flags = parseFlags(args, AGENT_FLAGS);
  const named = flags.order
    .filter(({ name }) => name === 'config-dir' || name === 'config-file')
    .map(({ value }) => resolve(folder, String(value)));
  const usual = commandLine === undefined ? [DEFAULT_CONSUL_CONFIG] : named;
  const files = paths.consulConfig.length > 0 ? paths.consulConfig.map((path) => resolve(path)) : usual;
  const loaded = loadConfig({ ...flags, order: files.map((value) => ({ name: 'config-file', value })) });
  const configured = paths.consulData === '' ? loaded.tree.data_dir : resolve(paths.consulData);
  if (typeof configured !== 'string')
    throw new Error("Consul's configuration has no data_dir: pass -consul-data-dir");
  const dataDir = resolve(folder, configured);
  if (dataDir === resolve(paths.dataDir) || files.includes(resolve(paths.configDir)))
    throw new Error('Consul and Proconsul need separate directories, so that there is a way back');
  const given = { ...mergeTrees(implied(running), loaded.tree), data_dir: dataDir };
  const tree = structuredClone(given);
  for (const key of PATH_KEYS) {
    const path = valueIn(tree, key);
    if (typeof path === 'string' && path !== '') setIn(tree, key, resolve(folder, path));
  }
  return { given, tree, sources: loaded.sources, dataDir };
}

/** The agent's identity, which it may have from the host or from a command line that cannot be read. */
function implied({ BindAddr = '0.0.0.0', ClientAddrs, Datacenter = null, NodeName = null }: Tree): Tree {
  const client = Array.isArray(ClientAddrs) ? ClientAddrs.join(' ') : '';
  return {
    node_name: NodeName,
    datacenter: Datacenter,
    ...(BindAddr !== '0.0.0.0' && { bind_addr: BindAddr }),
    ...(client !== '' && client !== '127.0.0.1' && { client_addr: client }),
  };
}

/** The settings that an agent reports with another value than Consul's files and flags give them. */
function differences(
  { given, sources }: ConsulConfig,
  running: Tree,
  exempt: readonly string[],
): (readonly [string, string])[] {
  const next = namedSettings(configOf(given, sources));
  return SETTING_LEAVES.flatMap(({ key, shape }) => {
    const { self = '' }: SettingNotes = shape.notes;
    const [now, then] = [valueIn(running, self), valueIn(next, self)];
    if (now === undefined || isUnder(key, [...exempt, 'data_dir'])) return [];
    if (isSame(now, then) || isSame(now, valueIn(given, key))) return [];
    // Consul reports zero for a default that it applies later.
    const isDefault = !valueIn(given, key) && (now === 0 || now === '0s' || OTHER_DEFAULTS.includes(key));
    const values = `is ${JSON.stringify(now)}, but ${JSON.stringify(then)} in Consul's configuration`;
    return isDefault ? [] : [[key, `${values}: make them equal`] as const];
  });
}

/** Consul reports names as they were written, lists without duplicates, and no value whose key suggests a secret. */
function isSame(reported: unknown, value: unknown): boolean {
  if (reported === 'hidden') return true;
  if (Array.isArray(reported) && Array.isArray(value))
    return (
      reported.every((one) => value.some((other) => isSame(one, other))) &&
      value.every((other) => reported.some((one) => isSame(one, other)))
    );
  if (isTree(reported) && isTree(value))
    return Object.keys({ ...reported, ...value }).every((key) => isSame(reported[key], value[key]));
  const text = (given: unknown) => String(given).toLowerCase().replace(/\.$/, '');
  return text(reported) === text(value) || isSameNetwork(text(reported), text(value));
}

/** Consul clears the host bits of a CIDR block. */
function isSameNetwork(first: string, second: string): boolean {
  const [[address = '', bits], [other = '', otherBits]] = [first.split('/'), second.split('/')];
  if (isIP(address) === 0 || bits === undefined || bits !== otherBits) return false;
  const family = isIP(address) === 4 ? 'ipv4' : 'ipv6';
  const network = new BlockList();
  network.addSubnet(address, Number(bits), family);
  return network.check(other, family);
}

const isUnder = (key: string, topLevel: readonly string[]) => topLevel.includes(key.split('.')[0] ?? '');

const readProconsulFiles = ({ configDir }: Paths) =>
  existsSync(configDir) ? readConfigPath(configDir, undefined, []) : [];

const treeOf = (sources: readonly { readonly tree: Tree }[]) =>
  sources.map(({ tree }) => tree).reduce(mergeTrees, {});

const configOf = (tree: Tree, sources: readonly ConfigSource[]) =>
  buildConfig({ tree, isDev: false, sources, warnings: [] }, realHostFacts());
