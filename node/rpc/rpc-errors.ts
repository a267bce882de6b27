/** RPC transport errors, and the rules for retrying. */

import { ConsulError } from '../../shared/errors.ts';

/** The peer could not be reached, or the request never left this process: nothing was applied. */
export function unreachable(reason: string, cause?: unknown): ConsulError {
  const text = `rpc error getting client: failed to get conn: ${reason}`;
  return new ConsulError('outcome-unknown', 500, text, { applied: 'no', cause });
}

/** The connection closed after the request was sent, so the outcome is unknown. */
export function connectionLost(reason: string, cause?: unknown): ConsulError {
  return new ConsulError('outcome-unknown', 500, `rpc error making call: ${reason}`, {
    applied: 'unknown',
    cause,
  });
}

/** Whether the peer rather than the operation failed, so that another server may succeed. */
export function isTransportFailure(error: ConsulError): boolean {
  return error.code === 'outcome-unknown' || error.code === 'shutting-down';
}

/** Whether a write was interrupted, by a lost connection or lost leadership, and may or may not have been applied. */
export function wasInterrupted(error: unknown): boolean {
  return error instanceof ConsulError && isTransportFailure(error) && error.applied !== 'no';
}

/** A `keyed-write` has an idempotency key. */
export type RetryKind = 'read' | 'write' | 'keyed-write';

/**
 * Whether to retry after a leadership or transport error. A write without a key is retried only if it was certainly not
 * applied.
 */
export function mayRetry(error: ConsulError, kind: RetryKind): boolean {
  switch (error.code) {
    case 'no-leader':
    case 'not-leader':
      return true;
    case 'outcome-unknown':
    case 'shutting-down':
      return kind !== 'write' || error.applied === 'no';
    default:
      return false;
  }
}
