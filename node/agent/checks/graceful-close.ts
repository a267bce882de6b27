/** Closes a probe's connection without a reset, which can crash a server that has no error handler. */

import type { Socket } from 'node:net';
import type { Clock } from '../../../shared/env.ts';

/** Bounds for peers that ignore the end of the stream. Mail servers delay their greeting by several seconds. */
const LINGER_MS = 10_000;
const MAX_DISCARDED_BYTES = 1 << 20;
const MAX_LINGERING = 1024;

/** Oldest first. The limit protects the process's file descriptors. */
const lingering = new Set<Socket>();

/**
 * Sends FIN and discards the peer's data until it closes too. The kernel would answer with a reset if the socket were
 * closed with data unread, or if data arrived later. The socket needs an error listener.
 */
export function closeGracefully(socket: Socket, clock: Clock): void {
  if (socket.destroyed || lingering.has(socket)) return;
  for (const oldest of lingering) {
    if (lingering.size < MAX_LINGERING) break;
    lingering.delete(oldest.destroy());
  }
  lingering.add(socket);
  const timer = clock.setTimer(LINGER_MS, () => socket.destroy(), false);
  const maxBytes = socket.bytesRead + MAX_DISCARDED_BYTES;
  socket.once('close', () => {
    timer.cancel();
    lingering.delete(socket);
  });
  socket.removeAllListeners('data').on('data', () => {
    if (socket.bytesRead > maxBytes) socket.destroy();
  });
  socket.unref().end();
}
