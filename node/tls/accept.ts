/** Accepts TLS and plaintext connections on one port by inspecting the first byte. */

import type { Socket } from 'node:net';
import type { Server, TLSSocket, TlsOptions } from 'node:tls';
import type { Clock } from '../../shared/env.ts';
import { loadTls } from '../../shared/node/builtin-tls.ts';
import {
  admitTls,
  parkSocket,
  queueHandshake,
  secured,
  TLS_HANDSHAKE,
} from '../../shared/node/handshakes.ts';
import type { HandshakeQueue } from './handshake-queue.ts';
import { isServiceCertificate } from './spiffe.ts';

export interface TlsAcceptOptions {
  /** The current TLS options, or undefined if TLS is disabled. Changes affect only new connections. */
  readonly options: () => TlsOptions | undefined;
  /** Timeout for the first byte, and again for the TLS handshake. */
  readonly handshakeTimeoutMs: number;
  readonly clock: Clock;
  /** Limits concurrent handshakes. Without it, they are only paced. */
  readonly queue?: HandshakeQueue;
  /** Closes new connections at the memory limit. On the RPC port, any of them may be for Raft. */
  readonly mayRefuse?: boolean;
  readonly onSecure: (socket: TLSSocket) => void;
  /** Receives a plaintext socket with its first bytes unread. */
  readonly onPlain: (socket: Socket) => void;
  readonly onFailed?: (socket: Socket, error: Error) => void;
}

/** @returns a handler for new sockets that have not been read from */
export function acceptSecurely(listening: TlsAcceptOptions): (socket: Socket) => void {
  const { clock, handshakeTimeoutMs, onFailed, onPlain, onSecure, queue } = listening;
  /** A TLS server that never listens. It is recreated when the options change. */
  let server: { readonly options: TlsOptions; readonly tlsServer: Server } | undefined;
  const serverFor = (options: TlsOptions): Server => {
    if (server?.options === options) return server.tlsServer;
    const tlsServer = loadTls().createServer(
      { ...options, handshakeTimeout: handshakeTimeoutMs },
      (socket) => {
        queue?.remove(keyOf(socket));
        secured(socket);
        if (!isServiceCertificate(socket.getPeerX509Certificate()?.subjectAltName)) return onSecure(socket);
        onFailed?.(socket, new Error('a service certificate cannot authenticate to an agent'));
        socket.destroy();
      },
    );
    tlsServer.on('tlsClientError', (error, socket) => {
      onFailed?.(socket, error);
      socket.destroy();
    });
    server = { options, tlsServer };
    return tlsServer;
  };
  return (socket) => {
    parkSocket(socket, clock, handshakeTimeoutMs, (unpark, first) => {
      const options = first[0] === TLS_HANDSHAKE ? listening.options() : undefined;
      if (options === undefined) {
        if (unpark()) onPlain(socket);
        return;
      }
      const start = (): void => {
        if (unpark() && admitTls(socket, listening.mayRefuse === true))
          serverFor(options).emit('connection', socket);
      };
      if (queue === undefined) queueHandshake(socket, first, start);
      else waitInQueue(socket, queue, start);
    });
  };
}

function waitInQueue(socket: Socket, queue: HandshakeQueue, start: () => void): void {
  const key = keyOf(socket);
  socket.on('close', () => queue.remove(key));
  queue.add(key, start);
}

/** Equal for a TCP socket and the TLS socket that wraps it. */
function keyOf({ localAddress, remoteAddress, remotePort }: Socket): string {
  return `${localAddress} ${remoteAddress} ${remotePort}`;
}
