/** The cluster page: server health and replication, gossip members, certificate expiry and load. */

import { explain, parseJson } from '../api.ts';
import { useLocalDatacenter } from '../catalog/local-datacenter.ts';
import {
  type Member,
  memberStatus,
  readCertificateExpiry,
  readMembers,
  readServersHealth,
  type ServerRow,
  type ServersHealth,
} from '../cluster/cluster.ts';
import { useRoundTrips } from '../cluster/round-trips.ts';
import { Copy } from '../components/copy.tsx';
import { FilteredList } from '../components/filtered-list.tsx';
import { Ago, Loaded, PageHead, StatusIcon } from '../components/parts.tsx';
import { type Column, Table } from '../components/table.tsx';
import { capitalized, errorIfNoValue, errorUnlessUnsupported, Unread } from '../components/unread.tsx';
import { hostPort, numbers, span } from '../format.ts';
import { useLive, useScope } from '../scope.ts';
import { GatewayConditions } from './cluster-gateways.tsx';
import { ClusterLoadLists } from './cluster-load.tsx';

/** Replication progress is polled more often than other non-blocking endpoints. */
const POLL_INTERVAL_MS = 2000;
/** The same warning threshold as in `proconsul doctor`. */
const CERTIFICATE_DAYS = 30;

export function Cluster() {
  const { dc, href } = useScope();
  const local = useLocalDatacenter();
  const health = useLive(
    // The endpoint responds with 429 if a server is unhealthy.
    {
      path: '/v1/operator/autopilot/health',
      query: { dc },
      acceptedStatus: 429,
      withoutLeader: 'fail',
      everyMs: POLL_INTERVAL_MS,
    },
    (response) => readServersHealth(parseJson(response)),
  );
  const leader = health.value?.servers.find(({ isLeader }) => isLeader);
  return (
    <>
      <PageHead title="Cluster" />
      {health.error !== undefined && explain(health.error).isAboutToken ? (
        <PermissionHint subject="server health" resource="operator" />
      ) : (
        <Loaded live={health}>
          {(found) => (
            <>
              <Quorum health={found} />
              <Table
                caption="Servers"
                columns={SERVER_COLUMNS}
                items={found.servers}
                keyOf={({ id }) => id}
              />
            </>
          )}
        </Loaded>
      )}
      <h2>Members</h2>
      <Loaded live={local}>
        {(name) =>
          name === dc ? (
            <Members leader={leader?.name ?? ''} servers={health.value?.servers} />
          ) : (
            <p class="quiet">
              An agent knows only the members of its own datacenter, which is <b>{name}</b>. See the{' '}
              <a href={href('nodes')}>nodes of {dc}</a>.
            </p>
          )
        }
      </Loaded>
      <h2>Gateways</h2>
      <GatewayConditions ifDenied={<PermissionHint subject="the gateways" resource="operator" />} />
      <h2>Load</h2>
      <ClusterLoadLists ifDenied={<PermissionHint subject="the busiest callers" resource="operator" />} />
    </>
  );
}

/** Names a missing permission. Most users do not need it, so it is not shown as an error. */
function PermissionHint({ subject, resource }: { subject: string; resource: string }) {
  const { openTokenDialog } = useScope();
  return (
    <p class="quiet">
      {capitalized(subject)} could not be read. That requires a token with <code>{resource}:read</code>.{' '}
      <button class="plain" type="button" onClick={openTokenDialog}>
        Sign in
      </button>
    </p>
  );
}

function Quorum({ health: { servers, term, failureTolerance } }: { health: ServersHealth }) {
  const leader = servers.find(({ isLeader }) => isLeader);
  const voters = servers.filter(({ isVoter }) => isVoter).length;
  return (
    <p class="summary quiet">
      {leader !== undefined && (
        <span>
          {leader.name} is the leader in term {numbers.format(term)}
        </span>
      )}
      {failureTolerance > 0 && (
        <span>
          Failure tolerance: {failureTolerance} of {voters} voters
        </span>
      )}
      {failureTolerance === 0 && voters === 1 && <span>A single server cannot tolerate a failure</span>}
      {failureTolerance === 0 && voters > 1 && (
        <strong class="badge critical">Another server failure will lose quorum</strong>
      )}
    </p>
  );
}

