/** Multiplexed gateway connections on the HTTP port: upgrade and shutdown. */

import type { IncomingMessage } from 'node:http';
import type { Duplex } from 'node:stream';
import type { Clock } from '../../shared/env.ts';
import type { Logger } from '../../shared/log.ts';
import { Connection } from '../../shared/wire/connection.ts';
import { WireError } from '../../shared/wire/frames.ts';
import { UPGRADE_PATH, UPGRADE_PROTOCOL } from '../../shared/wire/http.ts';
import { type Incoming, type Outgoing, type PeerAddress, readRequest, WireResponse } from './message.ts';

const SWITCHING = `HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: ${UPGRADE_PROTOCOL}\r\n\r\n`;
const HELLO_LIMIT_MS = 5000;

export interface Gateways {
  /** Takes over a connection whose upgrade was accepted. */
  open(socket: Duplex & PeerAddress, firstBytes: Buffer): void;
  /** Stops accepting requests. Resolves when the last connection has closed. */
  leave(): Promise<void>;
  destroyAll(): void;
}

/** As in Go, any other upgrade is ignored and the request is served normally. */
export function isWireUpgrade({ headers, method, url }: IncomingMessage): boolean {
  return method === 'GET' && url === UPGRADE_PATH && headers.upgrade?.trim() === UPGRADE_PROTOCOL;
}

export function acceptGateways(
  dispatch: (incoming: Incoming, response: Outgoing) => void,
  clock: Clock,
  log: Logger,
): Gateways {
  const open = new Set<Connection>();
  const emptied = Promise.withResolvers<void>();
  let isLeaving = false;
  const endWhenEmpty = () => {
    if (isLeaving && open.size === 0) emptied.resolve();
  };
  return {
    open(socket, firstBytes) {
      if (isLeaving) {
        socket.destroy();
        return;
      }
      const { remoteAddress, remotePort } = socket;
      const peer: PeerAddress = { remoteAddress, remotePort, isGateway: true };
      const connection: Connection = new Connection({
        clock,
        hello: { service: 'http' },
        helloLimitMs: HELLO_LIMIT_MS,
        admit: () => ({
          request(stream, head, body) {
            const request = readRequest(head, body, peer);
            dispatch(request, new WireResponse(stream, request.method));
          },
        }),
        closed(error) {
          if (error instanceof WireError) log.warn('gateway connection aborted', { error: error.message });
          open.delete(connection);
          endWhenEmpty();
        },
      });
      open.add(connection);
      socket.write(SWITCHING);
      socket.unshift(firstBytes);
      connection.start(socket);
    },
    leave() {
      isLeaving = true;
      for (const connection of open) connection.leave();
      endWhenEmpty();
      return emptied.promise;
    },
    destroyAll() {
      for (const connection of [...open]) connection.close();
    },
  };
}
