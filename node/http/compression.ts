/**
 * Response gzip. Shared bodies are compressed once, large ones off the main thread, and streamed ones
 * incrementally.
 */

import { pipeline } from 'node:stream';
import { promisify } from 'node:util';
import { createGzip, gzip, gzipSync } from 'node:zlib';
import type { MaybePromise } from '../../shared/async/maybe-promise.ts';
import { compactBytes } from '../../shared/http/body.ts';
import { bodyFrom, ChunkedBody, chunksOf, type JsonBody } from '../rpc/chunked-body.ts';

/** Compressing smaller bodies costs more than it saves. */
const MIN_GZIP_BYTES = 1400;
const ASYNC_FROM_BYTES = 32 * 1024;

/** Favors speed over ratio: responses are short-lived and mostly local. */
const OPTIONS = { level: 1 };

const gzipAsync = promisify<Uint8Array, { level: number }, Buffer>(gzip);

/** Keyed by body identity. The render cache shares bodies among callers and controls their lifetime. */
const compressed = new WeakMap<Uint8Array, MaybePromise<Uint8Array>>();
const compressedTexts = new WeakMap<ChunkedBody, Promise<ChunkedBody>>();

/** Whether an Accept-Encoding header names gzip with a quality above 0. */
export function acceptsGzip(header: string | undefined): boolean {
  if (header === undefined) return false;
  if (header === 'gzip') return true;
  const lower = header.toLowerCase();
  if (!lower.includes('gzip')) return false;
  if (!lower.includes('q=')) return lower.split(',').some((coding) => coding.trim() === 'gzip');
  return lower.split(',').some((entry) => {
    const [coding, ...parameters] = entry.split(';').map((part) => part.trim());
    if (coding !== 'gzip') return false;
    const quality = parameters.find((parameter) => parameter.startsWith('q='));
    return quality === undefined || Number(quality.slice(2)) > 0;
  });
}

/** Compresses a body, synchronously unless it is large. Returns undefined if it is too small to compress. */
export function gzipBody(body: JsonBody | string): MaybePromise<JsonBody> | undefined {
  if (body instanceof ChunkedBody) {
    const text = compressedTexts.get(body) ?? gzipText(body);
    compressedTexts.set(body, text);
    return text;
  }
  const bytes = typeof body === 'string' ? Buffer.from(body, 'utf8') : body;
  if (bytes.length < MIN_GZIP_BYTES) return undefined;
  const cached = compressed.get(bytes);
  if (cached !== undefined) return cached;
  // The default output buffer is 16 KiB, even for a small body.
  if (bytes.length < ASYNC_FROM_BYTES)
    return remember(bytes, gzipSync(bytes, { ...OPTIONS, chunkSize: bytes.length >> 1 }));
  // One change wakes all watchers before the first result is ready.
  const pending = gzipAsync(bytes, OPTIONS).then((result) => remember(bytes, result));
  compressed.set(bytes, pending);
  pending.catch(() => compressed.delete(bytes));
  return pending;
}

function gzipText(text: ChunkedBody): Promise<ChunkedBody> {
  const packed = pipeline(chunksOf(text), createGzip(OPTIONS), () => undefined);
  return bodyFrom(packed, text.leave !== undefined);
}

function remember(bytes: Uint8Array, result: Buffer): Uint8Array {
  const compact = compactBytes(result);
  compressed.set(bytes, compact);
  return compact;
}
