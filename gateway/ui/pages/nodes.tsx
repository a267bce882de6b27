/** The node list, sorted by health, with round-trip times to the leader. */

import { parseJson } from '../api.ts';
import { Copy } from '../copy.tsx';
import { FilteredList } from '../filtered-list.tsx';
import { pluralize, severity, worstStatus } from '../format.ts';
import { useLeader } from '../leader.ts';
import { healthOf, isLeaderNode, type NodeEntry, readNodes } from '../model.ts';
import { EmptyState, Loaded, PageHead, StatusIcon } from '../parts.tsx';
import { useRoundTrips } from '../round-trips.ts';
import { useLive, useScope } from '../scope.ts';
import { type Column, Table } from '../table.tsx';

export function Nodes() {
  const { dc, href } = useScope();
  const leader = useLeader();
  const nodes = useLive({ path: '/v1/internal/ui/nodes', query: { dc } }, (response) =>
    readNodes(parseJson(response)).sort((a, b) => nodeSeverity(b) - nodeSeverity(a)),
  );
  const roundTrip = useRoundTrips();
  const leading = nodes.value?.find((node) => isLeaderNode(node, leader))?.name ?? '';
  const columns: readonly Column<NodeEntry>[] = [
    {
      title: 'Node',
      width: '26%',
      cell: ({ name, ownChecks }) => (
        <>
          <StatusIcon status={worstStatus(healthOf(ownChecks))} />
          <a href={href('nodes', name)} title={name}>
            {name}
          </a>
          {name === leading && <span class="kind">leader</span>}
        </>
      ),
    },
    { title: 'Address', width: '150px', cell: ({ address }) => <Copy text={address} /> },
    { title: 'Services', width: '80px', class: 'number aside', cell: ({ instances }) => instances.length },
    {
      title: 'Leader RTT',
      width: '90px',
      class: 'number aside',
      cell: ({ name }) => roundTrip(leading, name),
    },
    { title: 'Failures', class: 'below', cell: (node) => <Failing {...node} /> },
  ];
  return (
    <>
      <PageHead title="Nodes" />
      <Loaded live={nodes}>
        {(entries) =>
          entries.length === 0 ? (
            <EmptyState
              title="No nodes"
              command="proconsul agent -data-dir=/var/lib/proconsul -retry-join=ADDRESS"
            >
              The catalog has no nodes, or the token cannot read them. Add an agent to the cluster:
            </EmptyState>
          ) : (
            <FilteredList
              items={entries}
              search={({ name, address, instances, meta }) => ({
                name: [name],
                address: [address],
                service: instances.map(({ service }) => service),
                meta: meta.flat(),
              })}
              status={({ ownChecks }) => worstStatus(healthOf(ownChecks))}
              noun={['node', 'nodes']}
            >
              {(found) => (
                <Table caption="Nodes" columns={columns} items={found} keyOf={({ name }) => name} />
              )}
            </FilteredList>
          )
        }
      </Loaded>
    </>
  );
}

/** The sort key of a node. Node checks take precedence, and service checks break ties. */
function nodeSeverity({ ownChecks, checks }: NodeEntry): number {
  return severity(worstStatus(healthOf(ownChecks))) + severity(worstStatus(healthOf(checks))) / 10;
}

function Failing({ ownChecks, instances }: NodeEntry) {
  const own = ownChecks.find(({ status }) => status !== 'passing');
  if (own !== undefined)
    return <span class="mono">{own.output.trimStart().split('\n', 1)[0] || own.name}</span>;
  const failing = instances.filter(({ checks }) => worstStatus(healthOf(checks)) === 'critical').length;
  return failing === 0 ? null : <span class="quiet">{pluralize(failing, 'service')}</span>;
}
