/** Writes through a gateway that do not say which host they are meant for. */

/** Set by a gateway, so that the servers decide between simultaneous registrations. */
export const UNIQUE_CHECKS_HEADER = 'x-proconsul-unique-checks';

/**
 * In the leader's pool listing, the index at which it last saw a TTL check take an ID that another node has, or 0. When
 * it changes, a gateway no longer knows whose heartbeats are unambiguous.
 */
export const SHARED_CHECK_HEADER = 'x-proconsul-shared-check-index';

export const AMBIGUOUS_WRITE = 'Ambiguous write: ';

export interface Explanation {
  readonly problem: string;
  readonly remedy: string;
}

export function ambiguityText({ problem, remedy }: Explanation): string {
  return `${AMBIGUOUS_WRITE}${problem}. ${remedy}`;
}

export function takenCheckId(id: string): Explanation {
  return {
    problem: `another service or node has the check ID ${JSON.stringify(id)}`,
    remedy: 'Give each check its own ID, or deregister the other check first.',
  };
}
