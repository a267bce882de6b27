/** `doctor`: diagnoses a running agent and its servers and suggests remedies. */

import { RequestError } from '../../../../shared/client/transport.ts';
import { messageOf } from '../../../../shared/errors.ts';
import { renderJson } from '../../../../shared/formats/json.ts';
import type { Member } from '../../../../shared/model/agent.ts';
import {
  absenceOf,
  isEndpointUnsupported,
  NOT_IN_CONSUL,
  POOL_PATH,
  reasonOf,
} from '../../../../shared/model/api/support.ts';
import { ID_CONFLICTS_PATH } from '../../../../shared/model/id-conflicts.ts';
import { type ClusterLoad, LOAD_PATH } from '../../../../shared/model/load.ts';
import { type ApiClient, createApiClient } from '../../../cli-runtime/api-client.ts';
import type { CliIo } from '../../../cli-runtime/io.ts';
import { isPoolRestricted } from '../../../lib/restricted-pool.ts';
import { importerState } from '../../../migration/importer-state.ts';
import { readLeftBehind } from '../../../migration/left-behind.ts';
import { CLIENT_FLAGS } from '../../client-command.ts';
import { bool, command as defineCommand, list, text } from '../../command.ts';
import { backupStatus, describeBackup } from './backups.ts';
import { readCatalogDrift } from './catalog-drift.ts';
import { isExpiryError } from './certificates.ts';
import { readUnknownHealth } from './client-faults.ts';
import { readClocks } from './clocks.ts';
import { readFailingLookups } from './consumers.ts';
import { readFailedDatacenters } from './datacenters.ts';
import { readDuplicateIds } from './duplicate-ids.ts';
import type { AgentFacts, ClusterFacts } from './facts.ts';
import { isClusterFailure } from './failed-checks.ts';
import type { FindingKind } from './finding.ts';
import { FINDINGS, WARNINGS } from './findings.ts';
import { readGatewayConditions, readQueriedGateway } from './gateways.ts';
import { readLargeServices } from './large-services.ts';
import { CALLER_OVERLOAD, loadReport } from './load.ts';
import { readOutages } from './outages.ts';
import { readMistakes, registrationNotes } from './registrations.ts';
import { readUnusableTemplates } from './templates.ts';
import { unexamined, unexaminedSettings, verdictOf } from './verdict.ts';
import type { RaftServer } from './voters.ts';

/** Keeps an unreachable server from blocking the report. */
const TIMEOUT_MS = 5000;
/** Client agents that are examined. The others are listed as not checked. */
const MAX_CLIENTS = 256;
/** The findings that the lists of callers and prefixes explain. */
const LOAD_FINDINGS = [CALLER_OVERLOAD.name, 'storage-quota'];

interface Finding {
  readonly Name: string;
  readonly Text: string;
  readonly Remedy: string;
}

/** Records the failure of `work` among the checks that were skipped. */
type OrSkipped = <T>(what: string, work: Promise<T>) => Promise<T | undefined>;

interface PoolAgent {
  readonly id: string;
  readonly node: string;
  readonly role: string;
  readonly status: string;
  readonly version?: string;
  readonly isSyncRefused?: boolean;
  readonly rejectedToken?: string;
  readonly hasLostLogLines?: boolean;
  readonly orphans?: string;
  readonly httpAddress: string;
  readonly httpsAddress: string;
}

export const command = defineCommand({
  synopsis: 'Diagnoses problems with an agent and its cluster',
  usage: `Usage: proconsul doctor [options]

  Checks a running agent, its servers and their hosts: quorum, disks, clocks,
  certificates, gossip, versions, unprotected listeners and settings. Lists
  problems by severity, each with a remedy. The command is read-only.

  Exits with 0 if there are no findings, and with 1 if there are findings or
  the agent could not be queried. Warnings do not change the exit status.
  With ACLs the token needs 'agent:read', 'node:read' and 'operator:read', and
  'service:read' for the warnings about services. Listing the busiest tokens
  needs 'acl:read', and key prefixes 'key:read'.

      $ proconsul doctor -http-addr=https://10.0.0.1:8501 -token-file=management.token`,
  flags: {
    accept: list(
      'Name of a finding that is still printed, but does not change the exit status. Can be repeated.',
    ),
    format: text('Output format: "pretty" or "json".', 'pretty'),
    load: bool(
      'Lists the busiest tokens and addresses and the largest key prefixes, even if nothing is overloaded.',
    ),
    ...CLIENT_FLAGS,
  },
  maxArgs: 0,
  async run({ flags, io, isGiven }) {
    const { accept, format, load: wantsLoad, ...clientFlags } = flags;
    if (format !== 'pretty' && format !== 'json') throw new Error(`Unknown format: ${format}`);
    const known = [...FINDINGS, ...WARNINGS].map(({ name }) => name);
    const unknown = accept.find((name) => !known.includes(name));
    if (unknown !== undefined) throw new Error(`Unknown finding in -accept: ${JSON.stringify(unknown)}`);
    const given = new Map(Object.entries(clientFlags).filter(([name]) => isGiven(name)));
    return diagnose(await createApiClient(given, io), io, format, wantsLoad, accept);
  },
});

