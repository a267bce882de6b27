/** The agent's immutable configuration, built from merged and validated flags and files. */

import { statSync } from 'node:fs';
import { isIPv4 } from 'node:net';
import { hostname, networkInterfaces } from 'node:os';
import { isDeepStrictEqual } from 'node:util';
import { ANY_KEY, keyRefusalIn, NO_KEY } from '../../shared/catalog/meta-keys.ts';
import { instanceMetaProblem } from '../../shared/catalog/metadata.ts';
import { weightsProblem } from '../../shared/catalog/weights.ts';
import { listErrors, messageOf } from '../../shared/errors.ts';
import { formatDurationMs } from '../../shared/formats/durations.ts';
import type { Tree, TreeValue } from '../../shared/formats/tree.ts';
import type { ServiceDefinition } from '../../shared/model/definitions.ts';
import { fromTree, isTree, mergeTrees, SchemaError, setIn, valueIn } from '../../shared/model/read-tree.ts';
import type { Schema, Static } from '../../shared/model/schema.ts';
import { defaultInterface, detectAdvertiseAddress } from './addresses.ts';
import { carrierlessAddresses } from './carrierless-interfaces.ts';
import { withLocations } from './config-error.ts';
import type { LoadedConfig } from './load.ts';
import { type HostFacts, isIgnoredCaSetting, type SettingNotes } from './setting-kinds.ts';
import { SETTING_LEAVES, SETTINGS } from './settings.ts';
import { impliedTls, oldVersionWarning } from './tls-settings.ts';

type Settings = Readonly<Static<typeof SETTINGS>>;

/** The values of `SETTINGS` with derived values filled in. Deeply frozen. */
export interface Config extends Settings {
  /** Set by the `-dev` flag. */
  readonly isDev: boolean;
  /** Logged at WARN level on startup. */
  readonly warnings: readonly string[];
}

export function realHostFacts(): HostFacts {
  const interfaces = networkInterfaces();
  return {
    hostname: hostname(),
    interfaces,
    carrierless: () => carrierlessAddresses(interfaces),
    defaultInterface: defaultInterface(),
    dataDirProblem,
  };
}

/** @throws ConfigError with the message that `agent` prints after `==> ` */
export function buildConfig(loaded: LoadedConfig, host: HostFacts): Config {
  return withLocations(loaded.sources, '', () => {
    const tree = mergeTrees(impliedBy(loaded.tree), loaded.tree);
    const ofTemplates = new Set<string>();
    const warn = (message: string) => ofTemplates.add(message);
    const config = withDerivedValues(settingsFrom(tree, loaded.isDev, { ...host, warn }), loaded.isDev, host);
    rejectConflicts(config, loaded.tree, host);
    rejectUnsupportedSecurity(loaded.tree);
    return deepFreeze({
      ...config,
      warnings: [...loaded.warnings, ...ofTemplates, ...warningsFor(config, loaded.tree)],
    });
  });
}

/** Not a part of `buildConfig`, because files are valid if a flag can complete them. @throws Error */
export function requireClusterPorts({ isServer, ports }: Config): void {
  if (ports.serfLan < 0) throw new Error('ports.serf_lan cannot be disabled');
  if (isServer && ports.server < 0) throw new Error('ports.server cannot be disabled on a server');
}

/** Returns the settings exposed in `DebugConfig`, under Consul's field names. */
export function namedSettings(config: Config): Tree {
  const named: Tree = {};
  for (const { names, shape } of SETTING_LEAVES) {
    const { self }: SettingNotes = shape.notes;
    if (self === undefined) continue;
    const value = names.reduce<unknown>((at, name) => (at as Record<string, unknown>)[name], config);
    const isCollector = shape.is === 'text' && (value === undefined || isTree(value));
    if (shape.is === 'duration-ms') setIn(named, self, formatDurationMs(Number(value)));
    else setIn(named, self, isCollector ? Object.values(value ?? {}).join(':') : (value as TreeValue));
  }
  return named;
}

/** Returns the defaults that derive from other keys. */
function impliedBy(tree: Tree): Tree {
  return {
    enable_local_script_checks: tree.enable_script_checks ?? null,
    primary_datacenter: tree.acl_datacenter ?? null,
    read_replica: tree.non_voting_server ?? null,
    acl: {
      ...(tree.acl_datacenter !== undefined && { enabled: true }),
      ...(tree.acl_replication_token !== undefined && {
        enable_token_replication: true,
        tokens: { replication: tree.acl_replication_token },
      }),
    },
    ...impliedTls(tree),
  };
}

