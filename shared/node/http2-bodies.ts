/**
 * Sends large HTTP/2 response bodies in slices, and counts them against `requestMemory` meanwhile. Node.js counts, and TLS
 * copies, whatever has been written, even if all streams share one body. Beyond `maxSessionMemory`, Node.js resets new
 * streams with ENHANCE_YOUR_CALM.
 */

import type { Http2Session, Http2Stream } from 'node:http2';
import { requestMemory } from '../http/request-memory.ts';

export const LARGE_BODY_BYTES = 64 * 1024;
/** A connection's bodies divide `total` among them. None waits for another, which its client might read last. */
const SLICE_BYTES = { min: 4 * 1024, max: 256 * 1024, total: 2 * 1024 * 1024 };
/** Once unsent bodies take this part of `requestMemory`, connections with more than `BACKLOG_BYTES` of them must wait. */
const SHARE = 1 / 3;
const BACKLOG_BYTES = 10e6;

/** The number of streams that send each body. Invariant: `unsentBytes` is the sum of its keys' lengths. */
const senders = new Map<Uint8Array, number>();
let unsentBytes = 0;
let countedBytes = 0;
const backlogs = new WeakMap<Http2Session, { bodies: number; bytes: number }>();

/** Like `stream.end`. */
export function endWithBody(
  stream: Http2Stream,
  body: Uint8Array | string,
  encoding: BufferEncoding = 'utf8',
): void {
  if (body.length <= LARGE_BODY_BYTES) stream.end(body, encoding);
  else sendSlices(stream, typeof body === 'string' ? Buffer.from(body, encoding) : body);
}

/** Sends one part of a streamed body. Resolves once it is sent, or the stream has closed. */
export function writeBodyPart(stream: Http2Stream, part: Uint8Array): Promise<void> {
  return new Promise((resolve) => sendSlices(stream, part, resolve));
}

/** Whether the session may start another request, given the responses that its client has yet to read. */
export function admitResponse(session: Http2Session): boolean {
  if (unsentBytes <= SHARE * requestMemory.limitBytes) return true;
  if ((backlogs.get(session)?.bytes ?? 0) <= BACKLOG_BYTES) return true;
  requestMemory.onRefusal?.();
  return false;
}

/** @param proceed continues the body. Without it, the last slice ends the stream. */
function sendSlices(stream: Http2Stream, body: Uint8Array, proceed?: () => void): void {
  const { session } = stream;
  if (session === undefined) return void proceed?.();
  const backlog = backlogs.get(session) ?? { bodies: 0, bytes: 0 };
  backlogs.set(session, backlog);
  const count = (change: 1 | -1): void => {
    backlog.bodies += change;
    backlog.bytes += change * body.length;
    countSender(body, change);
  };
  count(1);
  const finish = (): void => {
    stream.off('close', finish);
    count(-1);
    proceed?.();
  };
  stream.on('close', finish);
  const sendFrom = (start: number): void => {
    if (stream.destroyed || stream.closed) return;
    const { min, max, total } = SLICE_BYTES;
    const end = start + Math.max(min, Math.min(max, Math.floor(total / backlog.bodies)));
    if (start >= body.length) finish();
    else if (end >= body.length && proceed === undefined) stream.end(body.subarray(start));
    else stream.write(body.subarray(start, end), () => sendFrom(end));
  };
  sendFrom(0);
}

function countSender(body: Uint8Array, change: 1 | -1): void {
  const before = senders.get(body) ?? 0;
  const after = before + change;
  if (after === 0) senders.delete(body);
  else senders.set(body, after);
  if (before > 0 && after > 0) return;
  unsentBytes += change * body.length;
  // A burst is admitted before it has any bodies. Its excess must not get other connections refused.
  const bytes = Math.min(unsentBytes, Math.floor(SHARE * requestMemory.limitBytes));
  requestMemory.addToTotal(bytes - countedBytes);
  countedBytes = bytes;
}