/** Prints the report. @returns the exit status */
export async function diagnose(
  client: ApiClient,
  io: CliIo,
  format: 'pretty' | 'json',
  wantsLoad: boolean,
  accepted: readonly string[] = [],
): Promise<number> {
  const gateway = await readQueriedGateway(client, io.clock);
  const { facts, unseen } =
    gateway?.serverError === undefined
      ? await collectFacts(client, io, gateway !== undefined)
      : withoutConnection(gateway.serverError);
  const expiryErrors = [facts.serverError ?? '', ...unseen].filter(isExpiryError);
  const findings = findingsOf(FINDINGS, { ...facts, expiryErrors, gatewayClock: gateway?.clock });
  const warnings = findingsOf(WARNINGS, facts);
  const isHealthy = findings.length === 0;
  const isLoaded = [...findings, ...warnings].some(({ Name }) => LOAD_FINDINGS.includes(Name));
  const load = wantsLoad || isLoaded ? facts.load : undefined;
  unseen.push(...unexamined({ ...facts, gatewayClock: gateway?.clock }), ...unexaminedSettings(facts));
  if (wantsLoad && facts.leader === '') unseen.push('the busiest callers (no leader)');
  const backup = backupStatus(facts);
  if (backup?.kind === 'unknown') unseen.push(`backups (${backup.reason})`);
  const notes = registrationNotes(facts);
  if (format === 'json')
    io.out(
      renderJson(
        {
          Healthy: isHealthy,
          Findings: findings,
          Warnings: warnings,
          Unseen: unseen,
          ...(notes.length > 0 && { Notes: notes }),
          ...(backup?.kind === 'found' && { Backup: { Node: backup.node, AgeSeconds: backup.ageS } }),
          ...(load && { Load: load }),
        },
        true,
      ),
    );
  else io.out(report(findings, warnings, unseen, facts) + (load === undefined ? '' : loadReport(load)));
  return findings.every(({ Name }) => accepted.includes(Name)) ? 0 : 1;
}

function findingsOf(kinds: readonly FindingKind[], facts: ClusterFacts): Finding[] {
  return kinds.flatMap(({ find, name, remedy }) =>
    find(facts).map((Text) => ({ Name: name, Text, Remedy: remedy })),
  );
}

function report(
  findings: readonly Finding[],
  warnings: readonly Finding[],
  unseen: readonly string[],
  facts: ClusterFacts,
): string {
  const describe = (list: readonly Finding[], prefix: string) =>
    list.map(({ Name, Remedy, Text }, i) => {
      const isLast = list[i + 1]?.Name !== Name;
      return `${prefix}${Name}: ${Text}\n${isLast ? `    ${Remedy}\n` : ''}`;
    });
  const lines = describe(findings, '');
  if (lines.length === 0) lines.push(`${verdictOf(facts)}\n`);
  const backup = backupStatus(facts);
  if (backup?.kind === 'found' && !backup.isOld) lines.push(`Backups: ${describeBackup(backup)}.\n`);
  return [
    ...lines,
    ...describe(warnings, 'Warning: '),
    ...registrationNotes(facts).map((note) => `Note: ${note}\n`),
    ...unseen.map((what) => `Not checked: ${what}\n`),
  ].join('');
}

