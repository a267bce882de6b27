/** Ports for tests of probes. */

import { freePorts } from '../../../shared/testing/ports.ts';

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

/** Returns a port that has no listener, and that no other test can get. */
export async function closedPort(): Promise<number> {
  const [port = 0] = await freePorts(1);
  return port;
}
