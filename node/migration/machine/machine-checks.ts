/** The preflight checks of `move`, before it stops a machine's agent. */

import { accessSync, constants, existsSync, readdirSync } from 'node:fs';
import { dirname, isAbsolute, join } from 'node:path';
import { extendedKeys } from '../../../shared/catalog/meta-keys.ts';
import { messageOf, withErrorPrefix } from '../../../shared/errors.ts';
import type { Tree } from '../../../shared/formats/tree.ts';
import { silentLogger } from '../../../shared/log.ts';
import { ANONYMOUS_SECRET } from '../../../shared/model/acl.ts';
import type { KeyringEntry } from '../../../shared/model/agent.ts';
import type { HealthCheck } from '../../../shared/model/catalog.ts';
import { checkFileDefinitions } from '../../agent/local/file-definitions.ts';
import { checkCertificate, probeServer } from '../../agent/offline/server-probe.ts';
import { createAgentTokens } from '../../agent/token-file.ts';
import { printable } from '../../cli-runtime/table.ts';
import {
  OPEN_PORT_PROBLEM,
  OPEN_PORT_REMEDY,
  type ReportedSecurity,
  reportsOpenPort,
} from '../../config/open-rpc-port.ts';
import { liveMigration } from '../move-prefix.ts';
import { runCommand, step } from '../move-step.ts';
import { ALIVE } from '../plans/placeholder-node.ts';
import { type Fields, list } from '../sources/contents.ts';
import { type Permission, requirePermissions } from '../sources/sources.ts';
import { findCommandLine } from './consul-process.ts';
import { OLDEST_RELEASE } from './consul-release.ts';
import {
  ACCOUNT_PROPERTIES,
  type Access,
  type Account,
  accessProblem,
  accountOf,
  isRoot,
} from './machine-account.ts';
import { type Agents, unitsOf } from './machine-agents.ts';
import { configForConsul, configForProconsul, type NextConfig, type Origin } from './machine-config.ts';
import { ENVIRONMENT_PROPERTIES, lostVariables } from './machine-environment.ts';
import { dataFiles, type Handover, readRegistrations } from './machine-files.ts';
import { localNode, membersOf, ownNode, type Side } from './machine-node.ts';
import { Systemd } from './machine-units.ts';

export interface Move extends Agents {
  readonly force: boolean;
  /** Settings that may be lost. */
  readonly dropped: readonly string[];
  readonly isCheck: boolean;
}

export interface Machine extends Move {
  readonly name: string;
  readonly self: AgentSelf;
  readonly handover: Handover & NextConfig & { readonly account: Account };
  /** The agent's services and checks, without floating ones. */
  readonly services: readonly Fields[];
  readonly checks: readonly Fields[];
  /** The running systemd units that depend on the agent. */
  readonly dependents: readonly string[];
}

interface AgentSelf {
  readonly Config: {
    readonly NodeName: string;
    readonly NodeID: string;
    readonly Datacenter: string;
    readonly Server: boolean;
  };
  readonly DebugConfig: Tree;
  readonly Member: { readonly Addr: string; readonly Port: number };
  readonly Stats: Readonly<Record<string, Fields | undefined>>;
}

/** @param origin what an earlier move has saved @throws Error that lists every obstacle */
export async function checkMachine(move: Move, origin: Origin | undefined): Promise<Machine> {
  const machine = await step(move, 'the agent, a cluster or systemd does not respond', (signal) =>
    survey(move, origin, signal),
  );
  const checks = {
    configuration,
    registrations,
    files,
    tokens,
    certificates,
    gossip,
    servers,
    sessions,
    proxies,
  };
  const obstacles = await Promise.all(
    Object.entries({ ...checks, importer }).map(async ([name, check]) => {
      const found = await step(move, 'no response', () => check(machine)).catch((error: unknown) => [
        messageOf(error),
      ]);
      return found.map((text) => `  ${name}: ${printable(text)}`);
    }),
  );
  if (obstacles.flat().length > 0)
    throw new Error(`${machine.name} cannot move:\n${obstacles.flat().join('\n')}`);
  return machine;
}

