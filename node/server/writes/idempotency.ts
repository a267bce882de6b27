/** Idempotent writes: a command with a request ID is applied once, however often it is logged. */

import { badRequest, ConsulError } from '../../../shared/errors.ts';
import {
  EXPIRED_REQUEST_ID,
  parseRequestId,
  REQUEST_ID_HEADER,
  RESULT_NOT_STORED,
  type RequestId,
  UNKNOWN_WRITE_SESSION,
} from '../../../shared/request-id.ts';
import type { Steps } from '../../lib/steps.ts';
import type { Store } from '../../state/store.ts';
import { lookUpWrite, recordWrite, type WriteLookup } from '../../state/write-sessions.ts';
import type { Command } from './commands.ts';

/** The request ID as stored in a command, with the proposer's clock. */
export type OnceField = readonly [session: string, sequence: number, settledBelow: number, nowMs: number];

/** The result of `apply` for a command that was skipped and has no stored result. Plain data. */
interface SkippedWrite {
  readonly notAgain: Exclude<WriteLookup['kind'], 'new' | 'known'>;
}

/** @throws ConsulError 400 if the request ID is malformed */
export function requestIdOf(text: string): RequestId {
  const id = parseRequestId(text);
  if (id === undefined)
    throw badRequest(
      `${REQUEST_ID_HEADER} must be SESSION.SEQUENCE.SETTLED, as described in docs/gateway-routing.md`,
    );
  return id;
}

export function onceField(id: RequestId, nowMs: number): OnceField {
  return [id.session, id.sequence, id.settledBelow, nowMs];
}

/**
 * Applies a command with a `once` field, unless it was applied before.
 *
 * @param apply applies the command itself
 * @returns the new or stored result, or `SkippedWrite`
 */
export function* applyOnce(
  store: Store,
  command: Command,
  index: number,
  apply: () => Steps<unknown>,
): Steps<unknown> {
  // The cast is safe: `onceField` built the field, and the log is checksummed.
  const [session, sequence, settledBelow, nowMs] = command.once as OnceField;
  const id = { session, sequence, settledBelow };
  const lookup = lookUpWrite(store.tables, id);
  if (lookup.kind === 'known') return lookup.result;
  if (lookup.kind !== 'new') return { notAgain: lookup.kind } satisfies SkippedWrite;
  const result = yield* apply();
  recordWrite(store.tables, id, result, index, nowMs);
  return result;
}

/**
 * Looks up a stored result before proposing.
 *
 * @returns undefined if the write has not been applied
 * @throws ConsulError 409
 */
export function storedResultOf(store: Store, id: RequestId): { readonly applied: unknown } | undefined {
  const lookup = lookUpWrite(store.tables, id);
  if (lookup.kind === 'new') return undefined;
  if (lookup.kind === 'known') return { applied: lookup.result };
  throw refusal(lookup.kind);
}

/** @throws ConsulError 409 when `apply` has returned `SkippedWrite` */
export function checkApplied(applied: unknown): unknown {
  if (isNotAgain(applied)) throw refusal(applied.notAgain);
  return applied;
}

function isNotAgain(applied: unknown): applied is SkippedWrite {
  return typeof applied === 'object' && applied !== null && 'notAgain' in applied;
}

function refusal(kind: SkippedWrite['notAgain']): ConsulError {
  switch (kind) {
    case 'unknown-session':
      return new ConsulError('conflict', 409, UNKNOWN_WRITE_SESSION);
    case 'forgotten':
      return new ConsulError('conflict', 409, EXPIRED_REQUEST_ID);
    case 'result-not-kept':
      return new ConsulError('conflict', 409, RESULT_NOT_STORED);
  }
}
