/** The DNS server's UDP listener. Synchronous answers are sent without allocating a promise. */

import dgram from 'node:dgram';
import { once } from 'node:events';
import { isIP } from 'node:net';
import type { QueryHandler } from '../../callers/fair-dns.ts';
import type { DnsResolver } from '../../dns/resolver.ts';
import type { Clock } from '../../env.ts';
import { parseIp, plainAddress } from '../../formats/ip.ts';
import type { Logger } from '../../log.ts';
import { listenAddress, wildcardFamilies } from '../dual-stack.ts';
import { AddressSockets } from './address-sockets.ts';
import { QueryQueues, type QueuedQuery } from './query-queues.ts';

export interface UdpLimits {
  /** Maximum queries awaiting a lookup. Further queries are dropped, and their clients retry. */
  readonly maxPending: number;
  /** Maximum length of a socket's send queue. Further answers are dropped. */
  readonly maxUnsent: number;
}

export interface UdpOptions {
  readonly resolver: QueryHandler;
  readonly limits: UdpLimits;
  readonly clock: Clock;
  readonly log: Logger;
}

export interface UdpListener {
  readonly port: number;
  close(): Promise<void>;
}

interface Query extends QueuedQuery {
  readonly from: dgram.RemoteInfo;
  readonly socket: dgram.Socket;
  readonly specific: AddressSockets | undefined;
}

/** Absorbs bursts while the event loop is busy. The kernel may grant less. */
const RECEIVE_BUFFER_BYTES = 4 << 20;
/** Ten times what Linux needs, so that a flood at ten times the capacity is noticed before the buffer overflows. */
const BUFFER_BYTES_PER_QUERY = 8192;

/** Lets specific and wildcard sockets share a port. On Linux, SO_REUSEADDR would also admit other users. */
const SHARED_PORT = process.platform === 'linux' ? { reusePort: true } : { reuseAddr: true };

/** @throws the `dgram` error if the address cannot be bound */
export async function listenUdp(address: string, port: number, options: UdpOptions): Promise<UdpListener> {
  const { clock, log } = options;
  const bound = listenAddress(address);
  const isWildcard = parseIp(bound)?.every((byte) => byte === 0) === true;
  const socket = await bindSocket(bound, port, isWildcard ? SHARED_PORT : {}, log);
  const boundPort = socket.address().port;
  const responder = createResponder(options, socket.getRecvBufferSize() / BUFFER_BYTES_PER_QUERY);
  const open = async (local: string) => responder.serve(await bindSocket(local, boundPort, SHARED_PORT, log));
  const specific = isWildcard
    ? new AddressSockets({ port: boundPort, families: wildcardFamilies(bound), open, clock, log })
    : undefined;
  const started = specific?.start();
  responder.serve(socket, specific);
  await started;
  let closed: Promise<unknown> | undefined;
  return {
    port: boundPort,
    async close() {
      responder.clear();
      closed ??= Promise.all([socket[Symbol.asyncDispose](), specific?.close()]);
      await closed;
    },
  };
}

async function bindSocket(
  address: string,
  port: number,
  sharing: Pick<dgram.SocketOptions, 'reuseAddr' | 'reusePort'>,
  log: Logger,
): Promise<dgram.Socket> {
  const family = isIP(address) === 6 ? 6 : 4;
  const socket = dgram.createSocket({
    type: family === 6 ? 'udp6' : 'udp4',
    ...sharing,
    // Replies always go to IP addresses. A synchronous lookup saves one event loop turn per reply.
    lookup: (hostname, _options, callback) => callback(null, hostname, family),
  });
  const listening = once(socket, 'listening');
  socket.bind({ address, port });
  try {
    await listening;
    // As an option of `createSocket`, a failure would be thrown inside a callback of Node's.
    socket.setRecvBufferSize(RECEIVE_BUFFER_BYTES);
  } catch (error) {
    socket.close();
    throw error;
  }
  // A failed send affects only one client.
  return socket.on('error', (error) => log.debug('DNS answer not sent', { error: error.message }));
}

/** Answers the queries of any number of sockets, within one limit on pending queries. */
function createResponder({ resolver, limits, clock }: UdpOptions, maxBurst: number) {
  let pending = 0;
  const send = (socket: dgram.Socket, reply: Uint8Array | undefined, port: number, address: string) => {
    try {
      if (reply !== undefined && socket.getSendQueueCount() < limits.maxUnsent)
        socket.send(reply, port, address);
    } catch {
      // The socket was closed during the lookup.
    }
  };
  const sendLater = async (
    { socket, specific, client, from: { address, port } }: Query,
    reply: ReturnType<DnsResolver['answer']>,
  ) => {
    pending++;
    try {
      const [bytes, senders = []] = await Promise.all([reply, specific?.sendersFor(client, port)]);
      for (const sender of senders) send(sender, bytes, port, client);
      if (senders.length === 0) send(socket, bytes, port, address);
    } finally {
      pending--;
    }
  };
  const queues = new QueryQueues(
    clock,
    resolver,
    (query: Query) => {
      if (pending >= limits.maxPending) return;
      const { socket, specific, client, from, message } = query;
      const reply = resolver.answer(message, 'udp', client, from.port);
      if (reply instanceof Promise || specific !== undefined) void sendLater(query, reply);
      else send(socket, reply, from.port, from.address);
    },
    maxBurst,
  );
  return {
    clear: () => queues.clear(),
    /** @param specific the sockets that reply in place of a wildcard socket */
    serve: (socket: dgram.Socket, specific?: AddressSockets) =>
      socket.on('message', (message, from) => {
        // Port 0 cannot be answered; it only comes from forged packets.
        if (from.port !== 0)
          queues.add({ client: plainAddress(from.address), message, from, socket, specific });
      }),
  };
}
