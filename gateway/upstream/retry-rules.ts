/**
 * Classifies failed attempts by error kind and agent message, following the table in
 * `docs/gateway/routing.md`.
 */

import { errorText, type UpstreamResponse } from '../http/message.ts';
import type { Replay } from './request.ts';
import type { UpstreamErrorKind } from './transport.ts';

export type Failure =
  | { readonly kind: UpstreamErrorKind }
  /** A possibly transient error response, with its message. */
  | { readonly kind: 'answer'; readonly text: string };

/**
 * - `answer`: return the agent's response or a gateway error to the caller.
 * - `elsewhere`: retry on another agent immediately.
 * - `later`: there is no leader; refresh the pool, back off and retry.
 */
export type Verdict = 'answer' | 'elsewhere' | 'later';

/**
 * Errors, without prefixes, that agents return before applying anything. Consul returns the third when gossip
 * has removed a server that Raft still considers the leader.
 */
const NOT_APPLIED: ReadonlySet<string> = new Set([
  'No cluster leader',
  'No known Consul servers',
  'Raft leader not found in server lookup mapping',
  'node is not the leader',
  'leadership transfer in progress',
]);

/** The error prefix used when an agent cannot connect to the server that it forwards to. */
const UNREACHED = /^rpc error getting client: failed to (?:get conn|start stream): /;

/** Transient errors during a leader change. A write that gets one may have been applied. */
const LEADER_CHANGES: ReadonlySet<string> = new Set([
  'Not ready to serve consistent reads',
  'leadership lost while committing log',
  'agent is shutting down',
  'Agent is shutting down',
  'raft is already shutdown',
  'server is not running',
]);

/** The connection to the server that a request was forwarded to broke. Consul reports each layer's own error. */
const BROKEN_FORWARDING =
  /^(?:(?:unexpected )?EOF|stream closed|session shutdown|connection reset|i\/o timeout|(?:(?:read|write) tcp \S+ (?:read: |write: )?)?(?:connection reset by peer|broken pipe|use of closed network connection))$/;

/** Prefixes added by RPC forwarding and, since Consul 1.11, by a failed Raft apply. */
const PREFIXES = /^(?:(?:rpc error making call|raft apply failed|apply failed): )+/;

/** Whether the status can indicate a transient agent error. */
export function isFailure({ status }: UpstreamResponse): boolean {
  return status === 500 || status === 503;
}

export function verdictOf(failure: Failure, replay: Replay): Verdict {
  const isIdempotent = replay === 'always' || replay === 'once';
  switch (failure.kind) {
    case 'abandoned':
      // Only retryable requests are aborted when the leader changes. The retry loop handles disconnected callers.
      return isIdempotent ? 'elsewhere' : 'answer';
    case 'over-limit':
      return 'answer';
    case 'not-sent':
    case 'connection-limit':
      return replay === 'never' ? 'answer' : 'elsewhere';
    case 'broken':
    case 'timeout':
      return isIdempotent ? 'elsewhere' : 'answer';
    case 'answer':
      if (isNotApplied(failure.text)) return replay === 'never' ? 'answer' : 'later';
      return isInterrupted(failure.text) && isIdempotent ? 'later' : 'answer';
  }
}

/** Whether the response reports a missing or changing leader. */
export async function isLeadershipLost(response: UpstreamResponse): Promise<boolean> {
  if (!isFailure(response)) return false;
  const text = await unwrappedError(response);
  return isNotApplied(text) || isInterrupted(text);
}

/** Whether something may have been applied although the attempt failed. */
export function mayHaveApplied(failure: Failure): boolean {
  if (failure.kind === 'answer') return isInterrupted(failure.text);
  return failure.kind !== 'not-sent' && failure.kind !== 'over-limit' && failure.kind !== 'connection-limit';
}

function isInterrupted(text: string): boolean {
  return LEADER_CHANGES.has(text) || BROKEN_FORWARDING.test(text);
}

function isNotApplied(text: string): boolean {
  return NOT_APPLIED.has(text) || UNREACHED.test(text);
}

/** Returns the error message without its wrapping prefixes. */
export async function unwrappedError(response: UpstreamResponse): Promise<string> {
  return (await errorText(response)).trim().replace(PREFIXES, '');
}
