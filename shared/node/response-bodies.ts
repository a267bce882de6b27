/** Sends response bodies so that their readers share the bytes, and each connection copies only a slice. */

import { requestMemory } from '../http/request-memory.ts';
import { LARGE_RESPONSE_BYTES, responseMemory } from '../http/response-memory.ts';

/** A TLS connection has used this much of its output buffer for the handshake. */
export const MIN_SLICE_BYTES = 4 * 1024;
/** With its framing, this fits the smallest output buffer that Node.js allocates. */
export const SMALL_SLICE_BYTES = 15 * 1024;
/** A longer write would delay other requests, and hide a slow reader's progress. */
export const MAX_SLICE_BYTES = 256 * 1024;
/** The part of `requestMemory` beyond which output buffers grow only to `SMALL_SLICE_BYTES`. */
const BUFFER_SHARE = 1 / 16;
/** Buffers never shrink, so they leave this part of the total to the watchers that return after their responses. */
const SPARE_SHARE = 1 / 5;

/** A socket or an HTTP/2 session. */
export interface Encrypting {
  readonly destroyed: boolean;
  readonly encrypted?: boolean | undefined;
  once(event: 'close', listener: () => void): unknown;
}

/** A socket, a response or an HTTP/2 stream. */
interface Closing {
  readonly destroyed: boolean;
  on(event: 'close', listener: () => void): unknown;
  off(event: 'close', listener: () => void): unknown;
}

export interface SliceSink {
  readonly target: Closing;
  /** The size of the next slice, > 0. */
  sliceBytes(leftBytes: number): number;
  write(slice: Uint8Array, written: (error?: Error | null) => void, isLast: boolean): void;
}

/** By length, the latest of the bodies that are being sent. */
const sending = new Map<number, Uint8Array>();
const bufferSizes = new WeakMap<Encrypting, number>();
let bufferedBytes = 0;

/** @returns an equal body that is being sent, if that is worth a comparison, or else the given one */
export function sharedBody(body: Uint8Array): Uint8Array {
  const other = responseMemory.isPlentiful ? undefined : sending.get(body.length);
  return other !== undefined && (other === body || Buffer.compare(other, body) === 0) ? other : body;
}

/** Counts a body until `releaseBody`, and offers it to `sharedBody`. */
export function holdBody(body: Uint8Array): void {
  sending.set(body.length, body);
  responseMemory.hold(body, body.length);
}

export function releaseBody(body: Uint8Array): void {
  responseMemory.release(body);
  if (sending.get(body.length) === body && !responseMemory.isHeld(body)) sending.delete(body.length);
}

/**
 * How many bytes a connection may write at once. Node.js encrypts a write into one buffer, which it keeps until the
 * connection closes. Larger writes are faster, so connections get them while memory allows.
 */
export function writableBytes(connection: Encrypting, wantedBytes: number): number {
  if (wantedBytes <= MIN_SLICE_BYTES || connection.encrypted !== true) return wantedBytes;
  const before = bufferSizes.get(connection) ?? MIN_SLICE_BYTES;
  if (wantedBytes <= before) return wantedBytes;
  const { limitBytes, spareBytes, totalBytes } = requestMemory;
  const hasShare = bufferedBytes + wantedBytes - before <= BUFFER_SHARE * limitBytes;
  const bytes = hasShare ? wantedBytes : Math.min(wantedBytes, SMALL_SLICE_BYTES);
  if (bytes <= before || spareBytes < SPARE_SHARE * totalBytes || connection.destroyed) return before;
  if (before === MIN_SLICE_BYTES) releaseBufferAtClose(connection);
  bufferSizes.set(connection, bytes);
  countBuffer(bytes - before);
  return bytes;
}

/**
 * Whether an HTTP/1.1 connection may write these bytes without `writeSlices`, and so without counting them. With TLS, its
 * output buffer bounds them. Otherwise the kernel usually takes them at once.
 */
export function fitsOneWrite(
  socket: Encrypting & { readonly writableLength: number },
  bytes: number,
): boolean {
  const queuedBytes = socket.writableLength + bytes;
  const maxBytes = socket.encrypted === true ? MAX_SLICE_BYTES : LARGE_RESPONSE_BYTES;
  return queuedBytes <= maxBytes && writableBytes(socket, queuedBytes) === queuedBytes;
}

/** The sink of an HTTP/1.1 connection. */
export function socketSink(socket: Encrypting & Closing, write: SliceSink['write']): SliceSink {
  return {
    target: socket,
    sliceBytes: (leftBytes) => writableBytes(socket, Math.min(leftBytes, MAX_SLICE_BYTES)),
    write,
  };
}

/** Writes one slice at a time. Resolves when the last has been written, or the target has closed. */
export function writeSlices(sink: SliceSink, given: Uint8Array): Promise<void> {
  const { target } = sink;
  if (target.destroyed) return Promise.resolve();
  const body = sharedBody(given);
  holdBody(body);
  return new Promise((resolve) => {
    let at = 0;
    let isFinished = false;
    const finish = (): void => {
      if (isFinished) return;
      isFinished = true;
      target.off('close', finish);
      releaseBody(body);
      resolve();
    };
    const next = (error?: Error | null): void => {
      if (error || isFinished || at >= body.length || target.destroyed) return void finish();
      const start = at;
      at += sink.sliceBytes(body.length - start);
      sink.write(body.subarray(start, at), next, at >= body.length);
    };
    target.on('close', finish);
    next();
  });
}

function releaseBufferAtClose(connection: Encrypting): void {
  connection.once('close', () =>
    countBuffer(MIN_SLICE_BYTES - (bufferSizes.get(connection) ?? MIN_SLICE_BYTES)),
  );
}

function countBuffer(bytes: number): void {
  bufferedBytes += bytes;
  requestMemory.addToTotal(bytes);
}
