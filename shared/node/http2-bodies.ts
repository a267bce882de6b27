/**
 * Sends HTTP/2 response bodies in slices. Node.js counts, and TLS copies, whatever has been written, even if all streams
 * share one body. Beyond `maxSessionMemory`, Node.js resets new streams with ENHANCE_YOUR_CALM.
 */

import type { Http2Session, Http2Stream } from 'node:http2';
import { requestMemory } from '../http/request-memory.ts';
import { responseMemory } from '../http/response-memory.ts';
import { stallWatchOf } from './http2-stalls.ts';
import {
  MAX_SLICE_BYTES,
  MIN_SLICE_BYTES,
  type SliceSink,
  SMALL_SLICE_BYTES,
  writableBytes,
  writeSlices,
} from './response-bodies.ts';

/** A connection's bodies divide this among them. None waits for another, which its client might read last. */
const TOTAL_SLICE_BYTES = 2 * 1024 * 1024;
const MAX_QUEUED_BYTES = 256 * 1024;
/** Once unsent responses exceed their share of the memory, connections with more than this of them must wait. */
const BACKLOG_BYTES = 10e6;

interface Backlog {
  bytes: number;
  /** The sum of the bodies' largest possible slices, and of the parts that are queued. */
  sliceBytes: number;
}

const backlogs = new WeakMap<Http2Session, Backlog>();

/** Like `stream.end`. */
export function endWithBody(
  stream: Http2Stream,
  body: Uint8Array | string,
  encoding: BufferEncoding = 'utf8',
): void {
  if (body.length > SMALL_SLICE_BYTES)
    void sendSlices(stream, typeof body === 'string' ? Buffer.from(body, encoding) : body, true);
  else if (body.length === 0) stream.end();
  else stream.end(body, encoding, watched(stream, body.length));
}

/** Sends one part of a streamed body. @returns a promise if the next part must wait for it */
export function writeBodyPart(stream: Http2Stream, part: Uint8Array): Promise<void> | undefined {
  const { session, writableLength } = stream;
  const { length } = part;
  if (length === 0 || session === undefined) return undefined;
  if (writableLength + length <= SMALL_SLICE_BYTES) return void stream.write(part, watched(stream, length));
  const backlog = backlogOf(session);
  const totalBytes = backlog.sliceBytes + length;
  // Parts that fit the output buffer of TLS are counted with it. Queueing them saves turns of the event loop.
  const mayQueue =
    session.encrypted && writableLength + length <= MAX_QUEUED_BYTES && totalBytes <= TOTAL_SLICE_BYTES;
  if (!mayQueue || writableBytes(session, totalBytes) < totalBytes) return sendSlices(stream, part, false);
  backlog.sliceBytes += length;
  const written = (): void => {
    backlog.sliceBytes -= length;
  };
  return void stream.write(part, watched(stream, length, written));
}

/** Whether the session may start another request, given the responses that its client has yet to read. */
export function admitResponse(session: Http2Session): boolean {
  if ((backlogs.get(session)?.bytes ?? 0) <= BACKLOG_BYTES || !responseMemory.isOverShare) return true;
  requestMemory.onRefusal?.();
  return false;
}

function sendSlices(stream: Http2Stream, body: Uint8Array, isEnd: boolean): Promise<void> {
  const { session } = stream;
  if (session === undefined) return Promise.resolve();
  const backlog = backlogOf(session);
  const { length } = body;
  const count = (change: 1 | -1): void => {
    backlog.bytes += change * length;
    backlog.sliceBytes += change * Math.min(length, MAX_SLICE_BYTES);
  };
  const sink: SliceSink = {
    target: stream,
    sliceBytes() {
      const totalBytes = writableBytes(session, Math.min(TOTAL_SLICE_BYTES, backlog.sliceBytes));
      const ownBytes = Math.ceil((totalBytes * Math.min(length, MAX_SLICE_BYTES)) / backlog.sliceBytes);
      return Math.max(MIN_SLICE_BYTES, ownBytes);
    },
    write(slice, written, isLast) {
      // The 'close' event follows.
      if (stream.closed) return;
      if (isLast && isEnd) stream.end(slice, watched(stream, slice.length, written));
      else stream.write(slice, watched(stream, slice.length, written));
    },
  };
  count(1);
  return writeSlices(sink, body).then(() => count(-1));
}

function backlogOf(session: Http2Session): Backlog {
  const backlog = backlogs.get(session) ?? { bytes: 0, sliceBytes: 0 };
  backlogs.set(session, backlog);
  return backlog;
}

function watched(stream: Http2Stream, bytes: number, written?: (error?: Error | null) => void) {
  const { session } = stream;
  return session === undefined ? written : stallWatchOf(session).begin(stream, bytes, written);
}