function settingsFrom(tree: Tree, isDev: boolean, host: HostFacts): Settings {
  const isServer = (tree.server ?? isDev) === true;
  const problems: [key: string, text: string][] = [];
  const settings = fromTree(SETTINGS, tree, {
    context: host,
    defaultOf({ notes }) {
      const { dev, server, default: usual }: SettingNotes = notes;
      return (isDev ? dev : undefined) ?? (isServer ? server : undefined) ?? usual;
    },
    onBadDuration: (key, text) => problems.push([key, text]),
  });
  for (const [i, service] of settings.services.entries()) {
    const problem = serviceProblem(service, settings.extendedMetaKeys);
    if (problem !== undefined) problems.push([`services[${i}]`, problem]);
  }
  if (problems.length > 0)
    throw new SchemaError(
      listErrors(problems.map(([, text]) => text)),
      problems.map(([key]) => key),
    );
  return settings;
}

/** Validates a service from a config file with Consul's messages. Other rules are checked at registration. */
function serviceProblem(
  { Name: name, Meta, Weights }: ServiceDefinition,
  extendedMetaKeys: boolean,
): string | undefined {
  const ofMeta = instanceMetaProblem(Meta ?? {}, extendedMetaKeys ? ANY_KEY : NO_KEY);
  if (ofMeta !== undefined)
    return `invalid meta for service ${name}: ${ofMeta}${keyRefusalIn(ofMeta) ? ' (extended_meta_keys allows ".", "/" and ":")' : ''}`;
  const ofWeights = weightsProblem(Weights);
  return ofWeights === undefined ? undefined : `Invalid weight definition for service ${name}: ${ofWeights}`;
}

/** Fills in values that derive from several settings. */
function withDerivedValues(given: Settings, isDev: boolean, host: HostFacts): Config {
  const { bindAddress, clientAddresses, bootstrapExpect, isServer } = given;
  const advertiseAddress = given.advertiseAddress || detectAdvertiseAddress(bindAddress, host.interfaces);
  const advertiseAddressWan = given.advertiseAddressWan || advertiseAddress;
  const family = (address: string) => (isIPv4(address) ? 'ipv4' : 'ipv6');
  const isSingleServer = bootstrapExpect === 1 && isServer;
  const { internalRpc: rpc } = given.tls;
  const orClient = (own: string[]) => (own.length > 0 ? own : clientAddresses);
  return {
    ...given,
    isDev,
    bootstrap: given.bootstrap || isSingleServer,
    bootstrapExpect: isSingleServer ? 0 : bootstrapExpect,
    dataDir: isDev && isServer ? undefined : given.dataDir,
    primaryDatacenter: given.primaryDatacenter || given.datacenter,
    advertiseAddress,
    advertiseAddressWan,
    taggedAddresses: {
      lan: advertiseAddress,
      [`lan_${family(advertiseAddress)}`]: advertiseAddress,
      wan: advertiseAddressWan,
      [`wan_${family(advertiseAddressWan)}`]: advertiseAddressWan,
      ...given.taggedAddresses,
    },
    serfLanBind: given.serfLanBind || bindAddress,
    serfWanBind: given.serfWanBind || bindAddress,
    httpAddresses: orClient(given.httpAddresses),
    httpsAddresses: orClient(given.httpsAddresses),
    dnsAddresses: orClient(given.dnsAddresses),
    dns: { ...given.dns, recursorStrategy: given.dns.recursorStrategy || 'sequential' },
    uiEnabled: given.uiEnabled || given.uiDir !== '',
    tls: {
      ...given.tls,
      internalRpc: { ...rpc, verifyOutgoing: rpc.verifyOutgoing || rpc.verifyServerHostname },
    },
    warnings: [],
  };
}

