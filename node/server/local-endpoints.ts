/** Operations on this server, its pools or its leadership rather than on the replicated state. */

import { messageOf, refused } from '../../shared/errors.ts';
import type { Coordinate, DatacenterCoordinates } from '../../shared/model/coordinate.ts';
import type { Caller } from '../acl/caller.ts';
import type { AclSettings } from '../acl/explain.ts';
import type { GossipPool } from '../gossip/types.ts';
import type { NodeId, RaftNode } from '../raft/types.ts';
import type { ReadEndpoint, WriteEndpoint } from '../rpc/endpoint.ts';
import {
  aclReplicationStatus,
  aclSettings,
  catalogListDatacenters,
  configEntryHome,
  consumersList,
  coordinateListDatacenters,
  floatingDecline,
  floatingDrain,
  floatingExchange,
  floatingFindings,
  floatingGateway,
  floatingHandOver,
  floatingHeartbeat,
  floatingRecheck,
  gatewayStatus,
  internalEventFire,
  internalKeyringOperation,
  internalKeyringRelay,
  internalRetirements,
  memberConditions,
  memberReport,
  operatorClocks,
  operatorLoad,
  operatorRaftConfiguration,
  operatorRaftRemovePeer,
  operatorServerHealth,
  operatorTransferLeader,
  sessionRenew,
  statusLeader,
  statusPeers,
  statusReplica,
} from '../rpc/endpoints.ts';
import type { ReplicaReport } from '../rpc/replica-report.ts';
import { memberOfPeer, serverMember } from '../rpc/server-members.ts';
import type { Tables } from '../state/tables.ts';
import type { Command } from './commands/commands.ts';
import type { Datacenters } from './datacenters.ts';
import type { Requester } from './handlers.ts';
import { configEntryHomeOf } from './home-routing.ts';
import { toKeyringResult } from './keyring-result.ts';
import { NO_REPLICATION } from './leader/acl-replication.ts';
import type { LeaderDuties } from './leader/leader-duties.ts';
import { notLeader } from './leadership.ts';

/** A read computed on demand. It never blocks and is not cached. */
export interface LiveRead {
  readonly name: string;
  /** If false, any server handles the request. */
  readonly needsLeader: boolean;
  /** If false, the datacenter argument is ignored. */
  readonly isPerDatacenter: boolean;
  /** May return a promise. */
  read(args: never, caller: Caller): unknown;
}

export type Commit = (command: Command) => Promise<unknown>;

/** A write that does not go through the log as one command. */
export interface ServerOperation {
  readonly name: string;
  /** If false, any server handles the request. */
  readonly needsLeader: boolean;
  /** It waits like a blocking query, and a follower repeats it at a new leader like one. */
  readonly isLongPoll?: boolean;
  /** The operation honours idempotency keys, by logging one command through `commit`. */
  readonly takesKey?: true;
  /** See `WriteHandler.ownershipKeys`. They apply also without ACLs. */
  ownershipKeys?(args: never): readonly string[];
  /**
   * @param by the accessor ID of the caller's token, if any
   * @param commit proposes a command with the request's caller and key, on the leader
   * @throws ConsulError, synchronously or as a rejection
   */
  run(args: never, by?: string, commit?: Commit, requester?: Requester): Promise<unknown>;
}

export interface LocalEndpointsOptions {
  readonly datacenter: string;
  readonly primaryDatacenter: string;
  readonly aclSettings: AclSettings;
  readonly raft: RaftNode;
  readonly lan: GossipPool;
  readonly wan: GossipPool | undefined;
  readonly datacenters: Datacenters;
  readonly tables: () => Tables;
  readonly ownReport: () => ReplicaReport;
  /** undefined while this server does not lead. */
  readonly duties: () => LeaderDuties | undefined;
}

const ANY_SERVER = { needsLeader: false, isPerDatacenter: true };
export const LEADER_ONLY = { needsLeader: true, isPerDatacenter: true };
const ANY_DATACENTER = { needsLeader: false, isPerDatacenter: false };
const NO_HEALTH = { Healthy: false, FailureTolerance: 0, Servers: [] };

