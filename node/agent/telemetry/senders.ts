/** Sends metric packets to statsd or statsite. Packets that cannot be sent are dropped. */

import { createSocket, type Socket as UdpSocket } from 'node:dgram';
import { connect, isIPv6, type Socket } from 'node:net';
import type { Clock } from '../../../shared/env.ts';
import { messageOf } from '../../../shared/errors.ts';
import type { Logger } from '../../../shared/log.ts';
import { openDatagrams } from '../unix-datagrams.ts';

export interface Collector {
  readonly host: string;
  readonly port: number;
}

export interface PacketSender {
  /** Never throws or blocks. */
  send(packet: string): void;
  close(): void;
}

/** Delay before reconnecting to a collector. */
const RETRY_MS = 5000;
/** Limit on bytes buffered for a slow collector. Further packets are dropped. */
const MAX_UNSENT_BYTES = 1024 * 1024;

/** A socket that is opened lazily and reopened after a delay if it fails. */
interface ConnectionState<S> {
  socket: S | undefined;
  isReady: boolean;
  retryAtMs: number;
}

/** The name is resolved once for each socket, not for each packet. */
export function udpSender({ host, port }: Collector, clock: Clock, log: Logger): PacketSender {
  const state: ConnectionState<UdpSocket> = { socket: undefined, isReady: false, retryAtMs: 0 };

  function open(): void {
    const socket = createSocket(isIPv6(host) ? 'udp6' : 'udp4');
    state.socket = socket;
    socket.unref();
    // Once connected, an error only means that an earlier packet had no listener.
    socket.on('error', (error) => {
      if (!state.isReady) failed(socket, error);
    });
    socket.connect(port, host, (error?: Error) => {
      // With a callback, a failed lookup is reported here instead of as an 'error' event.
      if (error) failed(socket, error);
      else if (state.socket === socket) state.isReady = true;
    });
  }

  function failed(socket: UdpSocket, error: Error): void {
    if (state.socket !== socket) return;
    log.warn('Error connecting to statsd', { address: `${host}:${port}`, error: error.message });
    state.socket = undefined;
    state.retryAtMs = clock.monotonicMs() + RETRY_MS;
    socket.close();
  }

  return {
    send(packet) {
      if (state.socket === undefined && clock.monotonicMs() >= state.retryAtMs) open();
      if (state.isReady) state.socket?.send(packet, () => undefined);
    },
    close() {
      state.isReady = false;
      state.retryAtMs = Number.POSITIVE_INFINITY;
      state.socket?.close();
      state.socket = undefined;
    },
  };
}

export function tcpSender({ host, port }: Collector, clock: Clock, log: Logger): PacketSender {
  const state: ConnectionState<Socket> = { socket: undefined, isReady: false, retryAtMs: 0 };

  function open(): void {
    const socket = connect({ host, port, noDelay: true });
    state.socket = socket;
    socket.unref();
    socket.on('connect', () => {
      state.isReady = true;
    });
    socket.on('error', (error) =>
      log.warn('Error connecting to statsite', { address: `${host}:${port}`, error: error.message }),
    );
    socket.on('close', () => {
      if (state.socket !== socket) return;
      state.socket = undefined;
      state.isReady = false;
      state.retryAtMs = clock.monotonicMs() + RETRY_MS;
    });
    // The collector sends nothing, but reading is required to detect a close.
    socket.resume();
  }

  return {
    send(packet) {
      if (state.socket === undefined && clock.monotonicMs() >= state.retryAtMs) open();
      const { socket, isReady } = state;
      if (socket !== undefined && isReady && socket.writableLength < MAX_UNSENT_BYTES) socket.write(packet);
    },
    close() {
      state.retryAtMs = Number.POSITIVE_INFINITY;
      state.socket?.destroy();
      state.socket = undefined;
      state.isReady = false;
    },
  };
}

/** DogStatsD over a Unix datagram socket. Logs once per outage. */
export function unixSender(path: string, log: Logger): PacketSender {
  const opened = openDatagrams(path);
  let isFailing = false;
  let isClosed = false;
  const failed = (error: unknown) => {
    if (!isFailing) log.warn('Error sending to DogStatsD', { address: path, error: messageOf(error) });
    isFailing = true;
  };
  opened.catch(failed);
  async function deliver(packet: string): Promise<void> {
    (await opened)(packet);
    isFailing = false;
  }
  return {
    send(packet) {
      if (!isClosed) deliver(packet).catch(failed);
    },
    close() {
      isClosed = true;
    },
  };
}
