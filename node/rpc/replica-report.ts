/** A server's report on its copy of the state, which the leader polls. */

import { bool, int, type Static, struct, text } from '../../shared/model/schema.ts';

export const ReplicaReport = struct('ReplicaReport', {
  condition: text('`ok`, `behind` or `diverged`.'),
  checkpoint: int('The log index of the last checkpoint, or 0 if there was none since the state was loaded.'),
  hash: text('The hash of the state at that checkpoint. Empty while it is being computed.'),
  needsCheckpoint: bool('Whether the state should be compared before the next regular checkpoint.'),
});
export type ReplicaReport = Static<typeof ReplicaReport>;
