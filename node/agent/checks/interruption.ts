/** Recognizes a connection that broke during a probe, as it does when the target stops at that moment. */

import type { CheckResult } from './types.ts';

/** The peer closed the connection before its response was complete. */
export class EofError extends Error {}

/** Sets `isInterrupted` on a probe's failure if its error, or that error's cause, is a broken connection. */
export function markIfInterrupted(failure: CheckResult, error: unknown): CheckResult {
  const isInterrupted = error instanceof Error && [error, error.cause].some(isBrokenConnection);
  return isInterrupted ? { ...failure, isInterrupted } : failure;
}

function isBrokenConnection(error: unknown): boolean {
  if (error instanceof EofError) return true;
  return error instanceof Error && 'code' in error && (error.code === 'ECONNRESET' || error.code === 'EPIPE');
}
