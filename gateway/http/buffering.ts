/** Receives the whole of a streamed response, within the memory limit. */

import { ConsulError } from '../../shared/errors.ts';
import { collect } from '../../shared/http/body.ts';
import { MEMORY_EXHAUSTED } from '../../shared/http/request-memory.ts';
import { responseMemory } from '../../shared/http/response-memory.ts';
import { type BufferedResponse, discard, isBuffered, type UpstreamResponse } from './message.ts';

const MAX_PARSED_BYTES = 64 * 1024 * 1024;

/** @returns the response, buffered if its size and the memory allow */
export async function tryBuffering(response: UpstreamResponse, maxBytes: number): Promise<UpstreamResponse> {
  if (isBuffered(response)) return response;
  let heldBytes = response.bufferedBytes ?? 0;
  responseMemory.add(heldBytes);
  try {
    const body = await collect(response.body, maxBytes, (bytes) => {
      heldBytes += bytes;
      responseMemory.add(bytes);
      return responseMemory.fits(0);
    });
    return body instanceof Uint8Array
      ? { ...response, body }
      : { ...response, body, bufferedBytes: heldBytes };
  } finally {
    responseMemory.add(-heldBytes);
  }
}

/** For a response that the gateway itself has to parse. @throws ConsulError if it cannot be buffered */
export async function buffered(response: UpstreamResponse, target: string): Promise<BufferedResponse> {
  const whole = await tryBuffering(response, MAX_PARSED_BYTES);
  if (isBuffered(whole)) return whole;
  discard(whole);
  if ((whole.bufferedBytes ?? 0) <= MAX_PARSED_BYTES)
    throw new ConsulError('rate-limited', 503, MEMORY_EXHAUSTED);
  const text = `The response to ${target.split('?', 1)[0]} exceeds 64 MiB. Select services with service=NAME or tag=TAG.`;
  throw new ConsulError('too-large', 400, text);
}
