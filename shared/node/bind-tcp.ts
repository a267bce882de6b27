/** Starts a TCP listener: dual-stack, and with a backlog for bursts of connections. */

import type { ListenOptions, Server } from 'node:net';
import { LISTEN_BACKLOG, listenAddress } from './dual-stack.ts';

type TcpAddress = Pick<ListenOptions, 'exclusive'> & {
  readonly host: string;
  readonly port: number;
};

/** Like `server.listen`, which reports a failure as an `error` event. */
export function bindTcp(server: Server, address: TcpAddress, onListening?: () => void): void {
  server.listen({ ...address, host: listenAddress(address.host), backlog: LISTEN_BACKLOG }, onListening);
}

/** A listening server reports a connection that it could not accept as an `error` event, and goes on listening. */
export function ignoreAcceptErrors(server: Server): void {
  server.on('error', () => undefined);
}
