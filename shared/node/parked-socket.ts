/** Holds a connection that waits for its TLS handshake. */

import type { Socket } from 'node:net';
import type { Clock } from '../env.ts';

/** Above the first message of a handshake, also with post-quantum keys. */
const MAX_PARKED_BYTES = 4096;

/** Pauses the socket and puts its bytes back. @returns false if the connection has closed */
export type Unpark = () => boolean;

/**
 * Calls `onFirstBytes` once, or closes a connection that sends none in time. It keeps reading until `unpark`, because a
 * socket with unread data does not report that its peer has given up.
 */
export function parkSocket(
  socket: Socket,
  clock: Clock,
  timeoutMs: number,
  onFirstBytes: (unpark: Unpark, bytes: Buffer) => void,
): void {
  let received: Buffer | undefined;
  // HTTP servers allow half-open connections, which nothing else would close.
  const close = () => socket.destroy();
  const timer = clock.setTimer(timeoutMs, close);
  const cancel = () => timer.cancel();
  const receive = (chunk: Buffer) => {
    const isFirst = received === undefined;
    received = received === undefined ? chunk : Buffer.concat([received, chunk]);
    if (received.length > MAX_PARKED_BYTES) socket.pause();
    if (!isFirst) return;
    cancel();
    onFirstBytes(unpark, chunk);
  };
  const unpark = () => {
    if (!socket.readable) return false;
    socket.off('data', receive).off('end', close).off('close', cancel).pause().unshift(received);
    received = undefined;
    return true;
  };
  // The socket's next owner attaches its own error listener.
  socket.on('error', ignore).on('end', close).on('close', cancel).on('data', receive);
}

const ignore = (): void => undefined;
