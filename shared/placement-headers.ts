/** The headers with which a gateway and the agents locate floating services that may be moving. */

/**
 * In an agent's list: the index up to which it has applied its placements. In a gateway's request for a list: the index
 * that the agent should reach first.
 */
export const APPLIED_HEADER = 'x-proconsul-placements-applied';

/** In an agent's list: the index by which a service has recently moved to or from it, or 0. */
export const MOVED_HEADER = 'x-proconsul-placements-moved';

export interface PlacementIndexes {
  readonly applied: number;
  readonly moved: number;
}
