/** Counts TLS connections and HTTP/2 streams against the total of `requestMemory`. The sizes are measured resident memory. */

import type { Http2Session, ServerHttp2Stream } from 'node:http2';
import { Socket } from 'node:net';
import { realEnv, type Timer } from '../env.ts';
import { requestBytes, requestMemory } from '../http/request-memory.ts';
import { descriptorReserve } from './descriptor-reserve.ts';
import { admitResponse } from './http2-bodies.ts';
import { enlargeWindows } from './http2-windows.ts';

const TLS_BYTES = 46 * 1024;
/** Node.js gives a TLS socket an input buffer of 1 KiB, and keeps a larger one once that has been full. */
export const SMALL_READ_BYTES = 900;
const LARGE_BUFFER_BYTES = 8 * 1024;
const SESSION_BYTES = 32 * 1024;
/** A stream's memory beyond `requestBytes`. */
const STREAM_BYTES = { all: 10 * 1024, heap: 2560 };
/** While memory is short, a connection is closed after this time without a request. */
export const SHORT_IDLE_MS = 1000;

/** Closes the TCP socket unless its handshake may start. */
export function admitTls(socket: Socket): boolean {
  const isAdmitted = requestMemory.admitConnection(TLS_BYTES);
  if (isAdmitted) countTls(socket);
  else socket.destroy();
  return isAdmitted;
}

/** Counts a TCP socket from the start of its handshake until it closes. */
export function countTls(socket: Socket): void {
  if (socket.destroyed) return;
  requestMemory.addToTotal(TLS_BYTES);
  socket.on('close', releaseTls);
  socket.read = readSmall;
}

/** The handshake gets the bytes that have already arrived in pieces, which saves a sixth of a connection's memory. */
function readSmall(this: Socket, size = Math.min(SMALL_READ_BYTES, this.readableLength)): Buffer | null {
  // If one piece fails the handshake, Node.js would pass the next to a handle that is gone.
  return this.destroyed ? null : Socket.prototype.read.call(this, size);
}

/** Call once, when a TLS socket has delivered more than `SMALL_READ_BYTES`. */
export function countLargeBuffer(socket: Socket): void {
  requestMemory.addToTotal(LARGE_BUFFER_BYTES);
  socket.on('close', () => requestMemory.addToTotal(-LARGE_BUFFER_BYTES));
}

function releaseTls(): void {
  requestMemory.addToTotal(-TLS_BYTES);
}

/** Responds with 503 unless the request fits. @returns whether to serve it */
type AdmitStream = (stream: ServerHttp2Stream, target: string, headers: readonly string[]) => boolean;

/** Counts a session until it closes. */
export function streamAdmission(session: Http2Session): AdmitStream {
  const { all, heap } = STREAM_BYTES;
  let open = 0;
  let served = 0;
  let idle: Timer | undefined;
  const closeIfUnused = (): void => {
    if (open > 0 || idle !== undefined || !requestMemory.isShort) return;
    idle = realEnv.clock.setTimer(SHORT_IDLE_MS, () => {
      idle = undefined;
      if (open === 0) session.close();
    });
  };
  requestMemory.addToTotal(SESSION_BYTES);
  descriptorReserve.markIdle(session, 0);
  session.once('close', () => {
    requestMemory.addToTotal(-SESSION_BYTES);
    descriptorReserve.unmarkIdle(session);
  });
  closeIfUnused();
  enlargeWindows(session, realEnv.clock);
  return (stream, target, headers) => {
    const bytes = requestBytes(target, headers);
    if (
      !admitResponse(session) ||
      !requestMemory.admitConnection(all) ||
      !requestMemory.admit(bytes, target, open > 0)
    ) {
      refuse(stream);
      closeIfUnused();
      return false;
    }
    open++;
    served++;
    descriptorReserve.unmarkIdle(session);
    requestMemory.addToTotal(all, heap);
    stream.on('close', () => {
      if (--open === 0 && !session.destroyed) descriptorReserve.markIdle(session, served);
      requestMemory.addToTotal(-all, -heap);
      requestMemory.release(bytes);
      closeIfUnused();
    });
    return true;
  };
}

function refuse(stream: ServerHttp2Stream): void {
  stream.on('error', () => undefined);
  // Flow control would let the client keep a response with a body, and so the request, in memory.
  const headers = { ':status': 503, 'retry-after': '1', 'x-consul-reason': requestMemory.refusal };
  if (!stream.closed) stream.respond(headers, { endStream: true });
}
