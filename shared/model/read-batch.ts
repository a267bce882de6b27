/** Several reads in one request, for gateways whose platform limits their requests. */

import { int, listOf, optional, struct, text } from './schema.ts';

export const BATCH_PATH = '/v1/internal/proconsul/batch';
export const MAX_BATCH_READS = 100;
/** Limit on the bodies in one response. A read that does not fit gets status 413. */
export const MAX_BATCH_BYTES = 4 * 1024 * 1024;

/** The reads that a batch may contain. Each responds with JSON or plain text. */
export function isBatchable(path: string): boolean {
  return /^\/v1\/(?:catalog\/services$|(?:kv|catalog\/service|health\/service)\/[^?#]*$)/.test(path);
}

/** The response to one read. A blocking query that was still waiting has status 0. */
export const BatchResult = struct('', {
  Status: int(),
  Headers: optional(listOf(text())),
  Body: optional(text()),
});

export interface BatchResult {
  readonly Status: number;
  /** Alternating names and values. */
  readonly Headers?: readonly string[];
  readonly Body?: string;
}