/** @param tree the explicitly configured values, without defaults */
function rejectConflicts(config: Config, tree: Tree, host: HostFacts): void {
  const { isDev, isServer, dataDir, altDomain } = config;
  // A server's expectation of 1 has already become `bootstrap`.
  const expects = config.bootstrapExpect > 0;
  const isBootstrap = tree.bootstrap === true;
  const reserved = ['service', 'connect', 'node', 'query', 'addr', config.datacenter];
  const { group, mode } = config.unixSockets;
  const hasSocket = [...config.httpAddresses, ...config.httpsAddresses].some((each) =>
    each.startsWith('unix://'),
  );
  const problems: readonly (readonly [isProblem: boolean, text: string | undefined, ...keys: string[]])[] = [
    [!(isDev && isServer) && dataDir === undefined, 'data_dir cannot be empty', 'data_dir'],
    [dataDir !== undefined, dataDir && host.dataDirProblem?.(dataDir), 'data_dir'],
    [expects && isDev, "'bootstrap_expect > 0' not allowed in dev mode", 'bootstrap_expect'],
    [expects && !isServer, "'bootstrap_expect > 0' requires 'server = true'", 'bootstrap_expect', 'server'],
    [isBootstrap && !isServer, "'bootstrap = true' requires 'server = true'", 'bootstrap', 'server'],
    [config.readReplica && !isServer, "'read_replica = true' requires 'server = true'", 'read_replica'],
    [
      config.readReplica && (isDev || config.bootstrap),
      'read_replica: a server in bootstrap or dev mode must be a voter',
      'read_replica',
    ],
    [
      expects && isBootstrap,
      "'bootstrap_expect > 0' and 'bootstrap = true' are mutually exclusive",
      'bootstrap_expect',
      'bootstrap',
    ],
    [
      altDomain !== '' && reserved.includes(altDomain.split('.')[0] ?? ''),
      `alt_domain cannot start with {${reserved.join(',')}}`,
      'alt_domain',
    ],
    [
      isServer && /"kind":"service-intentions"/i.test(JSON.stringify(tree.config_entries ?? null)),
      'config_entries is not applied, so its service-intentions would not be enforced: remove them, and write them with "proconsul config write"',
      'config_entries',
    ],
    [true, listenerConflict(config)],
    [config.autopilot.MinQuorum < 0, 'autopilot.min_quorum cannot be negative', 'autopilot.min_quorum'],
    [
      config.ports.sidecarMin > config.ports.sidecarMax,
      'sidecar_min_port must be less than sidecar_max_port. To disable, set both to zero.',
      'ports.sidecar_min_port',
      'ports.sidecar_max_port',
    ],
    [hasSocket && !/^\d*$/.test(group), `invalid group specified: ${group}`, 'unix_sockets.group'],
    [hasSocket && !/^[0-7]{0,4}$/.test(mode), `invalid mode specified: ${mode}`, 'unix_sockets.mode'],
    [
      config.snapshotAgent.localStorage.path !== '' && config.snapshotAgent.awsStorage.s3Bucket !== '',
      'snapshot_agent: give local_storage or aws_storage, not both',
      'snapshot_agent',
    ],
    [
      config.docker.network !== '' && config.docker.address !== 'container',
      'docker.network needs docker.address = "container"',
      'docker.network',
    ],
    [
      config.audit.enabled && Object.keys(config.audit.sink).length === 0,
      'audit.enabled needs a sink to write to',
      'audit.enabled',
    ],
    [
      !['sequential', 'random'].includes(config.dns.recursorStrategy),
      `dns_config.recursor_strategy: invalid strategy: ${JSON.stringify(config.dns.recursorStrategy)}`,
      'dns_config.recursor_strategy',
    ],
    [
      config.uiDir !== '' && valueIn(tree, 'ui_config.enabled') === true,
      'Both the ui and ui-dir flags were specified, please provide only one.\n' +
        'If trying to use your own web UI resources, use the ui-dir flag.\n' +
        'The web UI is included in the binary so use ui to enable it',
      'ui',
      'ui_dir',
    ],
    [isServer && config.autoEncrypt.tls, 'auto_encrypt.tls can only be used on a client.', 'auto_encrypt'],
    [
      !isServer && config.autoEncrypt.allowTls,
      'auto_encrypt.allow_tls can only be used on a server.',
      'auto_encrypt',
    ],
  ];
  for (const [isProblem, text, ...keys] of problems)
    if (isProblem && text !== undefined) throw new SchemaError(text, keys);
}

/** Returns an error message if two listeners share an address and port. */
function listenerConflict(config: Config): string | undefined {
  const { ports, isServer, advertiseAddress, advertiseAddressWan } = config;
  const listeners: readonly (readonly [label: string, address: string, port: number])[] = [
    ...config.dnsAddresses.map((address) => ['DNS', address, ports.dns] as const),
    ...config.httpAddresses.map((address) => ['HTTP', address, ports.http] as const),
    ...config.httpsAddresses.map((address) => ['HTTPS', address, ports.https] as const),
    ['RPC Advertise', advertiseAddress, isServer ? ports.server : -1],
    ['Serf Advertise LAN', advertiseAddress, ports.serfLan],
    ['Serf Advertise WAN', advertiseAddressWan, isServer ? ports.serfWan : -1],
  ];
  const taken = new Map<string, string>();
  for (const [label, address, port] of listeners) {
    const at = `${address}:${port}`;
    const other = taken.get(at);
    if (port > 0 && other !== undefined) return `${label} address ${at} already configured for ${other}`;
    taken.set(at, label);
  }
  return undefined;
}

/**
 * Rejects unsupported security settings. Ignoring one would leave the operator relying on a missing
 * protection.
 */
function rejectUnsupportedSecurity(tree: Tree): void {
  for (const { key, shape } of SETTING_LEAVES) {
    const { promises }: SettingNotes = shape.notes;
    if (promises !== undefined && isOverridden(tree, key, shape))
      throw new SchemaError(
        `${key} enables an unsupported security feature: ${promises}. Remove it to start the agent.`,
        [key],
      );
  }
}

