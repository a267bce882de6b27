/** The DNS server's UDP listener. Synchronous answers are sent without allocating a promise. */

import dgram from 'node:dgram';
import { isIP } from 'node:net';
import type { DnsResolver } from '../../dns/resolver.ts';
import { plainAddress } from '../../ip.ts';
import type { Logger } from '../../log.ts';
import { listenAddress } from '../dual-stack.ts';

export interface UdpLimits {
  /** Maximum queries awaiting a lookup. Further queries are dropped, and their clients retry. */
  readonly maxPending: number;
  /** Maximum length of the send queue. Further answers are dropped. */
  readonly maxUnsent: number;
}

export interface UdpListener {
  readonly port: number;
  close(): Promise<void>;
}

/** Absorbs bursts while the event loop is busy. The kernel may grant less. */
const RECEIVE_BUFFER_BYTES = 1 << 20;

/**
 * @param reusePort sets SO_REUSEPORT, so that several sockets share the queries to one address
 * @throws the `dgram` error if the address cannot be bound
 */
export async function listenUdp(
  address: string,
  port: number,
  resolver: Pick<DnsResolver, 'answer'>,
  limits: UdpLimits,
  log: Logger,
  reusePort = false,
): Promise<UdpListener> {
  const bound = listenAddress(address);
  const family = isIP(bound) === 6 ? 6 : 4;
  const socket = dgram.createSocket({
    type: family === 6 ? 'udp6' : 'udp4',
    recvBufferSize: RECEIVE_BUFFER_BYTES,
    reusePort,
    // Replies always go to IP addresses. A synchronous lookup saves one event loop turn per reply.
    lookup: (hostname, _options, callback) => callback(null, hostname, family),
  });
  await new Promise<void>((resolve, reject) => {
    socket.once('error', reject);
    socket.bind({ address: bound, port }, () => {
      socket.off('error', reject);
      resolve();
    });
  });
  // A failed send affects only one client.
  socket.on('error', (error) => log.debug('DNS answer not sent', { error: error.message }));
  let closed: Promise<void> | undefined;
  serveDatagrams(socket, resolver, limits, () => closed !== undefined);
  return {
    port: socket.address().port,
    close() {
      closed ??= new Promise((resolve) => socket.close(() => resolve()));
      return closed;
    },
  };
}

function serveDatagrams(
  socket: dgram.Socket,
  resolver: Pick<DnsResolver, 'answer'>,
  limits: UdpLimits,
  isClosed: () => boolean,
): void {
  let pending = 0;
  const send = (reply: Uint8Array | undefined, port: number, address: string) => {
    if (reply === undefined || isClosed() || socket.getSendQueueCount() >= limits.maxUnsent) return;
    socket.send(reply, port, address);
  };
  const sendLater = async (reply: Promise<Uint8Array | undefined>, port: number, address: string) => {
    pending++;
    try {
      send(await reply, port, address);
    } finally {
      pending--;
    }
  };
  socket.on('message', (query, from) => {
    // Port 0 cannot be answered; it only comes from forged packets.
    if (pending >= limits.maxPending || from.port === 0) return;
    const reply = resolver.answer(query, 'udp', plainAddress(from.address), from.port);
    if (reply instanceof Promise) void sendLater(reply, from.port, from.address);
    else send(reply, from.port, from.address);
  });
}