export function live<Args, Result>(
  { name }: ReadEndpoint<Args, Result>,
  where: Pick<LiveRead, 'isPerDatacenter' | 'needsLeader'>,
  read: (args: Args, caller: Caller) => Result | Promise<Result>,
): LiveRead {
  return { ...where, name, read };
}

export function localReads(options: LocalEndpointsOptions): readonly LiveRead[] {
  const { datacenters, duties, raft, wan } = options;
  return [
    live(statusLeader, ANY_SERVER, () => raft.status().leader?.address ?? ''),
    live(statusPeers, ANY_SERVER, () => raft.status().peers.map(({ address }) => address)),
    live(statusReplica, ANY_SERVER, options.ownReport),
    live(catalogListDatacenters, ANY_DATACENTER, () => datacenters.names()),
    live(coordinateListDatacenters, ANY_DATACENTER, () => datacenterCoordinates(wan)),
    live(operatorRaftConfiguration, LEADER_ONLY, () => raftConfiguration(options)),
    live(aclReplicationStatus, LEADER_ONLY, () => duties()?.replication ?? NO_REPLICATION),
    live(aclSettings, ANY_SERVER, () => options.aclSettings),
    live(configEntryHome, LEADER_ONLY, (entry) => configEntryHomeOf(options, options.tables(), entry)),
    live(operatorServerHealth, LEADER_ONLY, () => duties()?.health() ?? NO_HEALTH),
    live(memberConditions, LEADER_ONLY, () => leading(duties).reports.conditions()),
    live(operatorClocks, LEADER_ONLY, (_, caller) => leading(duties).reports.clocks(caller)),
    live(floatingFindings, LEADER_ONLY, () => duties()?.floating.findings() ?? []),
    live(operatorLoad, LEADER_ONLY, (_, caller) => leading(duties).reports.load(caller)),
    live(internalRetirements, LEADER_ONLY, (_, caller) =>
      leading(duties).reports.consumers.retirements(caller),
    ),
    live(consumersList, LEADER_ONLY, (args, caller) =>
      leading(duties).reports.consumers.list(args.service, caller, args.missing),
    ),
  ];
}

export function operation<Args, Result>(
  { name }: WriteEndpoint<Args, Result>,
  needsLeader: boolean,
  run: (args: Args, by?: string, commit?: Commit) => Promise<Result>,
): ServerOperation {
  return { name, needsLeader, run };
}

export function localOperations(options: LocalEndpointsOptions): readonly ServerOperation[] {
  const { datacenter, duties, lan, raft } = options;
  const reports = () => leading(duties).reports;
  const floating = () => leading(duties).floating;
  return [
    { ...operation(floatingExchange, true, (request) => floating().exchange(request)), isLongPoll: true },
    operation(floatingHeartbeat, true, (heartbeat) => floating().relay(heartbeat)),
    operation(floatingRecheck, true, (recheck) => floating().recheck(recheck)),
    operation(floatingGateway, true, async ({ report }) => {
      floating().gatewayHeard(report);
      return true as const;
    }),
    operation(floatingDrain, true, async ({ node }) => {
      const coordinator = floating();
      await coordinator.drain(node);
      // Its moves fail once the term has ended, so the next leader must make them.
      if (floating() !== coordinator) throw notLeader();
      return true as const;
    }),
    operation(floatingDecline, true, (place) => floating().decline(place)),
    operation(floatingHandOver, true, async ({ node }) => {
      await floating().handOver(node);
      return true as const;
    }),
    operation(memberReport, true, ({ source, report }) => reports().receive(source, report)),
    operation(gatewayStatus, true, ({ IsStopped, Name, TimeMs }) =>
      reports().receive('gateway', {
        name: Name,
        presence: IsStopped ? 'stopped' : 'running',
        ...(TimeMs !== undefined && { wallMs: TimeMs }),
      }),
    ),
    operation(sessionRenew, true, async ({ id }) => leading(duties).renewSession(id)),
    operation(operatorRaftRemovePeer, true, ({ id, address }) => removePeer(raft, id, address)),
    operation(operatorTransferLeader, true, ({ id }) => transferLeader(raft, id)),
    operation(internalEventFire, false, async ({ name, payload }) => fireEvent(lan, name, payload)),
    operation(internalKeyringOperation, false, async ({ operation: wanted, key, relayFactor }) => {
      const result = await lan.keyOperation(wanted, Buffer.from(key, 'base64'), relayFactor);
      return toKeyringResult(result, datacenter, false);
    }),
    operation(internalKeyringRelay, false, async ({ operation: wanted, key, relayFactor, pool }) => {
      const result = await options[pool]?.keyOperation(wanted, Buffer.from(key, 'base64'), relayFactor);
      return result === undefined ? [] : [toKeyringResult(result, datacenter, pool === 'wan')];
    }),
  ];
}

