/**
 * Recovers the 413 of an oversized upload. An agent responds to the declared length and closes the connection, and a
 * sender that is still writing may see only the reset.
 */

import type { Clock } from '../../shared/env.ts';
import type { UpstreamResponse } from '../http/message.ts';
import type { RequestKind } from '../http/request-kind.ts';
import { type Transport, UpstreamError, type UpstreamRequest } from './transport.ts';

/** An agent that accepts the length waits for the body, so this delays the error of an upload that broke for another reason. */
const TIMEOUT_MS = 2000;

/** Whether the operation limits the size of its body, and does nothing before it has all of it. */
export function limitsUpload({ operation }: RequestKind): boolean {
  return operation?.otherwise?.[413] !== undefined;
}

/**
 * After a broken upload, declares the same length again and withholds the body, so that nothing is in flight when the agent
 * refuses it.
 *
 * @returns the agent's 413
 * @throws `error` in any other case
 */
export async function refusalAfter(
  error: unknown,
  { clock, transport }: { readonly clock: Clock; readonly transport: Transport },
  url: string,
  request: UpstreamRequest,
): Promise<UpstreamResponse> {
  const length = request.body.kind === 'stream' ? request.body.length : undefined;
  // The probe's first byte must not complete the request.
  if (length === undefined || length <= 1) throw error;
  if (!(error instanceof UpstreamError) || error.kind !== 'broken') throw error;
  const ended = Promise.withResolvers<void>();
  async function* chunks(): AsyncGenerator<Uint8Array> {
    // Some clients send the headers only with the first byte.
    yield new Uint8Array(1);
    await ended.promise;
    // Failing, unlike ending, cannot complete the request on a transport that declares no length.
    throw new Error('the body was withheld');
  }
  const timer = clock.setTimer(TIMEOUT_MS, ended.resolve);
  const response = await transport
    .send(url, { ...request, body: { kind: 'stream', chunks: chunks(), length }, timeoutMs: TIMEOUT_MS })
    // The upload's own error says more.
    .catch(() => undefined);
  timer.cancel();
  ended.resolve();
  if (response?.status !== 413) throw error;
  return response;
}