const SERVER_COLUMNS: readonly Column<ServerRow>[] = [
  { title: 'Server', width: '26%', cell: (server) => <ServerName {...server} /> },
  { title: 'RPC address', width: '180px', class: 'aside', cell: ({ address }) => <Copy text={address} /> },
  { title: 'Voter', width: '60px', class: 'aside', cell: ({ isVoter }) => (isVoter ? 'yes' : 'no') },
  {
    title: 'Last index',
    width: '110px',
    class: 'number aside',
    cell: ({ lastIndex }) => numbers.format(lastIndex),
  },
  {
    title: 'Lag',
    width: '90px',
    class: 'number aside',
    cell: ({ behind, isLeader }) => (isLeader ? '' : numbers.format(behind)),
  },
  {
    title: 'Last contact',
    width: '100px',
    class: 'number aside',
    cell: ({ lastContact, isLeader }) => (isLeader ? '' : lastContact || 'unreachable'),
  },
  {
    title: 'State',
    class: 'below',
    cell: ({ isHealthy, sinceMs }) => (
      <span class={isHealthy ? 'quiet' : 'badge critical'}>
        {isHealthy ? 'healthy' : 'down or too far behind'} for <Ago timeMs={sinceMs || undefined} />
      </span>
    ),
  },
];

function ServerName({ name, isHealthy, isLeader }: ServerRow) {
  const { href } = useScope();
  return (
    <>
      <StatusIcon status={isHealthy ? 'passing' : 'critical'} />
      <a href={href('nodes', name)}>{name}</a> {isLeader && <span class="kind">leader</span>}
    </>
  );
}

function Members({ leader, servers }: { leader: string; servers: readonly ServerRow[] | undefined }) {
  const { href } = useScope();
  const roundTrip = useRoundTrips();
  const pool = useLive({ path: '/v1/internal/proconsul/pool' }, parseJson);
  const members = useLive({ path: '/v1/agent/members' }, parseJson);
  const columns: readonly Column<Member>[] = [
    {
      title: 'Member',
      width: '26%',
      cell: (member) => (
        <>
          <StatusIcon status={memberStatus(member)} name={member.state} />
          <a href={href('nodes', member.name)}>{member.name}</a>
        </>
      ),
    },
    {
      title: 'Gossip address',
      width: '180px',
      class: 'aside',
      cell: ({ address, port }) => <Copy text={hostPort(address, port)} />,
    },
    { title: 'Role', width: '60px', cell: ({ isServer }) => (isServer ? 'server' : 'client') },
    { title: 'Version', width: '110px', class: 'number aside', cell: ({ version }) => version },
    {
      title: 'Leader RTT',
      width: '190px',
      class: 'number aside',
      cell: ({ name }) => roundTrip(leader, name),
    },
    {
      title: 'State',
      class: 'below',
      cell: (member) => <span class={`badge ${memberStatus(member)}`}>{member.state}</span>,
    },
  ];
  return (
    <Loaded live={members}>
      {(json) => {
        const items = readMembers(json, pool.value);
        // The responding agent is always a member, so an empty list was filtered by ACLs.
        if (items.length === 0) return <PermissionHint subject="members" resource="node" />;
        const gone = items.filter(
          ({ isServer, name, state }) =>
            isServer && state !== 'alive' && servers?.every((each) => each.name !== name),
        );
        return (
          <FilteredList
            items={items}
            search={({ name, address, isServer, state, version }) => ({
              name: [name],
              address: [address],
              role: [isServer ? 'server' : 'client'],
              state: [state],
              version: [version],
            })}
            noun={['member', 'members']}
          >
            {(found) => (
              <>
                {gone.length > 0 && (
                  <p class="note">
                    No longer among the servers: {gone.map(({ name }) => name).join(', ')}. A server is
                    removed when it leaves, and by autopilot after it has failed.
                  </p>
                )}
                <Table
                  caption="Members"
                  columns={columns}
                  items={found}
                  keyOf={({ name, address, port }) => `${name} ${address} ${port}`}
                />
                <Unread of={{ 'the Proconsul versions': errorUnlessUnsupported(errorIfNoValue(pool)) }} />
                <Certificates />
              </>
            )}
          </FilteredList>
        );
      }}
    </Loaded>
  );
}

/**
 * Shows the certificate expiry of the responding agent, if it has certificates and the token can read its
 * metrics.
 */
function Certificates() {
  const metrics = useLive({ path: '/v1/agent/metrics' }, (response) =>
    readCertificateExpiry(parseJson(response)),
  );
  const leftMs = (metrics.value ?? Number.POSITIVE_INFINITY) * 1000;
  if (metrics.error !== undefined) return <Unread of={{ 'certificate expiry': metrics.error }} />;
  if (leftMs === Number.POSITIVE_INFINITY) return null;
  const isSoon = leftMs < CERTIFICATE_DAYS * 86_400_000;
  return (
    <p class={isSoon ? 'badge critical' : 'quiet'}>
      {leftMs <= 0
        ? 'A certificate of this agent has expired.'
        : `This agent’s certificates are valid for ${span(leftMs)}.`}
    </p>
  );
}
