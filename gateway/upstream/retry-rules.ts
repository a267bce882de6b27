/** What to do with a failed attempt: the table of `docs/gateway-routing.md`, and the texts by which agents say what went wrong. */

import { errorText, type UpstreamResponse } from '../http/message.ts';
import type { Replay } from './request.ts';
import type { UpstreamErrorKind } from './transport.ts';

export type Failure =
  | { readonly kind: UpstreamErrorKind }
  /** An answer that may pass, with its text. */
  | { readonly kind: 'answer'; readonly text: string };

/**
 * - `answer`: the caller gets what there is: the agent's answer, or an error of the gateway.
 * - `elsewhere`: try another agent at once.
 * - `later`: nobody leads just now; find out who does, pause, then try again.
 */
export type Verdict = 'answer' | 'elsewhere' | 'later';

/**
 * Texts that an agent sends before it did anything, without what stands before them. The third is what Consul says
 * while its gossip has already given up the leader that its Raft still believes in.
 */
const NOT_APPLIED: ReadonlySet<string> = new Set([
  'No cluster leader',
  'No known Consul servers',
  'Raft leader not found in server lookup mapping',
  'node is not the leader',
  'leadership transfer in progress',
]);

/** Text that an agent begins with when it could not even reach the one that it forwards to. */
const UNREACHED = 'rpc error getting client: failed to get conn: ';

/** Texts that a read may meet while the leader changes; a write with them may have been applied. */
const LEADER_CHANGES: ReadonlySet<string> = new Set([
  'Not ready to serve consistent reads',
  'leadership lost while committing log',
  'EOF',
  'stream closed',
  'agent is shutting down',
  'Agent is shutting down',
  'raft is already shutdown',
  'server is not running',
]);

/** What stands before the reason when a server was asked by another one, and since Consul 1.11 when the log has refused a write. */
const PREFIXES = /^(?:(?:rpc error making call|raft apply failed|apply failed): )+/;

/** Statuses with which agents tell of trouble that may pass. */
export function isFailure({ status }: UpstreamResponse): boolean {
  return status === 500 || status === 503;
}

export function verdictOf(failure: Failure, replay: Replay): Verdict {
  const isIdempotent = replay === 'always' || replay === 'once';
  switch (failure.kind) {
    case 'abandoned':
      // Only what may be repeated is given up on a dead agent; a caller that left is not served by anyone.
      return isIdempotent ? 'elsewhere' : 'answer';
    case 'not-sent':
      return replay === 'never' ? 'answer' : 'elsewhere';
    case 'broken':
    case 'timeout':
      return isIdempotent ? 'elsewhere' : 'answer';
    case 'answer':
      if (isNotApplied(failure.text)) return replay === 'never' ? 'answer' : 'later';
      return LEADER_CHANGES.has(failure.text) && isIdempotent ? 'later' : 'answer';
  }
}

/** Whether an answer says that the agent knows no leader or is not it. */
export async function isLeadershipLost(response: UpstreamResponse): Promise<boolean> {
  if (!isFailure(response)) return false;
  const text = await bareText(response);
  return isNotApplied(text) || LEADER_CHANGES.has(text);
}

/** Whether something may have been applied although the attempt failed. */
export function mayHaveApplied(failure: Failure): boolean {
  return failure.kind === 'answer' ? LEADER_CHANGES.has(failure.text) : failure.kind !== 'not-sent';
}

function isNotApplied(text: string): boolean {
  return NOT_APPLIED.has(text) || text.startsWith(UNREACHED);
}

/** The reason that a short answer gives. */
export async function bareText(response: UpstreamResponse): Promise<string> {
  return (await errorText(response)).trim().replace(PREFIXES, '');
}
