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
/** Once unsent responses exceed their share of the memory, connections with more than this of them must wait. */
const BACKLOG_BYTES = 10e6;

interface Backlog {
  bodies: number;
  bytes: number;
  /** The sum of the bodies' largest possible slices. */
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
  if (part.length === 0) return undefined;
  if (stream.writableLength + part.length > SMALL_SLICE_BYTES) return sendSlices(stream, part, false);
  stream.write(part, watched(stream, part.length));
  return undefined;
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
  const backlog = backlogs.get(session) ?? { bodies: 0, bytes: 0, sliceBytes: 0 };
  backlogs.set(session, backlog);
  const { length } = body;
  const count = (change: 1 | -1): void => {
    backlog.bodies += change;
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

function watched(stream: Http2Stream, bytes: number, written?: (error?: Error | null) => void) {
  const { session } = stream;
  return session === undefined ? written : stallWatchOf(session).begin(stream, bytes, written);
}
