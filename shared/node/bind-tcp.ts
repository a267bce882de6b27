/** Starts a TCP listener: dual-stack, and with a backlog for bursts of connections. */

import cluster from 'node:cluster';
import net, { type ListenOptions, type Server } from 'node:net';
import { LISTEN_BACKLOG, listenAddress } from './dual-stack.ts';

type TcpAddress = Pick<ListenOptions, 'exclusive' | 'reusePort'> & {
  readonly host: string;
  readonly port: number;
};

/** Like `server.listen`, which reports a failure as an `error` event. */
export function bindTcp(server: Server, address: TcpAddress, onListening?: () => void): void {
  const options = { ...address, host: listenAddress(address.host) };
  const handle = tryBind(options);
  // With a handle, Node.js ignores a backlog among the options.
  server.listen(handle === undefined ? options : { handle }, LISTEN_BACKLOG, onListening);
}

/** A listening server reports a connection that it could not accept as an `error` event, and goes on listening. */
export function ignoreAcceptErrors(server: Server): void {
  server.on('error', () => undefined);
}

/** Given a host, `listen` loads the resolver and compiles a large IPv6 pattern, which delays the start. */
function tryBind(address: TcpAddress): net.BoundSocket | undefined {
  // Cluster workers share the primary's socket, and older versions of Node have no `BoundSocket`.
  if (cluster.isWorker || net.BoundSocket === undefined) return undefined;
  try {
    return new net.BoundSocket(address);
  } catch {
    // `listen` resolves a host name, or reports the error.
    return undefined;
  }
}