async function survey(move: Move, origin: Origin | undefined, signal: AbortSignal): Promise<Machine> {
  const { from, io, paths, to } = move;
  const self = await withErrorPrefix(
    `Cannot query this machine's ${from.name} agent`,
    from.agent.get<AgentSelf>('/v1/agent/self'),
  );
  await requireMember(move, self);
  const { Config, DebugConfig, Member } = self;
  const gossipAddress = /^tcp:\/\/(.*):\d+$/.exec(String(DebugConfig.SerfBindAddrLAN))?.[1] ?? Member.Addr;
  const next =
    to.name === 'Consul'
      ? configForConsul(paths, DebugConfig, origin)
      : configForProconsul(paths, DebugConfig, findCommandLine(gossipAddress, Member.Port));
  const systemd = new Systemd(io, signal);
  const running = await propertiesOf(from, systemd);
  const unit = await propertiesOf(to, systemd);
  const variables =
    running && unit && to.name === 'Proconsul'
      ? lostVariables(running, unit, await systemd.hiddenEnvironmentFiles(to.unit))
      : [];
  const losses = new Map(next.losses);
  if (variables.length > 0)
    losses.set(
      'environment',
      `of ${from.unit} has ${variables.join(', ')}: set them with \`systemctl edit ${to.unit}\``,
    );
  const account = await accountOf(unit, next.toData, io, signal);
  const release = to.name === 'Consul' ? await consulRelease(move, next.origin, account, signal) : undefined;
  const node = await ownNode(from, Config.NodeName);
  const services = list(node.Services);
  const isOwn = ({ ServiceID }: Fields) => !ServiceID || services.some(({ ID }) => ID === ServiceID);
  return {
    ...move,
    name: Config.NodeName,
    self,
    handover: { ...next, losses, account, release },
    services,
    checks: [...list(node.Checks), ...list((await localNode(from)).Checks).filter(isOwn)],
    dependents: await systemd.dependents(unitsOf(move)),
  };
}

async function requireMember({ from, to }: Move, { Config }: AgentSelf): Promise<void> {
  const { NodeID, NodeName: name, Server } = Config;
  if (Server) throw new Error(`${name} is a server. Only client agents move.`);
  const isMember = async ({ cluster }: Side, id?: string) =>
    (await membersOf(cluster)).some(
      ({ Name, Status, Tags }) => Name === name && Status === ALIVE && Tags.id === (id ?? Tags.id),
    );
  if (!(await isMember(from, NodeID)))
    throw new Error(
      (await isMember(to, NodeID))
        ? `${name} has already moved to ${to.name}`
        : `${name} is not a live member of the ${from.name} cluster`,
    );
  if (await isMember(to)) throw new Error(`The ${to.name} cluster already has a live member named ${name}`);
  if ((await from.cluster.get<AgentSelf>('/v1/agent/self')).Config.NodeID === NodeID)
    throw new Error(
      `The address of the ${from.name} cluster is this machine's agent, which will stop: use a server's`,
    );
}

/** @throws Error unless systemd can start the side's unit */
async function propertiesOf({ name, unit }: Side, systemd: Systemd) {
  if (unit === undefined) return undefined;
  const remedy = `pass -start-${name.toLowerCase()} and -stop-${name.toLowerCase()}`;
  const shown = await withErrorPrefix(
    `Cannot query systemd. For another service manager, ${remedy}`,
    systemd.properties(unit, ['LoadState', ...ACCOUNT_PROPERTIES, ...ENVIRONMENT_PROPERTIES]),
  );
  if (shown.LoadState !== 'loaded')
    throw new Error(`systemd has no unit ${unit} (${shown.LoadState ?? 'no state'}): ${remedy}`);
  return shown;
}

/** Asks the installed program, which may have been upgraded since the machine moved. */
async function consulRelease(
  { io }: Move,
  { commandLine }: Origin,
  { gid, uid }: Account,
  signal: AbortSignal,
): Promise<string> {
  const command = [commandLine?.program ?? 'consul', 'version'];
  const output = await runCommand(command, io, signal, isRoot() ? { uid, gid } : undefined).catch(messageOf);
  const release = /^Consul v?(\d+\.\d+\.\d+)/m.exec(output)?.[1];
  if (release === undefined)
    io.err(`Writing files for Consul ${OLDEST_RELEASE}, because its release is unknown: ${output}\n`);
  return release ?? OLDEST_RELEASE;
}

/** The next agent must take the place of the running one. */
async function configuration({
  dropped,
  handover: { config, losses },
  self,
  to,
}: Machine): Promise<string[]> {
  const { Config, DebugConfig, Member } = self;
  const port = (value: unknown) => (Number(value) > 0 ? Number(value) : 'off');
  const settings = [
    ['node_name', config.nodeName, Config.NodeName],
    ['datacenter', config.datacenter, (await to.cluster.get<AgentSelf>('/v1/agent/self')).Config.Datacenter],
    ['advertise_addr', config.advertiseAddress, Member.Addr],
    ['ports.http', port(config.ports.http), port(DebugConfig.HTTPPort)],
    ['ports.https', port(config.ports.https), port(DebugConfig.HTTPSPort)],
    ['ports.dns', port(config.ports.dns), port(DebugConfig.DNSPort)],
    ['server', config.isServer, false],
  ] as const;
  return [
    ...settings.flatMap(([key, next, needed]) =>
      next === needed ? [] : `${key} would be ${next}, but must be ${needed}`,
    ),
    ...[...losses].flatMap(([key, why]) =>
      dropped.includes(key) ? [] : `${key} ${why}, or pass -drop=${key}`,
    ),
    ...(to.name === 'Proconsul' && config.lanJoin.retryJoin.length === 0
      ? ['the -join file has no retry_join']
      : []),
  ];
}

