/** The failures that callers of a `RaftNode` see. */

import { ConsulError } from '../../../shared/errors.ts';

/** Nothing was appended, so the request can be retried on another server. */
export const notLeader = (text = 'node is not the leader'): ConsulError =>
  new ConsulError('not-leader', 500, text);

/** The entry was appended, but leadership was lost before it was known to be committed. */
export const leadershipLost = (): ConsulError =>
  new ConsulError('outcome-unknown', 500, 'leadership lost while committing log');

export const shuttingDown = (): ConsulError =>
  new ConsulError('shutting-down', 500, 'raft is already shutdown');

export const tooLarge = (bytes: number, limit: number): ConsulError =>
  new ConsulError('too-large', 413, `command of ${bytes} bytes is larger than ${limit} bytes`);

export const overloaded = (text: string): ConsulError => new ConsulError('rate-limited', 503, text);

/** Explains why the server at `claimant` is refused. */
export function duplicateIdText(id: string, holder: string, claimant: string): string {
  return `node ID ${id} belongs to the live server at ${holder}. If ${claimant} is a copy of it, start the copy with its own name and an empty data directory`;
}
