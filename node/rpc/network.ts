/** The network interface for RPC, and its TCP implementation. */

import { connect, createServer, type Socket } from 'node:net';
import { bindTcp, ignoreAcceptErrors } from '../../shared/node/bind-tcp.ts';
import type { WireSocket } from '../../shared/wire/connection.ts';

export interface RpcNetwork {
  /** Returns a connecting socket, which accepts writes immediately. */
  connect(host: string, port: number): WireSocket;
  /**
   * Starts listening. Rejects with the system error if the address cannot be bound.
   *
   * @param port 0 picks a free port
   * @param mayConnect called before reading from a connection, which is closed silently on false
   */
  listen(
    host: string,
    port: number,
    accept: (socket: AcceptedSocket, proof?: PeerCredentials) => void,
    mayConnect: (socket: AcceptedSocket) => boolean,
  ): Promise<BoundPort>;
}

/** The authenticated properties of a peer. */
export interface PeerCredentials {
  readonly isEncrypted: boolean;
  /** Whether the peer presented a certificate signed by a trusted CA. */
  readonly isCertified: boolean;
  /** Whether that certificate is valid for this DNS name. */
  readonly hasName: (name: string) => boolean;
  /** Whether the peer proved knowledge of a local gossip key. */
  readonly knowsGossipKey: boolean;
}

export const UNAUTHENTICATED: PeerCredentials = {
  isEncrypted: false,
  isCertified: false,
  hasName: () => false,
  knowsGossipKey: false,
};

export interface AcceptedSocket extends WireSocket {
  readonly remoteAddress?: string | undefined;
}

export interface BoundPort {
  readonly port: number;
  /** Stops accepting connections, and resolves when the open ones have closed. */
  close(): Promise<void>;
}

/** The flow control window of a response, sized to saturate a link between datacenters. */
export const RPC_WINDOW_BYTES = 4 * 1024 * 1024;

const MAX_CONNECTIONS = 8192;
/** Detects peers that disappeared without closing the connection. */
export const KEEP_ALIVE_MS = 15_000;
const KEEP_ALIVE = { keepAlive: true, keepAliveInitialDelay: KEEP_ALIVE_MS };

export const tcpNetwork = {
  connect: (host: string, port: number) => connect({ host, port, noDelay: true, ...KEEP_ALIVE }),
  listen(
    host: string,
    port: number,
    accept: (socket: Socket) => void,
    mayConnect: (socket: Socket) => boolean,
  ): Promise<BoundPort> {
    const server = createServer({ noDelay: true, ...KEEP_ALIVE }, (socket) => {
      if (mayConnect(socket)) accept(socket);
      else socket.destroy();
    });
    server.maxConnections = MAX_CONNECTIONS;
    return new Promise((resolve, reject) => {
      server.once('error', reject);
      bindTcp(server, { host, port }, () => {
        server.off('error', reject);
        ignoreAcceptErrors(server);
        const address = server.address();
        resolve({
          port: typeof address === 'object' && address !== null ? address.port : port,
          close: () => new Promise((closed) => server.close(() => closed())),
        });
      });
    });
  },
} satisfies RpcNetwork;