/** The next agent must load every service, and every check. */
async function registrations({ checks, handover, services }: Machine): Promise<string[]> {
  const { config, fromData, release } = handover;
  const [defined, stored] = [checkFileDefinitions(config), readRegistrations(fromData)];
  const lost = (kind: string, ids: readonly unknown[], known: readonly string[]) =>
    [...new Set(ids).difference(new Set(known))].map(
      (id) => `the ${kind} ${id} is neither in Consul's configuration nor in ${fromData}`,
    );
  return [
    ...lost(
      'service',
      services.map(({ ID }) => ID),
      [...defined.services.keys(), ...stored.services.map(({ service }) => service.ID)],
    ),
    ...lost(
      'check',
      checks.map(({ CheckID }) => CheckID),
      [...defined.checks.keys(), ...stored.checks.map(({ check }) => check.CheckID)],
    ),
    // Consul's configuration defines these services anew, without the keys.
    ...services.flatMap(({ ID, Meta }) =>
      release !== undefined && defined.services.has(String(ID))
        ? extendedKeys(Object(Meta)).map(
            (key) => `the service ${ID}: Consul cannot store the Meta key ${key}`,
          )
        : [],
    ),
    ...dataFiles(handover).problems.map((text) => (release ? `${text} (installed: ${release})` : text)),
  ];
}

/** `move` must be able to write the next agent's files, and its user to use all that its configuration names. */
async function files({ handover }: Machine): Promise<string[]> {
  const { account, config, configPaths, fromData, generated, toData } = handover;
  const nearest = (path: string): string => (existsSync(path) ? path : nearest(dirname(path)));
  for (const folder of [toData, generated?.folder ?? toData]) accessSync(nearest(folder), constants.W_OK);
  const certificates = [config.tls.internalRpc, config.tls.https].flatMap(
    ({ caFile, caPath, certFile, keyFile }) => [
      ...(caPath !== '' && caFile === '' ? readdirSync(caPath).map((name) => join(caPath, name)) : []),
      ...[caFile || caPath, certFile, keyFile],
    ],
  );
  const commands = [
    ...[...checkFileDefinitions(config).checks.values(), ...readRegistrations(fromData).checks].map(
      ({ definition }) => (definition?.DockerContainerID ? undefined : definition?.ScriptArgs),
    ),
    ...config.watches.map(({ args }) => args),
  ];
  const written = [
    config.logging.file,
    config.pidFile,
    ...Object.values(config.audit.enabled ? config.audit.sink : {}).map(({ path }) => path),
    ...[...config.httpAddresses, ...config.httpsAddresses].map((address) => address.replace('unix://', '')),
  ];
  const needs: Record<Access, readonly string[]> = {
    read: [...configPaths, ...certificates, config.uiDir],
    write: [toData, ...written.map((path) => dirname(`${path}x`))],
    execute: [
      ...commands.map((words) => (Array.isArray(words) ? String(words[0]) : '')),
      ...[toData, generated?.folder ?? toData].map(nearest),
    ],
  };
  // The service manager may create a missing directory, and `certificates` reports a missing file.
  const problems = (['read', 'write', 'execute'] as const).flatMap((access) =>
    [...new Set(needs[access])]
      .filter((path) => isAbsolute(path) && existsSync(path))
      .flatMap((path) => accessProblem(account, access, path) ?? []),
  );
  return [...new Set(problems)];
}

function agentTokens({ handover: { config, fromData } }: Machine) {
  return createAgentTokens({ acl: config.acl, dataDir: fromData }, silentLogger);
}

