/** Placeholder nodes in the target cluster for agents that have not migrated yet. */

import { type Fields, list } from './contents.ts';

/** The check that the leader maintains for each gossip member. */
export const GOSSIP_CHECK = 'serfHealth';
export const PLACEHOLDER_CHECK = `old-${GOSSIP_CHECK}`;

export function hasAgent({ Checks }: Fields): boolean {
  return list(Checks).some(({ CheckID }) => CheckID === GOSSIP_CHECK);
}

/** Servers of the source cluster that run no other services are not imported. */
export function isOnlyServer({ Services }: Fields): boolean {
  const services = list(Services);
  return services.length > 0 && services.every(({ Service }) => Service === 'consul');
}

/**
 * Builds the placeholder for an agent's node. It has no node ID, so that the agent can take it over. Its
 * `serfHealth` check is renamed, because the leader deregisters nodes that have this check but are not gossip
 * members.
 */
export function placeholderNode(node: Fields): Fields {
  return {
    ...node,
    ID: '',
    Services: list(node.Services).filter(({ Service }) => Service !== 'consul'),
    Checks: list(node.Checks).map((check) =>
      check.CheckID === GOSSIP_CHECK ? { ...check, CheckID: PLACEHOLDER_CHECK } : check,
    ),
  };
}
