/** The gossip transport interface, and its implementation with UDP and TCP sockets on one port. */

import { createSocket, type Socket as UdpSocket } from 'node:dgram';
import { lookup } from 'node:dns/promises';
import { connect, createServer, isIP, type Server, type Socket } from 'node:net';
import type { Clock } from '../../shared/env.ts';
import { dialError, dialTimeout, joinHostPort, listenError } from '../../shared/formats/go-errors.ts';
import { plainAddress } from '../../shared/formats/ip.ts';
import { bindTcp } from '../../shared/node/bind-tcp.ts';
import { listenAddress } from '../../shared/node/dual-stack.ts';

export interface Endpoint {
  /** An IP address. */
  readonly host: string;
  readonly port: number;
}

/** One ordered connection. Data is not buffered before `listen` is called. */
export interface GossipStream {
  readonly remote: Endpoint;
  /** To be called once, in the same turn in which the stream was received. `error` is undefined for an orderly end. */
  listen(onBytes: (chunk: Uint8Array) => void, onClose: (error: Error | undefined) => void): void;
  write(bytes: Uint8Array): void;
  /** Closes after flushing pending writes. */
  end(): void;
  /** Closes at once. */
  destroy(): void;
}

export interface TransportListener {
  onPacket(packet: Uint8Array, from: Endpoint): void;
  onStream(stream: GossipStream): void;
  /** Reports a socket error that belongs to no pending call. */
  onError(error: Error): void;
}

export interface GossipTransport {
  /**
   * Binds UDP and TCP to one port; 0 picks a free one.
   * @returns the port
   * @throws Error naming address and port, with the system's error as cause and its code
   */
  bind(host: string, port: number, listener: TransportListener): Promise<number>;
  /** Best effort; never throws. */
  sendPacket(packet: Uint8Array, to: Endpoint): void;
  /** @throws Error with Go's message, such as `dial tcp 127.0.0.1:1: connect: connection refused` */
  connect(to: Endpoint, timeoutMs: number): Promise<GossipStream>;
  /**
   * Returns all addresses of a DNS name.
   *
   * @throws Error `lookup x: no such host`
   */
  resolve(name: string): Promise<readonly string[]>;
  /** Idempotent; open streams are closed. */
  close(): Promise<void>;
}

/** Absorbs bursts while the process is busy. The kernel may grant less. */
const RECEIVE_BUFFER_BYTES = 2 * 1024 * 1024;
/** Finding a port that is free for both UDP and TCP may take a few tries. */
const FREE_PORT_TRIES = 16;
const MAX_CONNECTIONS = 512;

export function createSocketTransport(clock: Clock): GossipTransport {
  return new SocketTransport(clock);
}

