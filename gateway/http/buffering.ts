/** Receives the whole of a streamed response, within the memory limit. */

import { collect } from '../../shared/http/body.ts';
import { fitsResponse } from '../../shared/load/large-reads.ts';
import { ledger } from '../../shared/load/ledger.ts';
import type { ListMemory } from './list-memory.ts';
import { type BufferedResponse, discard, isBuffered, type UpstreamResponse } from './message.ts';

/** @returns the response, buffered if its size and the memory allow */
export async function tryBuffering(response: UpstreamResponse, maxBytes: number): Promise<UpstreamResponse> {
  if (isBuffered(response)) return response;
  const held = ledger.charge('response', response.bufferedBytes);
  try {
    const body = await collect(response.body, maxBytes, (bytes) => {
      held.resize(held.bytes + bytes);
      return fitsResponse(0);
    });
    return body instanceof Uint8Array
      ? { ...response, body }
      : { ...response, body, bufferedBytes: held.bytes };
  } finally {
    held.release();
  }
}

/** For a response that the gateway parses at once. @throws ConsulError 503 if it does not fit */
export async function buffered(
  response: UpstreamResponse,
  target: string,
  memory: ListMemory,
): Promise<BufferedResponse> {
  const whole = await tryBuffering(response, memory.maxBodyBytes);
  if (isBuffered(whole)) return whole;
  discard(whole);
  throw memory.refusal(target.split('?', 1)[0] ?? '');
}