/** @returns the facts, and the checks that were skipped with their reasons */
async function collectFacts(
  client: ApiClient,
  io: CliIo,
  isGateway: boolean,
): Promise<{ facts: ClusterFacts; unseen: string[] }> {
  const unseen: string[] = [];
  const failedChecks: string[] = [];
  let lacksChecks = false;
  let isConsul = false;
  const skip = (what: string, error: unknown): undefined => {
    unseen.push(`${what} (${reasonOf(error)})`);
    isConsul ||= absenceOf(error) === NOT_IN_CONSUL;
    lacksChecks ||= absenceOf(error) !== undefined || isEndpointUnsupported(error);
    if (isClusterFailure(error)) failedChecks.push(what);
  };
  const orSkipped: OrSkipped = (what, work) => work.catch((error: unknown) => skip(what, error));
  const leader = await client.get<string>('/v1/status/leader').catch((error: unknown) => {
    if (error instanceof RequestError && (error.status >= 500 || isExpiryError(error.message))) return error;
    throw error;
  });
  if (leader instanceof RequestError && leader.status === 0) return withoutConnection(leader.message);
  if (leader instanceof RequestError) {
    const facts = await factsWithoutServers(client, leader.reason, io, orSkipped);
    return { facts, unseen: unseen.sort() };
  }
  const [members, pool] = await Promise.all([
    client.get<Member[] | null>('/v1/agent/members'),
    orSkipped('other servers', client.get<PoolAgent[]>(POOL_PATH)),
  ]);
  const duplicates =
    isConsul && leader !== ''
      ? await orSkipped('duplicate IDs', readDuplicateIds(client, isGateway))
      : undefined;
  if (duplicates?.isFiltered)
    unseen.push('duplicate IDs of the nodes and services that the token cannot read');
  const duplicateIds = duplicates?.messages;
  // The catalog of any Consul can be read, but not the settings of an old one.
  const examining = factsOf(client, io, orSkipped);
  const target = await (duplicates ? orSkipped('the agents', examining) : examining);
  if (target === undefined) {
    const unknown = { agents: [], members: [], versions: [], autopilot: undefined };
    return {
      facts: { ...unknown, leader, duplicateIds, failedChecks: ['the agents'] },
      unseen: unseen.sort(),
    };
  }
  const alive = (pool ?? []).filter(({ status }) => status === 'alive');
  const versions = alive.map(({ node, version = '' }) => ({ node, version }));
  const others = alive.filter(({ id, role }) => role === 'server' && id !== target.self.Config.NodeID);
  const clientAt = serverClients(client, target);
  const urls = clientUrls(alive, members ?? []);
  const clients = openClients(client, urls, target, io);
  const servers = await Promise.all(
    others.map((server) => orSkipped(`${server.node} itself`, serverFacts(server, clientAt, io, orSkipped))),
  );
  const outages =
    leader === ''
      ? undefined
      : await orSkipped('the health of services', readOutages(client, io.clock.nowMs()));
  if (outages?.isFiltered) unseen.push('the health of the services that the token cannot read');
  const [autopilot, catalogDrift, hostBound, brokenLinks, large, importer, leftBehind, failingLookups] =
    leader === ''
      ? []
      : await Promise.all([
          orSkipped('the quorum', client.get<ClusterFacts['autopilot']>('/v1/operator/autopilot/state')),
          orSkipped('the catalog', readCatalogDrift(client, io.clock)),
          orSkipped(
            'floating services',
            client.get<ClusterFacts['hostBound']>('/v1/internal/proconsul/host-bound'),
          ),
          orSkipped(
            'links between agents',
            client.get<ClusterFacts['brokenLinks']>('/v1/internal/proconsul/broken-links'),
          ),
          orSkipped('DNS answer sizes', readLargeServices(client, target.self.DebugConfig)),
          orSkipped('the migration from Consul', importerState(client, io)),
          orSkipped('instances left in Consul', readLeftBehind(client)),
          orSkipped('lookups of services', readFailingLookups(client, [...(outages?.down.keys() ?? [])])),
        ]);
  const quorum = await quorumFacts(client, leader, orSkipped);
  const load =
    leader === '' ? undefined : await orSkipped('the busiest callers', client.get<ClusterLoad>(LOAD_PATH));
  if (large?.isFiltered) unseen.push('DNS answer sizes of the services that the token cannot read');
  const [gatewayConditions, mistakes, idConflicts, failedDatacenters, replication] =
    leader === ''
      ? []
      : await Promise.all([
          orSkipped("the gateways' warnings", readGatewayConditions(client)),
          orSkipped('registrations', readMistakes(client, io.clock.nowMs())),
          orSkipped('refused IDs', client.get<ClusterFacts['idConflicts']>(ID_CONFLICTS_PATH)),
          orSkipped(
            'other datacenters',
            readFailedDatacenters((path, query) => getInTime(client, path, query)),
          ),
          target.self.DebugConfig.ACLsEnabled
            ? orSkipped(
                'ACL replication',
                getInTime<ClusterFacts['replication']>(client, '/v1/acl/replication'),
              )
            : undefined,
        ]);
  const readings =
    leader === '' ? undefined : await orSkipped('the clocks', readClocks(client, urls, io.clock));
  if (readings?.absence !== undefined) skip('the clocks of gateways and remote agents', readings);
  const unknownHealth =
    leader === ''
      ? undefined
      : await orSkipped('heartbeats and syncers', readUnknownHealth(client, io.clock.nowMs()));
  const unusableTemplates =
    leader === '' ? undefined : await orSkipped('query templates', readUnusableTemplates(client));
  const syncRefused = alive.filter(({ isSyncRefused }) => isSyncRefused).map(({ node }) => node);
  const timed = new Set(readings?.clocks.map(({ name }) => name)).add(target.self.Config.NodeName);
  const agents = [target, ...servers.filter((server) => server !== undefined), ...(await clients)];
  const examined = new Set(agents.map(({ self }) => self.Config.NodeName));
  return {
    facts: {
      agents,
      leader,
      members: members ?? [],
      versions,
      ...quorum,
      autopilot,
      catalogDrift,
      clocks: readings?.clocks,
      unreachedServers: others.flatMap(({ node }, i) => (servers[i] === undefined ? node : [])),
      unreachedClients: alive.flatMap(({ node, role }) =>
        readings && readings.absence === undefined && role !== 'server' && !timed.has(node) ? node : [],
      ),
      unexaminedClients: alive.flatMap(({ node, role }) =>
        role === 'server' || examined.has(node) ? [] : node,
      ),
      losingLogLines: alive.filter(({ hasLostLogLines }) => hasLostLogLines).map(({ node }) => node),
      gatewayConditions,
      mistakes,
      idConflicts,
      duplicateIds,
      failedDatacenters,
      replication,
      hostBound,
      brokenLinks,
      largeServices: large?.messages,
      unusableTemplates,
      importer,
      leftBehind,
      downServices: outages && [...outages.down.values()],
      failingLookups,
      load,
      syncRefused,
      unknownHealth,
      failedChecks,
      lacksChecks,
      rejectedTokens: alive.flatMap(({ node, rejectedToken: kind }) => (kind ? { node, kind } : [])),
      orphanHolders: alive.filter(({ orphans }) => orphans !== undefined).map(({ node }) => node),
    },
    unseen: unseen.sort(),
  };
}

