/** Reads request bodies within size limits. */

import type { Readable } from 'node:stream';
import { ConsulError } from '../../shared/errors.ts';
import { ledger } from '../../shared/load/ledger.ts';
import { type BodyLimits, LIGHT_CALLER_BODIES } from '../../shared/load/limits.ts';
import { findHeader, type Incoming } from './message.ts';

const EMPTY_BODY = new Uint8Array(0);

/** Limit on draining an oversized body, as in a gateway. Beyond it, the connection is closed and the response may be lost. */
const MAX_DRAIN_BYTES = 64 * 1024 * 1024;

/** The bodies of all unfinished requests. Above the budget, only small ones are accepted. */
let inFlightBytes = 0;

/**
 * Buffers the body. A single chunk is returned without copying.
 *
 * @param contentLength Content-Length, or undefined if chunked or absent
 * @returns 'too-large' above `limitBytes`, after draining up to `MAX_DRAIN_BYTES`
 * @throws ConsulError if the client aborts or too many bytes are in flight
 */
export function readBody(
  incoming: Incoming,
  contentLength: number | undefined,
  limitBytes: number,
  caller?: { readonly bodyLimits: BodyLimits },
): Promise<Uint8Array | 'too-large'> {
  const isEmpty = contentLength === 0 || (contentLength === undefined && !hasChunkedBody(incoming));
  if (isEmpty) return Promise.resolve(EMPTY_BODY);
  const source = bodyOf(incoming);
  if (source instanceof Uint8Array) return Promise.resolve(source.length > limitBytes ? 'too-large' : source);
  let heldBytes = 0;
  const chunks: Buffer[] = [];
  const arrived = new Promise<Uint8Array | 'too-large'>((resolve, reject) => {
    let length = 0;
    let isRefused = false;
    source.on('data', (chunk: Buffer) => {
      length += chunk.length;
      if (length > limitBytes + MAX_DRAIN_BYTES) resolve('too-large');
      if (length > limitBytes || isRefused) return;
      const { share, smallBytes } = caller?.bodyLimits ?? LIGHT_CALLER_BODIES;
      isRefused = length > smallBytes && inFlightBytes + chunk.length > ledger.uploadBudgetBytes * share;
      if (isRefused) {
        reject(overloadedError());
        return;
      }
      chunks.push(chunk);
      heldBytes += chunk.length;
      inFlightBytes += chunk.length;
    });
    source.on('end', () => {
      if (isAborted(source)) reject(truncatedError());
      else if (length > limitBytes) resolve('too-large');
      else if (!isRefused)
        resolve(chunks.length === 1 && chunks[0] !== undefined ? chunks[0] : Buffer.concat(chunks, length));
    });
    source.on('error', () => reject(truncatedError()));
    source.on('close', () => {
      // Every request emits 'close'. Create the error, with its costly stack trace, only for a truncated
      // body.
      if (!source.readableEnded) reject(truncatedError());
    });
  });
  return arrived.finally(() => {
    // The listeners live as long as the request, and would keep this second copy.
    chunks.length = 0;
    inFlightBytes -= heldBytes;
  });
}

/** An HTTP/2 stream also emits 'end' if the client cancels it or disconnects. */
export function isAborted(source: Readable): boolean {
  return 'aborted' in source && source.aborted === true;
}

/**
 * Counts a body that has arrived until its request ends, which can take seconds even if the client has disconnected.
 *
 * @returns the function to call at that end, once
 */
export function holdBody({ length }: Uint8Array): (() => void) | undefined {
  if (length <= LIGHT_CALLER_BODIES.smallBytes) return undefined;
  inFlightBytes += length;
  return () => {
    inFlightBytes -= length;
  };
}

/** Discards a body that was rejected for its Content-Length. */
export async function drain(incoming: Incoming, contentLength: number): Promise<void> {
  // On a gateway connection, an early response already stops the sender.
  if (contentLength > MAX_DRAIN_BYTES || 'body' in incoming) return;
  await readBody(incoming, contentLength, 0);
}

/** Discards the rest of a body, up to `MAX_DRAIN_BYTES`. Never rejects. */
export function dropRest(incoming: Incoming): Promise<void> {
  if ('body' in incoming || incoming.readableEnded || incoming.destroyed) return Promise.resolve();
  return new Promise((resolve) => {
    let length = 0;
    incoming.on('data', (chunk: Buffer) => {
      length += chunk.length;
      if (length > MAX_DRAIN_BYTES) resolve();
    });
    incoming.on('end', resolve);
    incoming.on('error', resolve);
    incoming.on('close', resolve);
    incoming.resume();
  });
}

/** Iterates over the body's chunks. Stopping early does not close the connection. */
export function bodyChunks(incoming: Incoming): AsyncIterable<Uint8Array> | Iterable<Uint8Array> {
  const source = bodyOf(incoming);
  return source instanceof Uint8Array ? [source] : source.iterator({ destroyOnReturn: false });
}

function bodyOf(incoming: Incoming): Uint8Array | Readable {
  return 'body' in incoming ? incoming.body : incoming;
}

function hasChunkedBody(incoming: Incoming): boolean {
  return findHeader(incoming, 'transfer-encoding') !== undefined;
}

/** The 'too-large' code closes the connection after the response. */
function overloadedError(): ConsulError {
  return new ConsulError('too-large', 503, 'Too many large requests at once, try again later.');
}

function truncatedError(): ConsulError {
  return new ConsulError('bad-request', 400, 'unexpected EOF');
}
