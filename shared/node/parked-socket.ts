/** Holds a connection that waits for its TLS handshake. */

import type { Socket } from 'node:net';
import type { Clock } from '../env.ts';

/** Above the first message of a handshake, also with post-quantum keys. */
const MAX_PARKED_BYTES = 4096;

/** Calls `listener` with the socket paused and those bytes unread. Closes a connection that sends none in time. */
export function onFirstBytes(
  socket: Socket,
  clock: Clock,
  timeoutMs: number,
  listener: (bytes: Buffer) => void,
): void {
  const close = () => socket.destroy();
  const timer = clock.setTimer(timeoutMs, close);
  const cancel = () => timer.cancel();
  // The socket's next owner attaches its own error listener.
  socket.on('error', ignore).on('end', close).on('close', cancel);
  socket.once('data', (bytes: Buffer) => {
    cancel();
    socket.off('end', close).off('close', cancel).pause().unshift(bytes);
    listener(bytes);
  });
}

const ignore = (): void => undefined;

/**
 * Keeps reading, because a socket with unread data does not report that its peer has given up.
 *
 * @returns a function that puts the bytes back, and tells whether the connection is still open
 */
export function parkSocket(socket: Socket): () => boolean {
  let received = Buffer.alloc(0);
  const receive = (chunk: Buffer) => {
    received = Buffer.concat([received, chunk]);
    if (received.length > MAX_PARKED_BYTES) socket.pause();
  };
  // HTTP servers allow half-open connections, which nothing else would close.
  const close = () => socket.destroy();
  socket.on('data', receive).on('end', close).resume();
  return () => {
    if (!socket.readable) return false;
    socket.off('data', receive).off('end', close).pause();
    if (received.length > 0) socket.unshift(received);
    received = Buffer.alloc(0);
    return true;
  };
}