/** Every token of the agent must do its job in the next cluster. */
async function tokens(machine: Machine): Promise<string[]> {
  const { from, handover, self, to } = machine;
  const own = agentTokens(machine);
  const writing = (Resource: string, Segment: string): Permission => ({ Resource, Segment, Access: 'write' });
  const node = writing('node', self.Config.NodeName);
  const { checks, services } = readRegistrations(handover.fromData);
  const ofCheck = ({ CheckID, ServiceName }: HealthCheck, token: string) => ({
    what: `the check ${CheckID}`,
    token,
    need: ServiceName === '' ? node : writing('service', ServiceName),
  });
  const uses = [
    { what: 'the agent', token: own.agent, need: node },
    ...services.map(({ service, token }) => ({
      what: `the service ${service.ID}`,
      token,
      need: writing('service', service.Service),
    })),
    ...handover.config.services.map(({ Name = '', Token }) => ({
      what: `the service ${Name}`,
      token: Token || own.configFileServiceRegistration,
      need: writing('service', Name),
    })),
    ...checks.map(({ check, token }) => ofCheck(check, token)),
    ...[...checkFileDefinitions(handover.config).checks.values()].map(({ check, definition }) =>
      ofCheck(check, definition.Token || own.configFileServiceRegistration),
    ),
  ];
  const secretOf = (token: string | undefined) => token || own.default || ANONYMOUS_SECRET;
  const problems: string[] = [];
  for (const { need, token, what } of uses)
    await requirePermissions(await to.clusterAs(secretOf(token)), [need]).catch((error: unknown) =>
      problems.push(`${what}, in ${to.name}: ${messageOf(error)}`),
    );
  const visibleIn = async ({ clusterAs }: Side) =>
    new Set(Object.keys(await (await clusterAs(secretOf(own.dns))).get<object>('/v1/catalog/services')));
  const [hidden] = (await visibleIn(from)).difference(await visibleIn(to));
  return hidden === undefined
    ? problems
    : [...problems, `DNS lookups would not find the service ${hidden} in ${to.name}`];
}

async function certificates(machine: Machine): Promise<string[]> {
  const { handover, io, to } = machine;
  checkCertificate(handover.config, io.clock.nowMs());
  if (to.name === 'Consul') return [];
  const leader = await to.cluster.get<string>('/v1/status/leader');
  if (leader === '') return ['the new cluster has no leader to test them with'];
  try {
    await probeServer(handover.config, leader, agentTokens(machine).agent, io.clock);
    return [];
  } catch (error) {
    const remedy = handover.config.autoEncrypt.tls
      ? "The new servers need Consul's CA and auto_encrypt.allow_tls: see init -ca and -auto-encrypt"
      : "The new servers need Consul's CA (init -ca), or the -join file needs a tls block";
    return [`RPC to ${leader} failed: ${messageOf(error)}. ${remedy}`];
  }
}

/** Consul's agent keeps its own keyring file. */
async function gossip({ handover: { config }, to }: Machine): Promise<string[]> {
  if (to.name === 'Consul') return [];
  const isEncrypted =
    (await to.cluster.get<AgentSelf>('/v1/agent/self')).Stats.serf_lan?.encrypted === 'true';
  if (!isEncrypted)
    return config.encrypt === '' ? [] : ['the -join file has a key, but the new cluster has none'];
  const pools = await to.cluster.get<KeyringEntry[]>('/v1/operator/keyring', { 'local-only': true });
  const isKnown = pools.some(({ Keys, WAN }) => !WAN && Object.hasOwn(Keys ?? {}, config.encrypt));
  return isKnown ? [] : ["`encrypt` in the -join file is not one of the new cluster's keys"];
}

/** Such servers do not replicate, or stop at their next upgrade. One alone works. */
async function servers({ force, to }: Machine): Promise<string[]> {
  if (force || to.name === 'Consul') return [];
  if (!reportsOpenPort(await to.cluster.get<ReportedSecurity>('/v1/agent/self'))) return [];
  const live = (await membersOf(to.cluster)).filter(
    ({ Status, Tags }) => Status === ALIVE && Tags.role === 'consul',
  );
  return live.length > 1
    ? [`the new servers cannot replicate: ${OPEN_PORT_PROBLEM}. ${OPEN_PORT_REMEDY}`]
    : [];
}

async function sessions({ force, from, self }: Machine): Promise<string[]> {
  const found = force ? [] : await from.cluster.session.ofNode(self.Config.NodeName);
  return found.map(
    ({ ID, Name }) =>
      `${ID} (${Name || 'unnamed'}) would end and lose its locks: stop its client, or pass -force`,
  );
}

async function proxies({ force, services, to }: Machine): Promise<string[]> {
  const found = force || to.name === 'Consul' ? [] : services.filter(({ Kind }) => Kind);
  return found.map(
    ({ ID, Kind }) =>
      `${ID} is a ${Kind}, and Proconsul cannot configure Envoy: pass -force if it is another proxy`,
  );
}

async function importer({ from, io, to }: Machine): Promise<string[]> {
  await liveMigration((to.name === 'Proconsul' ? to : from).cluster, io);
  return [];
}
