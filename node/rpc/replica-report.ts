/** A server's report on its copy of the state, which the leader polls. */

import { bool, float, int, type Static, struct, text } from '../../shared/model/schema.ts';

const ClockReport = struct("A server's wall clock.", {
  wallMs: float('Unix milliseconds.'),
  isSteady: bool('Whether the clock has not jumped recently, or has jumped back.'),
});
export type ClockReport = Static<typeof ClockReport>;

export const ReplicaReport = struct('ReplicaReport', {
  condition: text('`ok`, `behind` or `diverged`.'),
  checkpoint: int('The log index of the last checkpoint, or 0 if there was none since the state was loaded.'),
  hash: text('The hash of the state at that checkpoint. Empty while it is being computed.'),
  needsCheckpoint: bool('Whether the state should be compared before the next regular checkpoint.'),
  clock: ClockReport,
});
export type ReplicaReport = Static<typeof ReplicaReport>;