function withoutConnection(serverError: string): { facts: ClusterFacts; unseen: string[] } {
  return {
    facts: { agents: [], leader: '', serverError, members: [], versions: [], autopilot: undefined },
    unseen: ['the cluster (no TLS connection)'],
  };
}

/** Only a URL with the agent's gossip address is certain to reach that agent. */
function clientUrls(agents: readonly PoolAgent[], members: readonly Member[]): Map<string, string> {
  const hosts = new Map(members.map(({ Addr, Name }) => [Name, Addr.includes(':') ? `[${Addr}]` : Addr]));
  return new Map(
    agents.flatMap(({ httpAddress, httpsAddress, node, role }) => {
      const url = [httpAddress, httpsAddress].find(
        (each) => URL.parse(each)?.hostname === (hosts.get(node) ?? ''),
      );
      return role === 'server' || url === undefined ? [] : [[node, url]];
    }),
  );
}

/** Sends no token, because any member can be a client agent. An unauthenticated API needs none. */
async function openClients(
  client: ApiClient,
  urls: ReadonlyMap<string, string>,
  target: AgentFacts,
  io: CliIo,
): Promise<AgentFacts[]> {
  const others = [...urls].filter(([name]) => name !== target.self.Config.NodeName).slice(0, MAX_CLIENTS);
  const examine = async (name: string, url: string): Promise<AgentFacts[]> => {
    const agent = await client.with({ 'http-addr': url, token: '', 'token-file': '' });
    const facts = await factsOf(agent, io, (_, work) => work);
    return facts.self.Config.NodeName === name ? [facts] : [];
  };
  return (await Promise.all(others.map(([name, url]) => examine(name, url).catch(() => [])))).flat();
}

