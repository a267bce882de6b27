/** The page for one node: addresses, round-trip times, checks and services. */

import { parseJson } from '../api.ts';
import { healthOf, nodeHealthOf, useProduct } from '../catalog/health.ts';
import { Checks, Instances, useCheckChanges } from '../catalog/instances.tsx';
import { readSessions } from '../catalog/sessions.ts';
import { useLeader, usePeers } from '../cluster/leader.ts';
import { useRoundTrips } from '../cluster/round-trips.ts';
import { Copy } from '../components/copy.tsx';
import { EmptyState, type Fact, Facts, Loaded, PageHead } from '../components/parts.tsx';
import { Unread } from '../components/unread.tsx';
import { NodeMaintenance } from '../instance-editing/node-maintenance.tsx';
import { isLeaderNode, type NodeEntry, readNode, withSidecars } from '../model.ts';
import { type PageProps, useAbsence, useLive, useScope } from '../scope.ts';

export function NodePage({ parts: [name = ''] }: PageProps) {
  const { dc, href } = useScope();
  const path = `/v1/internal/ui/node/${encodeURIComponent(name)}`;
  const node = useLive({ path, query: { dc } }, (response) =>
    response.isFound ? readNode(parseJson(response)) : 'none',
  );
  return (
    <>
      <p class="up">
        <a href={href('nodes')}>‹ Nodes</a>
      </p>
      <PageHead title={name}>
        {typeof node.value === 'object' && <NodeMaintenance node={node.value} />}
      </PageHead>
      <Loaded live={node}>
        {(found) =>
          found === 'none' ? (
            <EmptyState title="No such node">
              The catalog has no node of this name, or the token cannot read it.
            </EmptyState>
          ) : (
            <NodeBody node={found} />
          )
        }
      </Loaded>
    </>
  );
}

function NodeBody({ node }: { node: NodeEntry }) {
  const { href } = useScope();
  const isLeader = isLeaderNode(node, useLeader());
  const roundTrips = useServerDistances(node.name);
  const product = useProduct();
  const { checks: ownChecks } = nodeHealthOf(node.ownChecks, product);
  const instances = withSidecars(node.instances).map((instance) => {
    const health = healthOf(instance.checks, product);
    // The node's checks affect each instance's state, but are listed only once.
    return { ...instance, ...health, checks: health.checks.filter(({ serviceId }) => serviceId !== '') };
  });
  const changes = useCheckChanges([...ownChecks, ...instances.flatMap(({ checks }) => checks)]);
  const sessions = useSessionCount(node.name);
  const syncAbsence = useAbsence('internalPool');
  const addresses = node.taggedAddresses.filter(([, address]) => address !== node.address);
  return (
    <>
      <div class="summary">
        {isLeader && <span class="kind">leader</span>}
        <Copy text={node.address} />
      </div>
      <Checks checks={ownChecks} of="" changes={changes} />
      <Facts facts={[...roundTrips, ...sessions, ...node.meta, ...addresses, ['Node ID', node.id]]} />
      <h2>Services</h2>
      {node.instances.length === 0 ? (
        <p class="quiet">No services are registered on this node, or the token cannot read them.</p>
      ) : (
        <Instances
          instances={instances}
          changes={changes}
          title={({ service, id }) => (
            <>
              <a class="title" href={href('services', service)}>
                {service}
              </a>
              {id !== service && <span class="quiet"> {id}</span>}
            </>
          )}
        />
      )}
      {node.instances.length > 0 && <Unread of={{ 'sync status': syncAbsence }} />}
    </>
  );
}

function useSessionCount(node: string): Fact[] {
  const { dc, href } = useScope();
  const path = `/v1/session/node/${encodeURIComponent(node)}`;
  const { error, value: count } = useLive(
    { path, query: { dc } },
    (response) => readSessions(parseJson(response)).length,
  );
  if (count === undefined && error !== undefined) return [['Sessions', 'could not be read']];
  if (!count) return [];
  const link = `${href('sessions')}?filter=${encodeURIComponent(`node:${node}`)}`;
  return [
    [
      'Sessions',
      <a key="sessions" href={link}>
        {count}
      </a>,
    ],
  ];
}

function useServerDistances(node: string): Fact[] {
  const peers = usePeers();
  const roundTrip = useRoundTrips();
  return (peers.value ?? []).flatMap((peer): Fact[] => {
    const words = roundTrip(node, peer.node);
    return words === '' ? [] : [[`Round trip to ${peer.node}`, words]];
  });
}
