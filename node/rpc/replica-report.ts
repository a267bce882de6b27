/** A server's report on its copy of the state, which the leader polls. */

import { bool, float, int, listOf, type Static, struct, text } from '../../shared/model/schema.ts';

const ClockReport = struct("A server's wall clock.", {
  wallMs: float('Unix milliseconds.'),
  isSteady: bool('Whether the clock has not jumped recently, or has jumped back.'),
});
export type ClockReport = Static<typeof ClockReport>;

/** It has no ID, because a report needs no token. */
const TokenDoubt = struct('A token that got its TTL from a clock that may have been behind.', {
  createIndex: int('The index of its creation.'),
  createdMs: float('Its original date, in Unix milliseconds.'),
  ageMs: float('The time since then on the monotonic clock.'),
  ttlMs: float('Its TTL.'),
  shiftMs: float('How much later its stored dates are.'),
  lagsMs: listOf(float('How far another clock was ahead at its creation.')),
});
export type TokenDoubt = Static<typeof TokenDoubt>;

export const ReplicaReport = struct('ReplicaReport', {
  condition: text('`ok`, `behind` or `diverged`.'),
  checkpoint: int('The log index of the last checkpoint, or 0 if there was none since the state was loaded.'),
  hash: text('The hash of the state at that checkpoint. Empty while it is being computed.'),
  needsCheckpoint: bool('Whether the state should be compared before the next regular checkpoint.'),
  clock: ClockReport,
  doubtfulTokens: listOf(TokenDoubt, 'Empty unless the server has just stopped leading.'),
});
export type ReplicaReport = Static<typeof ReplicaReport>;
