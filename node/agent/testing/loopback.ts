/** Ports for tests of probes. */

import { createServer, type Server } from 'node:net';

interface Listening {
  listen(port: number, host: string, done: () => void): unknown;
  address(): unknown;
}

/** Listens on a free port of 127.0.0.1. @returns the port */
export function listenOnLoopback(server: Listening): Promise<number> {
  return new Promise((resolve) => {
    server.listen(0, '127.0.0.1', () => {
      const address: unknown = server.address();
      resolve(typeof address === 'object' && address !== null ? Number(Reflect.get(address, 'port')) : 0);
    });
  });
}

export function closed(server: {
  close(done: () => void): unknown;
  closeAllConnections?(): void;
}): Promise<void> {
  return new Promise((resolve) => {
    server.close(() => resolve());
    server.closeAllConnections?.();
  });
}

/** Returns a port that has no listener. */
export async function closedPort(): Promise<number> {
  const server: Server = createServer();
  const port = await listenOnLoopback(server);
  await closed(server);
  return port;
}