export function leading(duties: LocalEndpointsOptions['duties']): LeaderDuties {
  const current = duties();
  if (current === undefined) throw notLeader();
  return current;
}

/** `LastIndex` is available only on the leader. */
function raftConfiguration({ datacenters, raft, tables }: LocalEndpointsOptions) {
  const { configurationIndex, lastLogIndex, leader, peers, progress, role } = raft.status();
  const servers = datacenters.localServers();
  const rows = peers.map(({ address, id, isVoter }) => {
    const server = memberOfPeer(servers, { address, id });
    // After a restart without a quorum, only the catalog knows the names of the servers that are down.
    const stored = leader === undefined ? tables().nodesById.get(id.toLowerCase())?.node.Node : undefined;
    const LastIndex = id === leader?.id && role === 'leader' ? lastLogIndex : progress.get(id)?.matchIndex;
    return {
      ID: id,
      Node: server?.name ?? stored ?? '(unknown)',
      Address: address,
      Leader: id === leader?.id,
      ProtocolVersion: server?.raftVersion || 'unknown',
      Voter: isVoter,
      ...(LastIndex !== undefined && { LastIndex }),
    };
  });
  return { Servers: rows, Index: configurationIndex };
}

async function removePeer(raft: RaftNode, id: string, address: string): Promise<true> {
  const peer = raft.status().peers.find((known) => (id === '' ? known.address === address : known.id === id));
  if (peer === undefined) {
    const named = id === '' ? `address "${address}"` : `id "${id}"`;
    throw refused(`${named} was not found in the Raft configuration`);
  }
  await raft.changeMembership({ kind: 'remove', id: peer.id });
  return true;
}

async function transferLeader(raft: RaftNode, id: string): Promise<true> {
  if (id !== '' && !raft.status().peers.some((peer) => peer.id === id))
    throw refused(`id "${id}" was not found in the Raft configuration`);
  await raft.transferLeadership(id === '' ? undefined : (id as NodeId));
  return true;
}

function datacenterCoordinates(wan: GossipPool | undefined): DatacenterCoordinates[] {
  const rows = (wan?.members() ?? []).flatMap((member) => {
    const server = serverMember(member);
    const Coord: Coordinate | undefined = wan?.coordinateOf(member.name);
    return server === undefined || Coord === undefined ? [] : [{ server, Coord }];
  });
  return [...Map.groupBy(rows, ({ server }) => server.datacenter)]
    .sort(([a], [b]) => (a < b ? -1 : 1))
    .map(([Datacenter, servers]) => ({
      Datacenter,
      AreaID: 'wan',
      Coordinates: servers.map(({ server, Coord }) => ({ Node: server.name, Segment: '', Coord })),
    }));
}

/** The prefix of user event names in gossip. */
const USER_EVENT_PREFIX = 'consul:event:';

/** @throws ConsulError 500 */
function fireEvent(lan: GossipPool, name: string, payload: Uint8Array): true {
  try {
    lan.fireEvent(USER_EVENT_PREFIX + name, payload, false);
    return true;
  } catch (error) {
    const text = messageOf(error);
    throw refused(`error broadcasting event: ${text}`);
  }
}
