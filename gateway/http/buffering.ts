/** Receives the whole of a streamed response, within the memory limit. */

import { ConsulError } from '../../shared/errors.ts';
import { collect } from '../../shared/http/body.ts';
import { responseMemory } from '../../shared/http/response-memory.ts';
import { type BufferedResponse, discard, isBuffered, type UpstreamResponse } from './message.ts';

/** A larger response takes so long to receive that coalesced callers are better off with requests of their own. */
const MAX_BYTES = 32 * 1024 * 1024;

/** @returns the response, buffered if its size and the memory allow */
export async function tryBuffering(response: UpstreamResponse): Promise<UpstreamResponse> {
  if (isBuffered(response)) return response;
  let heldBytes = response.bufferedBytes ?? 0;
  responseMemory.add(heldBytes);
  try {
    const body = await collect(response.body, MAX_BYTES, (bytes) => {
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
  const whole = await tryBuffering(response);
  if (isBuffered(whole)) return whole;
  discard(whole);
  const text = `The response to ${target.split('?', 1)[0]} is larger than 32 MiB, or than the gateway's free memory.`;
  throw new ConsulError('too-large', 500, text);
}
