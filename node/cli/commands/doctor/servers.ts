/** The findings about the quorum and the replicas. */

import { isExpiryError } from './certificates.ts';
import { type AgentFacts, ALIVE, FAILED, gauge } from './facts.ts';
import { type FindingKind, perAgent } from './finding.ts';
import { describeMissingVoters } from './voters.ts';

const MEMBER_STATES: Readonly<Record<number, string>> = { [ALIVE]: 'alive', [FAILED]: 'failed' };

export const NO_SERVERS: FindingKind = {
  name: 'no-servers',
  severity: 'problem',
  when: 'No server responds to the queried agent or gateway.',
  remedy:
    "Run `proconsul doctor` on a server. Start the servers if they are down; otherwise check this agent's `retry_join` and its route to their ports 8300 and 8301. If they are lost, see docs/operate/recovery.md.",
  find({ members, serverError }) {
    if (serverError === undefined || isExpiryError(serverError)) return [];
    const servers = members
      .filter(({ Tags }) => Tags.role === 'consul')
      .map(({ Addr, Name, Status }) => `${Name} (${Addr}) ${MEMBER_STATES[Status] ?? 'gone'}`);
    const gossip = servers.length === 0 ? '' : `; gossip reports ${servers.join(', ')}`;
    return [`no server responds (${serverError})${gossip}`];
  },
};

export const NO_LEADER: FindingKind = {
  name: 'no-leader',
  severity: 'problem',
  when: 'The cluster has no leader and cannot accept writes.',
  remedy:
    'Start the voters that are down. If a majority is running, fix any disk or certificate finding, and check the routes between their RPC ports, 8300 by default. If a majority is lost for good, see `operator raft recover` in docs/operate/recovery.md.',
  find({ agents, leader, members, raftServers = [], serverError }) {
    if (leader !== '' || serverError !== undefined || agents.some(isLeader)) return [];
    const voters = describeMissingVoters(raftServers, members);
    return [`the cluster has no leader and cannot accept writes${voters ? `; ${voters}` : ''}`];
  },
};

export const CUT_OFF: FindingKind = {
  name: 'cut-off',
  severity: 'problem',
  when: 'The queried agent knows no leader, although another server leads.',
  remedy:
    'If an election has just ended, try again. Otherwise check that `advertise_addr` of this agent, or of the server that it asks, is an address of that host, and that the leader can reach it at the RPC port, 8300 by default.',
  find({ agents, leader, members }) {
    const [name, leading] = [agents[0], agents.find(isLeader)].map((agent) => agent?.self.Config.NodeName);
    if (leader !== '' || leading === undefined) return [];
    const address = members.find(({ Name }) => Name === name)?.Addr;
    return [
      `${name}${address ? `, which advertises ${address},` : ''} knows no leader, but ${leading} leads`,
    ];
  },
};

function isLeader({ self }: AgentFacts): boolean {
  return self.Stats.consul?.leader === 'true';
}

export const REPLICAS_DIFFER: FindingKind = {
  name: 'replicas-differ',
  severity: 'problem',
  when: "The servers' states differ, and no majority agrees, so none of them repairs itself.",
  remedy:
    'Start any servers that are down. If it persists, choose the state to keep as docs/operate/recovery.md describes.',
  find: ({ agents }) =>
    agents.some((agent) => gauge(agent, 'raft.replica.undecided') === 1)
      ? ['the servers have different states, so answers depend on the server']
      : [],
};

export const REPLICA_DIVERGED: FindingKind = {
  name: 'replica-diverged',
  severity: 'problem',
  when: "A server's state differs from the majority's, and has not been repaired yet.",
  remedy:
    'The server fetches a snapshot by itself. If this persists, check its log and the free disk space of all servers.',
  find: perAgent(
    (agent) => gauge(agent, 'raft.replica.diverged') === 1 && "its state differs from the majority's",
  ),
};

export const SERVER_UNHEALTHY: FindingKind = {
  name: 'server-unhealthy',
  severity: 'problem',
  when: 'A server is down, or too far behind the leader.',
  remedy: 'Check its log and restart it. `proconsul operator raft list-peers` shows its replication lag.',
  find: ({ autopilot }) =>
    Object.values(autopilot?.Servers ?? {}).flatMap(({ Healthy, Name }) =>
      Healthy ? [] : `${Name || 'a server missing from the gossip pool'} is down or far behind`,
    ),
};

export const NO_SPARE_SERVER: FindingKind = {
  name: 'no-spare-server',
  severity: 'problem',
  when: 'The cluster cannot tolerate a server failure.',
  remedy: 'Run three or five healthy servers.',
  find({ autopilot }) {
    const voters = autopilot?.Voters?.length ?? 0;
    if (voters === 0 || (autopilot?.FailureTolerance ?? 0) > 0) return [];
    return [
      voters === 1
        ? 'the cluster has one server and cannot tolerate a failure'
        : `the cluster has ${voters} voters and cannot tolerate a failure`,
    ];
  },
};

export const EVEN_SERVERS: FindingKind = {
  name: 'even-servers',
  severity: 'problem',
  when: 'The number of voters is even, so one of them adds no fault tolerance.',
  remedy: 'Add or remove one server.',
  find({ autopilot }) {
    const voters = autopilot?.Voters?.length ?? 0;
    return voters > 2 && voters % 2 === 0
      ? [`${voters} voters tolerate no more failures than ${voters - 1}`]
      : [];
  },
};

export const MIN_QUORUM_TOO_HIGH: FindingKind = {
  name: 'min-quorum-too-high',
  severity: 'warning',
  when: '`min_quorum` exceeds both three and the number of voters, so a replaced server keeps its vote and counts against the quorum.',
  remedy: 'Run `proconsul operator autopilot set-config -min-quorum=N` with your number of servers.',
  find: ({ autopilot, cleanup }) => {
    const voters = autopilot?.Voters?.length ?? Number.POSITIVE_INFINITY;
    return cleanup?.CleanupDeadServers && cleanup.MinQuorum > Math.max(3, voters)
      ? [`\`min_quorum\` is ${cleanup.MinQuorum}, but the number of voters is ${voters}`]
      : [];
  },
};
