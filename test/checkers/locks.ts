/** Checks the mutual exclusion of locks. */

/** An interval during which a session certainly held a lock. */
export interface Hold {
  readonly session: string;
  readonly key: string;
  /** The time at which the acquire was acknowledged. */
  readonly from: number;
  /**
   * The last time at which the lock was certainly held: before the release or destroy request, and before the
   * session's earliest possible expiry. The hold is empty if this is not after `from`.
   */
  readonly to: number;
  readonly fencingToken?: number;
}

export interface LockViolation {
  readonly key: string;
  readonly sessions: readonly [string, string];
  readonly text: string;
}

/** @returns a violation for each hold that begins before an earlier one of another session is over, or lacks a higher token */
export function checkLocks(holds: readonly Hold[]): LockViolation[] {
  const violations: LockViolation[] = [];
  for (const [key, ofKey] of Map.groupBy(holds, (hold) => hold.key)) {
    // Track the latest-ending hold so far, and the latest-ending hold of any other session.
    let last: Hold | undefined;
    let lastOfAnother: Hold | undefined;
    const real = ofKey.filter(({ from, to }) => to > from).sort((a, b) => a.from - b.from || a.to - b.to);
    for (const hold of real) {
      if (last !== undefined && (hold.fencingToken ?? Infinity) <= (last.fencingToken ?? 0))
        violations.push({
          key,
          sessions: [last.session, hold.session],
          text: `${key}: fencing token ${hold.fencingToken} follows ${last.fencingToken}`,
        });
      const other = last?.session === hold.session ? lastOfAnother : last;
      if (other !== undefined && other.to > hold.from) violations.push(overlap(key, other, hold));
      if (last === undefined || hold.to > last.to) {
        if (last !== undefined && last.session !== hold.session) lastOfAnother = last;
        last = hold;
      } else if (
        last.session !== hold.session &&
        (lastOfAnother === undefined || hold.to > lastOfAnother.to)
      ) {
        lastOfAnother = hold;
      }
    }
  }
  return violations;
}

function overlap(key: string, first: Hold, second: Hold): LockViolation {
  return {
    key,
    sessions: [first.session, second.session],
    text: `${key}: ${show(second)} while ${show(first)}`,
  };
}

function show({ session, from, to }: Hold): string {
  return `${session} held it from ${from} to ${to}`;
}
