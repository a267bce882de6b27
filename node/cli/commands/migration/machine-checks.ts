/** The preflight checks of `move`, before it stops a machine's agent. */

import { accessSync, constants, existsSync } from 'node:fs';
import { dirname } from 'node:path';
import { RequestError } from '../../../../shared/client/transport.ts';
import { messageOf } from '../../../../shared/errors.ts';
import { silentLogger } from '../../../../shared/log.ts';
import { ANONYMOUS_SECRET } from '../../../../shared/model/acl.ts';
import type { KeyringEntry } from '../../../../shared/model/agent.ts';
import { checkFileDefinitions } from '../../../agent/local/file-definitions.ts';
import { checkCertificate, probeServer } from '../../../agent/offline/server-probe.ts';
import { createAgentTokens } from '../../../agent/token-file.ts';
import type { ApiClient } from '../../api-client.ts';
import type { CliIo } from '../../command.ts';
import type { Fields } from './contents.ts';
import { type Handover, readRegistrations } from './machine-files.ts';
import { type Permission, requirePermissions } from './sources.ts';

/** One of the two programs: its cluster, and its agent on this machine. */
export interface Side {
  readonly name: 'Consul' | 'Proconsul';
  readonly cluster: ApiClient;
  readonly clusterAs: (token: string) => Promise<ApiClient>;
  readonly agent: ApiClient;
  /** Shell commands. */
  readonly start: string;
  readonly stop: string;
}

export interface AgentSelf {
  readonly Config: {
    readonly NodeName: string;
    readonly NodeID: string;
    readonly Datacenter: string;
    readonly Server: boolean;
  };
  readonly DebugConfig: Fields;
  readonly Member: { readonly Addr: string };
  readonly Stats: Readonly<Record<string, Fields | undefined>>;
}

export interface Machine {
  readonly from: Side;
  readonly to: Side;
  readonly self: AgentSelf;
  readonly handover: Handover;
  /** The agent's services, without floating ones. */
  readonly services: readonly Fields[];
  readonly force: boolean;
  readonly io: CliIo;
}

/** @returns one line for each reason why the machine cannot move */
export async function obstaclesOf(machine: Machine): Promise<string[]> {
  const checks = { configuration, files, tokens, certificates, gossip, sessions, proxies };
  const lines: string[] = [];
  for (const [name, check] of Object.entries(checks)) {
    const found = await check(machine).catch((error: unknown) => [messageOf(error)]);
    lines.push(...found.map((text) => `${name}: ${text}`));
  }
  return lines;
}

/** The next agent must take the place of the running one, whose command line `move` cannot see. */
async function configuration({
  handover: { config, fromData },
  self,
  services,
  to,
}: Machine): Promise<string[]> {
  checkFileDefinitions(config);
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
  const defined = new Set([
    ...config.services.map(({ ID, Name }) => ID || Name),
    ...readRegistrations(fromData).services.map(({ record }) => record.service.ID),
  ]);
  const lost = services.filter(({ ID, Kind }) => !Kind && !defined.has(String(ID)));
  return [
    ...settings.flatMap(([key, next, needed]) =>
      next === needed ? [] : `${key} would be ${next}, but must be ${needed}`,
    ),
    ...lost.map(({ ID }) => `the service ${ID} is neither in Consul's configuration nor in ${fromData}`),
    ...(to.name === 'Proconsul' && config.lanJoin.retryJoin.length === 0
      ? ['the -join file has no retry_join']
      : []),
  ];
}

async function files({ handover: { generated, toData } }: Machine): Promise<string[]> {
  for (let folder of [toData, generated?.folder ?? toData]) {
    while (!existsSync(folder)) folder = dirname(folder);
    accessSync(folder, constants.W_OK);
  }
  return [];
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
  const uses = [
    { what: 'the agent', token: own.agent, need: node },
    ...services.map(({ record: { service, token } }) => ({
      what: `the service ${service.ID}`,
      token,
      need: writing('service', service.Service),
    })),
    ...handover.config.services.map(({ Name = '', Token }) => ({
      what: `the service ${Name}`,
      token: Token || own.configFileServiceRegistration,
      need: writing('service', Name),
    })),
    ...checks
      .filter(({ record }) => record.check.ServiceID === '')
      .map(({ record: { check, token } }) => ({ what: `the check ${check.CheckID}`, token, need: node })),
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

export const isUnreachable = (error: unknown) => error instanceof RequestError && error.status === 0;
