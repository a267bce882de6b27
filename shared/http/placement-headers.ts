/** The headers with which a gateway and the agents locate floating services that may be moving. */

/**
 * In an agent's list: the index up to which it has applied its placements. In a gateway's request for a list: the index
 * that the agent should reach first.
 */
export const APPLIED_HEADER = 'x-proconsul-placements-applied';

/** In an agent's list: the index by which a service has recently moved to or from it, or 0. */
export const MOVED_HEADER = 'x-proconsul-placements-moved';

/**
 * Limits a client's request to the floating service that it saw on this node, whose name is percent-encoded. Unlike
 * `X-Proconsul-Node`, it follows a move and never makes the service agent-local, even through an older gateway.
 */
export const ASSIGNED_NODE_HEADER = 'x-proconsul-assigned-node';

/** In `X-Proconsul-Node`, a name that no agent has. The CLI, also that of earlier releases, recognizes a gateway by its 404. */
export const NO_AGENT = '*';

export interface PlacementIndexes {
  readonly applied: number;
  readonly moved: number;
}
