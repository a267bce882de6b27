/** The node list, sorted by health, with round-trip times to the leader. */

import { useMemo } from 'preact/hooks';
import { failureReason } from '../../../shared/health/output-summary.ts';
import type { AgentProduct } from '../../../shared/model/instance-state.ts';
import { parseJson } from '../api.ts';
import { byUrgency, type Health, healthOf, nodeHealthOf, useProduct } from '../catalog/health.ts';
import { useLeader } from '../cluster/leader.ts';
import { useRoundTrips } from '../cluster/round-trips.ts';
import { Copy } from '../components/copy.tsx';
import { FilteredList } from '../components/filtered-list.tsx';
import { EmptyState, Loaded, PageHead, StatusIcon, Until } from '../components/parts.tsx';
import { type Column, Table } from '../components/table.tsx';
import { pluralize } from '../format.ts';
import { isLeaderNode, type NodeEntry, readNodes } from '../model.ts';
import { useLive, useScope } from '../scope.ts';

interface NodeRow extends NodeEntry, Health {
  /** The number of critical instances. */
  readonly failing: number;
}

export function Nodes() {
  const { dc, href } = useScope();
  const leader = useLeader();
  const nodes = useLive({ path: '/v1/internal/ui/nodes', query: { dc } }, (response) =>
    readNodes(parseJson(response)),
  );
  const roundTrip = useRoundTrips();
  const product = useProduct();
  const rows = useMemo(() => assessed(nodes.value ?? [], product), [nodes.value, product]);
  const leading = nodes.value?.find((node) => isLeaderNode(node, leader))?.name ?? '';
  const columns: readonly Column<NodeRow>[] = [
    {
      title: 'Node',
      width: '26%',
      cell: ({ name, state }) => (
        <>
          <StatusIcon status={state} />
          <a href={href('nodes', name)} title={name}>
            {name}
          </a>
          {name === leading && <span class="kind">leader</span>}
        </>
      ),
    },
    { title: 'Address', width: '150px', cell: ({ address }) => <Copy text={address} /> },
    { title: 'Instances', width: '80px', class: 'number aside', cell: ({ instances }) => instances.length },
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
              items={rows}
              search={({ name, address, instances, meta }) => ({
                name: [name],
                address: [address],
                service: instances.map(({ service }) => service),
                meta: meta.flat(),
              })}
              status={(row) => row}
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

/** Sorts by the state of the node's own checks, then by its failing instances. */
function assessed(nodes: readonly NodeEntry[], product: AgentProduct): NodeRow[] {
  return nodes
    .map((node) => ({
      ...node,
      ...nodeHealthOf(node.ownChecks, product),
      failing: node.instances.filter(({ checks }) => healthOf(checks, product).state === 'critical').length,
    }))
    .sort((a, b) => byUrgency(a, b) || b.failing - a.failing);
}

function Failing({ checks: [worst], failing }: NodeRow) {
  if (worst?.state === 'maintenance')
    return (
      <span class="tally maintenance">
        Maintenance: {worst.notes}
        <Until end={worst.end} />
      </span>
    );
  if (worst !== undefined && worst.state !== 'passing')
    return (
      <span class="mono" title={worst.output}>
        {failureReason(worst.output) || worst.name}
      </span>
    );
  return failing === 0 ? null : <span class="quiet">{pluralize(failing, 'instance')} critical</span>;
}
