/** Lets a listener inspect, queue or refuse a connection before a built-in server of Node.js sees it. */

import type { Server, Socket } from 'node:net';

/** Removes the server's current listeners for new connections. @returns a function that passes a connection to them */
export function detachListeners(
  server: Server,
  event: 'connection' | 'secureConnection' = 'connection',
): (socket: Socket) => void {
  const listeners = server.listeners(event);
  server.removeAllListeners(event);
  return (socket) => {
    for (const listener of listeners) listener.call(server, socket);
  };
}
