/** Short fixed sequences of faults, for the test suite. */

import type { FaultStep } from './faults.ts';

export const SCRIPTS: Readonly<Record<string, readonly FaultStep[]>> = {
  /** Process faults: kill the leader, pause it until another is elected, then kill all servers. */
  processes: [
    { faults: [], holdMs: 0, restMs: 0, restWrites: 20 },
    { faults: [{ kind: 'kill', victims: 'leader' }], holdMs: 1200, restMs: 500, restWrites: 20 },
    { faults: [{ kind: 'pause', victims: 'leader' }], holdMs: 2500, restMs: 500, restWrites: 20 },
    { faults: [{ kind: 'kill', victims: 'all' }], holdMs: 200, restMs: 500, restWrites: 20 },
  ],
  /** Network faults: isolate the leader, drop its incoming packets, then separate it from one follower. */
  network: [
    { faults: [], holdMs: 0, restMs: 0, restWrites: 20 },
    {
      faults: [{ kind: 'cut', cut: 'isolate', victims: 'leader' }],
      holdMs: 3000,
      restMs: 500,
      restWrites: 20,
    },
    { faults: [{ kind: 'cut', cut: 'deaf', victims: 'leader' }], holdMs: 2500, restMs: 500, restWrites: 20 },
    { faults: [{ kind: 'cut', cut: 'apart', victims: 'leader' }], holdMs: 1500, restMs: 500, restWrites: 20 },
  ],
};
