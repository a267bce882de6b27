/** The time limits of an HTTP/2 connection. Node's own timeout measures silence, which is normal for a blocking query. */

import type { ServerHttp2Session, ServerHttp2Stream } from 'node:http2';
import type { Socket } from 'node:net';
import type { Clock, Timer } from '../../../shared/env.ts';

export interface Http2Timeouts {
  readonly firstRequestMs: number;
  /** How long a connection may have no open stream. */
  readonly idleMs: number;
  /** How long a request's body may pause. */
  readonly requestTimeoutMs: number;
  readonly clock: Clock;
}

/** Lets the client read what is still in transit. */
const CLOSE_GRACE_MS = 10_000;

/** Closes the session once it is idle, and aborts its stalled uploads. */
export function enforceTimeouts(session: ServerHttp2Session, timeouts: Http2Timeouts): void {
  const { clock, firstRequestMs, idleMs } = timeouts;
  let openStreams = 0;
  let dueMs = clock.monotonicMs() + firstRequestMs;
  // One timer that follows the deadline costs less than one per request.
  const check = (): void => {
    const leftMs = openStreams > 0 ? idleMs : dueMs - clock.monotonicMs();
    if (leftMs > 0) timer = clock.setTimer(leftMs, check);
    else session.close();
  };
  let timer: Timer = clock.setTimer(firstRequestMs, check);
  const onStreamClose = (): void => {
    if (--openStreams === 0) dueMs = clock.monotonicMs() + idleMs;
  };
  session.once('close', () => timer.cancel());
  session.on('stream', (stream, fields) => {
    openStreams++;
    stream.on('close', onStreamClose);
    if (!stream.endAfterHeaders && fields[':method'] !== 'GET') limitUpload(stream, timeouts);
  });
}

/** A session that has closed gracefully ends only its own side of the connection, and waits for the client's. */
export function destroyAfterEnd(socket: Socket, clock: Clock): void {
  socket.once('finish', () => {
    const timer = clock.setTimer(CLOSE_GRACE_MS, () => socket.destroy());
    socket.once('close', () => timer.cancel());
  });
}

function limitUpload(stream: ServerHttp2Stream, { clock, requestTimeoutMs }: Http2Timeouts): void {
  let readMs = clock.monotonicMs();
  const check = (): void => {
    if (stream.state.remoteClose) return;
    const leftMs = readMs + requestTimeoutMs - clock.monotonicMs();
    if (leftMs > 0) timer = clock.setTimer(leftMs, check);
    // A response with 408 would end the stream normally, and the truncated body could pass for complete.
    else stream.destroy(new Error('the request body has stalled'));
  };
  let timer = clock.setTimer(requestTimeoutMs, check);
  // Unlike `on`, this does not start the flow of data.
  stream.prependListener('data', () => {
    readMs = clock.monotonicMs();
  });
  stream.on('close', () => timer.cancel());
}