async function quorumFacts(
  client: ApiClient,
  leader: string,
  orSkipped: OrSkipped,
): Promise<Pick<ClusterFacts, 'cleanup' | 'raftServers'>> {
  if (leader !== '')
    return {
      cleanup: await orSkipped(
        'the autopilot settings',
        getInTime(client, '/v1/operator/autopilot/configuration'),
      ),
    };
  return { raftServers: await orSkipped('the voters', readRaftServers(client)) };
}

async function readRaftServers(client: ApiClient): Promise<RaftServer[]> {
  const raft = await getInTime<{ Servers: RaftServer[] }>(client, '/v1/operator/raft/configuration', {
    stale: true,
  });
  return raft.Servers;
}

/** Any of these reads can fail, because an agent needs a server to resolve a token that it has not cached. */
async function factsWithoutServers(
  client: ApiClient,
  serverError: string,
  io: CliIo,
  orSkipped: OrSkipped,
): Promise<ClusterFacts> {
  const [members, agent] = await Promise.all([
    orSkipped('the members', getInTime<Member[] | null>(client, '/v1/agent/members')),
    orSkipped('the agent itself', factsOf(client, io, orSkipped)),
  ]);
  const agents = agent === undefined ? [] : [agent];
  return { agents, leader: '', serverError, members: members ?? [], versions: [], autopilot: undefined };
}

type ServerClients = (id: string, url: string) => Promise<ApiClient>;

/** In a restricted pool, the token goes only to the host at which a server votes. Any member can claim to be a server. */
function serverClients(client: ApiClient, { self }: AgentFacts): ServerClients {
  let restriction: Promise<RaftServer[] | undefined> | undefined;
  return async (id, url) => {
    restriction ??= isPoolRestricted(client, self.DebugConfig).then((isRestricted) =>
      isRestricted ? readRaftServers(client) : undefined,
    );
    const servers = await restriction;
    const votesThere = ({ Address, ID, Voter }: RaftServer): boolean =>
      Voter && ID === id && new URL(`http://${Address}`).hostname === new URL(url).hostname;
    if (servers !== undefined && !servers.some(votesThere))
      throw new Error(`tokens are restricted to chosen agents, and ${url} is not on a voter's host`);
    return client.with({ 'http-addr': url });
  };
}

/**
 * Uses the first address that responds with the server's node ID. A loopback address may reach a different,
 * local agent.
 */
async function serverFacts(
  { httpAddress, httpsAddress, id }: PoolAgent,
  clientAt: ServerClients,
  io: CliIo,
  orSkipped: OrSkipped,
): Promise<AgentFacts> {
  const reasons: string[] = [];
  for (const address of [httpsAddress, httpAddress].filter(Boolean)) {
    try {
      const facts = await factsOf(await clientAt(id, address), io, orSkipped);
      if (facts.self.Config.NodeID === id) return facts;
      reasons.push(`${address} reaches a different agent from this host`);
    } catch (error) {
      reasons.push(messageOf(error));
    }
  }
  throw new Error(reasons.join('; ') || 'no HTTP address advertised');
}

async function factsOf(client: ApiClient, io: CliIo, orSkipped: OrSkipped): Promise<AgentFacts> {
  const self = await getInTime<AgentFacts['self']>(client, '/v1/agent/self');
  if (self.DebugConfig?.TLS === undefined)
    throw new Error(
      `${self.Config.NodeName} does not report its TLS configuration; Consul before 1.12 is not supported`,
    );
  const metrics = await getInTime<AgentFacts['metrics']>(client, '/v1/agent/metrics');
  const sentMs = io.clock.nowMs();
  const host = await orSkipped(
    `the disk space and clock of ${self.Config.NodeName}`,
    getInTime<AgentFacts['host']>(client, '/v1/agent/host'),
  );
  const receivedMs = io.clock.nowMs();
  const clock = host && {
    aheadMs: Number(host.CollectionTime) / 1e6 - (sentMs + receivedMs) / 2,
    errorMs: (receivedMs - sentMs) / 2,
  };
  return { self, metrics, host, clock };
}

async function getInTime<T>(
  client: ApiClient,
  path: string,
  query: Record<string, boolean | string> = {},
): Promise<T> {
  return (await client.read<T>(path, query, { signal: AbortSignal.timeout(TIMEOUT_MS) })).value;
}