/** Whether a key differs from its default and no enclosing block sets `enabled = false`. */
function isOverridden(
  tree: Tree,
  key: string,
  { make: _make, isOptional: _isOptional, ...shape }: Schema,
): boolean {
  const parts = key.split('.');
  if (parts.some((_, i) => valueIn(tree, [...parts.slice(0, i + 1), 'enabled'].join('.')) === false))
    return false;
  const read = (given?: TreeValue) => {
    const value = fromTree(shape, given);
    return typeof value === 'number' ? Math.max(0, value) : value;
  };
  const given = valueIn(tree, key) ?? null;
  return given !== null && !isDeepStrictEqual(read(given), read());
}

function warningsFor(config: Config, tree: Tree): string[] {
  const warnings = SETTING_LEAVES.flatMap(({ key, shape }) => {
    const { warning, withoutEffect, promises }: SettingNotes = shape.notes;
    if (warning !== undefined) return (valueIn(tree, key) ?? null) === null ? [] : [warning];
    const isIgnored = withoutEffect !== undefined && promises === undefined && isOverridden(tree, key, shape);
    return isIgnored ? [`${key} has no effect: ${withoutEffect}`] : [];
  });
  for (const [name] of Object.entries(valueIn(tree, 'connect.ca_config') ?? {}).filter(isIgnoredCaSetting))
    warnings.push(`connect.ca_config.${name} has no effect: the built-in CA does not use it`);
  warnings.push(...oldVersionWarning(tree));
  if (config.ports.https > 0 && config.tls.https.certFile === '' && !config.autoEncrypt.tls)
    warnings.push(
      'ports.https cannot accept connections without a certificate. Set tls.https.cert_file and tls.https.key_file, or cert_file and key_file in tls.defaults',
    );
  const { awsStorage, backupDestinations, defaultStorage, localStorage } = config.snapshotAgent;
  if (defaultStorage.enabled && defaultStorage.path === '' && config.dataDir === undefined)
    warnings.push('snapshot_agent.default_storage has no effect without a path or a data directory');
  const hasDestinations = defaultStorage.enabled || Object.values(backupDestinations).flat().length > 0;
  if (!config.isServer && (hasDestinations || awsStorage.s3Bucket !== '' || localStorage.path !== ''))
    warnings.push('snapshot_agent has no effect: only servers save snapshots');
  const expect = config.bootstrapExpect;
  if (config.bootstrap && !config.isDev) {
    warnings.push('BootstrapExpect is set to 1; this is the same as Bootstrap mode.');
    warnings.push('bootstrap = true: do not enable unless necessary');
  }
  if (expect > 0) warnings.push(`bootstrap_expect > 0: expecting ${expect} servers`);
  const quorumTable = 'See https://www.consul.io/docs/internals/consensus.html#deployment-table';
  if (expect === 2)
    warnings.push(
      `bootstrap_expect = 2: A cluster with 2 servers will provide no failure tolerance. ${quorumTable}`,
    );
  else if (expect > 2 && expect % 2 === 0)
    warnings.push(
      `bootstrap_expect is even number: A cluster with an even number of servers does not achieve optimum fault tolerance. ${quorumTable}`,
    );
  const undiscoverable = (reason: string) =>
    `Node name ${JSON.stringify(config.nodeName)} will not be discoverable via DNS due to ${reason}`;
  if (/[^A-Za-z0-9-]/.test(config.nodeName))
    warnings.push(
      undiscoverable('invalid characters. Valid characters include all alpha-numerics and dashes.'),
    );
  else if (config.nodeName.length > 63)
    warnings.push(undiscoverable('it being too long. Valid lengths are between 1 and 63 bytes.'));
  if (config.clientAddresses.length === 0)
    warnings.push(
      'client_addr is empty, client services (DNS, HTTP, HTTPS, GRPC) will not be listening for connections',
    );
  if (config.enableScriptChecks && !config.acl.enabled && config.allowWriteHttpFrom.length === 0)
    warnings.push(
      'using enable-script-checks without ACLs and without allow_write_http_from is DANGEROUS, use enable-local-script-checks instead, see https://www.hashicorp.com/blog/protecting-consul-from-rce-risk-in-specific-configurations/',
    );
  return warnings;
}

function dataDirProblem(path: string): string | undefined {
  try {
    return statSync(path).isDirectory() ? undefined : `data_dir ${JSON.stringify(path)} is not a directory`;
  } catch (error) {
    if (error instanceof Error && 'code' in error && error.code === 'ENOENT') return undefined;
    return `Error getting info on data_dir: ${messageOf(error)}`;
  }
}

function deepFreeze<T>(value: T): T {
  if (typeof value === 'object' && value !== null && !Object.isFrozen(value)) {
    Object.freeze(value);
    for (const inner of Object.values(value)) deepFreeze(inner);
  }
  return value;
}
