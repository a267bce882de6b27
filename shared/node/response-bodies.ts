/** Sends response bodies so that their readers share the bytes, and each connection copies only a slice. */

import type { Socket } from 'node:net';
import { isResponseMemoryPlentiful } from '../load/large-reads.ts';
import { ledger } from '../load/ledger.ts';
import { LARGE_RESPONSE_BYTES, LEVELS } from '../load/limits.ts';
import { connectionOf } from './connection.ts';

/** A TLS connection has used this much of its output buffer for the handshake. */
export const MIN_SLICE_BYTES = 4 * 1024;
/** With its framing, this fits the smallest output buffer that Node.js allocates. */
export const SMALL_SLICE_BYTES = 15 * 1024;
/** A longer write would delay other requests, and hide a slow reader's progress. */
export const MAX_SLICE_BYTES = 256 * 1024;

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

/** @returns an equal body that is being sent, if that is worth a comparison, or else the given one */
export function sharedBody(body: Uint8Array): Uint8Array {
  const other = isResponseMemoryPlentiful() ? undefined : sending.get(body.length);
  return other !== undefined && (other === body || Buffer.compare(other, body) === 0) ? other : body;
}

/** Counts a body, and offers it to `sharedBody`. @returns the release, to call once */
export function holdBody(body: Uint8Array): () => void {
  sending.set(body.length, body);
  const release = ledger.share('response', body, body.length);
  return () => {
    release();
    if (sending.get(body.length) === body && ledger.sharedBytes(body) === 0) sending.delete(body.length);
  };
}

/**
 * How many bytes a connection may write at once. Node.js encrypts a write into one buffer, which it keeps until the
 * connection closes. Larger writes are faster, so connections get them while memory allows.
 */
export function writableBytes(socket: Socket, wantedBytes: number): number {
  if (wantedBytes <= MIN_SLICE_BYTES || !('encrypted' in socket)) return wantedBytes;
  const connection = connectionOf(socket);
  const before = MIN_SLICE_BYTES + connection.bytesOf('tlsBuffer');
  if (wantedBytes <= before) return wantedBytes;
  const hasShare = ledger.fitsShare('tlsBuffer', wantedBytes - before);
  const bytes = hasShare ? wantedBytes : Math.min(wantedBytes, SMALL_SLICE_BYTES);
  if (bytes <= before || !ledger.fits(0, LEVELS.tlsBuffer) || socket.destroyed) return before;
  connection.add('tlsBuffer', bytes - before);
  return bytes;
}

/**
 * Whether an HTTP/1.1 connection may write these bytes without `writeSlices`, and so without counting them. With TLS, its
 * output buffer bounds them. Otherwise the kernel usually takes them at once.
 */
export function fitsOneWrite(socket: Socket, bytes: number): boolean {
  const queuedBytes = socket.writableLength + bytes;
  const maxBytes = 'encrypted' in socket ? MAX_SLICE_BYTES : LARGE_RESPONSE_BYTES;
  return queuedBytes <= maxBytes && writableBytes(socket, queuedBytes) === queuedBytes;
}

/** The sink of an HTTP/1.1 connection. */
export function socketSink(socket: Socket, write: SliceSink['write']): SliceSink {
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
  const release = holdBody(body);
  return new Promise((resolve) => {
    let at = 0;
    let isFinished = false;
    const finish = (): void => {
      if (isFinished) return;
      isFinished = true;
      target.off('close', finish);
      release();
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
