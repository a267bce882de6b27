/** Short fixed sequences of faults, for the test suite. */

import type { FaultStep } from './faults.ts';

/** More than the clients have in flight, so a fault that stops the leader lasts until its successor serves. */
const PROGRESS = { writes: 20 };
const NONE = { writes: 0 };
const SLOW_DISKS = { kind: 'slow', victims: 'all' } as const;

export const SCRIPTS: Readonly<Record<string, readonly FaultStep[]>> = {
  /** Process faults: kill the leader, pause it until another is elected, then kill all servers twice. */
  processes: [
    { faults: [], hold: NONE, rest: PROGRESS },
    { faults: [{ kind: 'kill', victims: 'leader' }], hold: PROGRESS, rest: PROGRESS },
    { faults: [{ kind: 'pause', victims: 'leader' }], hold: PROGRESS, rest: PROGRESS },
    { faults: [{ kind: 'kill', victims: 'all' }], hold: { denials: 1 }, rest: PROGRESS },
    { faults: [{ kind: 'kill', victims: 'all' }], hold: NONE, rest: PROGRESS },
  ],
  /** Slow down all disks, first alone and then while the leader is killed. */
  disks: [
    { faults: [], hold: NONE, rest: PROGRESS },
    { faults: [SLOW_DISKS], keepsLeader: true, hold: PROGRESS, rest: PROGRESS },
    { faults: [SLOW_DISKS, { kind: 'kill', victims: 'leader' }], hold: PROGRESS, rest: PROGRESS },
  ],
  /** Network faults: isolate the leader, drop its incoming packets, then separate it from one follower. */
  network: [
    { faults: [], hold: NONE, rest: PROGRESS },
    { faults: [{ kind: 'cut', cut: 'isolate', victims: 'leader' }], hold: PROGRESS, rest: PROGRESS },
    { faults: [{ kind: 'cut', cut: 'deaf', victims: 'leader' }], hold: PROGRESS, rest: PROGRESS },
    // Writes continue, and this many outlast the follower's election timeout.
    { faults: [{ kind: 'cut', cut: 'apart', victims: 'leader' }], hold: { writes: 150 }, rest: PROGRESS },
  ],
};
