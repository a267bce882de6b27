/** A connection before its TLS handshake: holds it while it waits, or refuses it if it is plaintext. */

import type { Socket } from 'node:net';
import type { Clock } from '../env.ts';
import { descriptorReserve } from './descriptor-reserve.ts';

/** Above the first message of a handshake, also with post-quantum keys. */
const MAX_PARKED_BYTES = 4096;
/** The handshake record type in every TLS version. Neither HTTP nor an agent protocol starts with this byte. */
export const TLS_HANDSHAKE = 22;
/** Go's exact response, which users search for. */
const PLAIN_HTTP_RESPONSE =
  'HTTP/1.0 400 Bad Request\r\n\r\nClient sent an HTTP request to an HTTPS server.\n';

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
    descriptorReserve.unmarkIdle(socket);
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

/** Responds with 400 on an unparked socket, and closes it within `limitMs`. */
export function refusePlainHttp(socket: Socket, clock: Clock, limitMs: number): void {
  const timer = clock.setTimer(limitMs, () => socket.destroy());
  socket.on('close', () => timer.cancel());
  // Drain the request: closing with unread data resets the connection and may discard the response.
  socket.resume().end(PLAIN_HTTP_RESPONSE);
}

const ignore = (): void => undefined;