/** Invariant: `#udp` and `#server` are both set or both undefined; `#open` holds every socket not yet closed. */
class SocketTransport implements GossipTransport {
  readonly #clock: Clock;
  readonly #open = new Set<Socket>();
  #udp: UdpSocket | undefined;
  #server: Server | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  async bind(host: string, port: number, listener: TransportListener): Promise<number> {
    for (let attempt = 1; ; attempt++) {
      const server = await this.#listenTcp(host, port, listener);
      const bound = portOf(server);
      try {
        this.#udp = await this.#listenUdp(host, bound, listener);
        this.#server = server;
        return bound;
      } catch (thrown) {
        await new Promise((resolve) => server.close(resolve));
        if (port !== 0 || attempt >= FREE_PORT_TRIES) throw thrown;
      }
    }
  }

  sendPacket(packet: Uint8Array, to: Endpoint): void {
    // The protocol tolerates loss, so send errors are ignored. A message can specify port 0, on which `send`
    // would throw.
    if (to.port > 0) this.#udp?.send(packet, to.port, to.host, () => undefined);
  }

  connect(to: Endpoint, timeoutMs: number): Promise<GossipStream> {
    return new Promise((resolve, reject) => {
      const socket = connect({ host: to.host, port: to.port, noDelay: true });
      this.#track(socket);
      const fail = (text: string, cause?: Error) => {
        timer.cancel();
        socket.destroy();
        reject(new Error(text, { cause }));
      };
      const onError = (error: Error) => fail(dialError('tcp', to.host, to.port, error), error);
      const timer = this.#clock.setTimer(timeoutMs, () => fail(dialTimeout('tcp', to.host, to.port)));
      socket.once('error', onError);
      socket.once('connect', () => {
        timer.cancel();
        socket.off('error', onError);
        resolve(streamOf(socket, to));
      });
    });
  }

  async resolve(name: string): Promise<readonly string[]> {
    try {
      const found = await lookup(name, { all: true, order: 'verbatim' });
      return found.map((entry) => entry.address);
    } catch (cause) {
      throw new Error(`lookup ${name}: no such host`, { cause });
    }
  }

  async close(): Promise<void> {
    const udp = this.#udp;
    const server = this.#server;
    this.#udp = undefined;
    this.#server = undefined;
    for (const socket of this.#open) socket.destroy();
    if (udp !== undefined) await new Promise<void>((resolve) => udp.close(() => resolve()));
    if (server !== undefined) await new Promise((resolve) => server.close(resolve));
  }

  #listenTcp(host: string, port: number, listener: TransportListener): Promise<Server> {
    return new Promise((resolve, reject) => {
      const server = createServer({ noDelay: true }, (socket) => {
        this.#track(socket);
        const remote = { host: plainAddress(socket.remoteAddress ?? ''), port: socket.remotePort ?? 0 };
        listener.onStream(streamOf(socket, remote));
      });
      server.maxConnections = MAX_CONNECTIONS;
      server.once('error', (error) => reject(bindError('tcp', host, port, error)));
      bindTcp(server, { host, port, exclusive: true }, () => {
        server.removeAllListeners('error');
        server.on('error', (error) => listener.onError(error));
        resolve(server);
      });
    });
  }

  #listenUdp(host: string, port: number, listener: TransportListener): Promise<UdpSocket> {
    return new Promise((resolve, reject) => {
      const bound = listenAddress(host);
      const type = isIP(bound) === 6 ? 'udp6' : 'udp4';
      const socket = createSocket({
        type,
        recvBufferSize: RECEIVE_BUFFER_BYTES,
        // Addresses are always IPs here: no lookup, no extra turn of the event loop.
        lookup: (address, _options, done) =>
          type === 'udp4'
            ? done(null, address, 4)
            : done(null, address.includes(':') ? address : `::ffff:${address}`, 6),
      });
      socket.once('error', (error) => {
        socket.close();
        reject(bindError('udp', host, port, error));
      });
      socket.bind({ address: bound, port, exclusive: true }, () => {
        socket.removeAllListeners('error');
        socket.on('error', (error) => listener.onError(error));
        socket.on('message', (packet, from) =>
          listener.onPacket(packet, { host: plainAddress(from.address), port: from.port }),
        );
        resolve(socket);
      });
    });
  }

  #track(socket: Socket): void {
    this.#open.add(socket);
    // Without a listener an error would end the process; the stream's own listeners report it where it matters.
    socket.on('error', () => undefined);
    socket.once('close', () => this.#open.delete(socket));
  }
}

function streamOf(socket: Socket, remote: Endpoint): GossipStream {
  return {
    remote,
    listen(onBytes, onClose) {
      let error: Error | undefined;
      socket.on('data', onBytes);
      socket.on('error', (thrown) => {
        error = thrown;
      });
      socket.once('close', () => onClose(error));
    },
    write: (bytes) => {
      socket.write(bytes);
    },
    end: () => {
      socket.end();
    },
    destroy: () => {
      socket.destroy();
    },
  };
}

function portOf(server: Server): number {
  const address = server.address();
  return typeof address === 'object' && address !== null ? address.port : 0;
}

function bindError(network: 'tcp' | 'udp', host: string, port: number, cause: Error): Error {
  const listener = `Failed to start ${network.toUpperCase()} listener on "${host}" port ${port}`;
  const text = `${listener}: ${listenError(`${network} ${joinHostPort(host, port)}`, cause)}`;
  return Object.assign(new Error(text, { cause }), 'code' in cause ? { code: cause.code } : {});
}
