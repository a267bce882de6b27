/** A server's RPC listener and its per-address connection limit. */

import { LruCache } from '../../shared/collections/lru-cache.ts';
import type { Clock, Env } from '../../shared/env.ts';
import { plainAddress } from '../../shared/formats/ip.ts';
import type { Logger } from '../../shared/log.ts';
import { Connection, type Service } from '../../shared/wire/connection.ts';
import type { Hello } from '../../shared/wire/hello.ts';
import {
  type AcceptedSocket,
  type PeerCredentials,
  RPC_WINDOW_BYTES,
  type RpcNetwork,
  tcpNetwork,
  UNAUTHENTICATED,
} from './network.ts';

export interface RpcListenerOptions {
  readonly bindAddress: string;
  /** 0 lets the system choose. */
  readonly port: number;
  readonly env: Env;
  readonly log: Logger;
  /** Selects the service for a peer from its hello and credentials. Throws to reject it. */
  readonly admit: (peer: Hello, connection: Connection, proof: PeerCredentials, address: string) => Service;
  /** Added to this side's hello. */
  readonly greeting?: () => Partial<Hello> | undefined;
  /** Called after each read from a connection. */
  readonly afterRead?: () => void;
  /** Per source address; default 100 (limits.rpc_max_conns_per_client). */
  readonly maxConnectionsPerClient?: number;
  /** Called for each connection that is closed at that limit. */
  readonly onLimit?: () => void;
  /** Default 5000 (limits.rpc_handshake_timeout). */
  readonly handshakeTimeoutMs?: number;
  /** Defaults to TCP. */
  readonly network?: RpcNetwork | undefined;
}

/** A peer failed authentication or authorization. Logged as a warning. */
export class PeerRefused extends Error {}

export interface RpcListener {
  readonly port: number;
  /** Stops accepting requests. Resolves when those in flight complete, or after a second. */
  leave(): Promise<void>;
  /** Closes the present connections, so that their peers dial again and receive a new hello. */
  disconnect(): void;
  /** Closes the listener and every connection. Idempotent. */
  stop(): Promise<void>;
}

const LEAVE_MS = 1000;
const REFUSAL_REPEAT_MS = 60_000;
const MAX_REFUSALS_KNOWN = 1024;

/**
 * Logs each distinct rejection at most once a minute, since a replaced server may reconnect several times a
 * second.
 */
class RefusalLogLimiter {
  readonly #clock: Clock;
  readonly #loggedMs = new LruCache<string, number>(MAX_REFUSALS_KNOWN);

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  shouldLog(refusal: string): boolean {
    const nowMs = this.#clock.monotonicMs();
    const loggedMs = this.#loggedMs.get(refusal);
    if (loggedMs !== undefined && nowMs - loggedMs < REFUSAL_REPEAT_MS) return false;
    this.#loggedMs.set(refusal, nowMs);
    return true;
  }
}

/** Rejects with the system's error when the address can't be bound. */
export async function listenForRpc(options: RpcListenerOptions): Promise<RpcListener> {
  const { admit, afterRead, bindAddress, env, log, network = tcpNetwork } = options;
  const limit = new ConnectionLimit(options.maxConnectionsPerClient ?? 100);
  const connections = new Set<Connection>();
  const refusals = new RefusalLogLimiter(env.clock);
  const emptied = Promise.withResolvers<void>();
  let isLeaving = false;

  function accept(socket: AcceptedSocket, proof = UNAUTHENTICATED): void {
    if (isLeaving) {
      socket.destroy();
      return;
    }
    const from = socket.remoteAddress && plainAddress(socket.remoteAddress);
    const connection: Connection = new Connection({
      clock: env.clock,
      hello: { service: 'rpc', ...options.greeting?.() },
      helloLimitMs: options.handshakeTimeoutMs ?? 5000,
      windowBytes: RPC_WINDOW_BYTES,
      admit: (peer) => admit(peer, connection, proof, plainAddress(socket.remoteAddress ?? '')),
      closed(error) {
        connections.delete(connection);
        if (connections.size === 0 && isLeaving) emptied.resolve();
        if (error instanceof PeerRefused) {
          if (refusals.shouldLog(`${from} ${error.message}`))
            log.warn(error.message, { conn: `from=${from}` });
        } else if (!connection.isHandshakeComplete)
          log.debug('RPC connection refused', { error: error.message, from });
      },
    });
    connections.add(connection);
    connection.start(socket);
    if (afterRead !== undefined) socket.on('data', afterRead);
  }

  const reportRefusal = limitReporter('limits.rpc_max_conns_per_client', log, env.clock, () =>
    options.onLimit?.(),
  );
  const { close, port } = await network.listen(bindAddress, options.port, accept, (socket) => {
    const address = plainAddress(socket.remoteAddress ?? '');
    const isAdmitted = limit.admit(socket, address);
    if (!isAdmitted) reportRefusal(address);
    return isAdmitted;
  });
  const disconnect = (): void => {
    for (const connection of [...connections]) connection.close();
  };
  return {
    port,
    disconnect,
    async leave() {
      isLeaving = true;
      for (const connection of connections) connection.leave();
      if (connections.size === 0) return;
      const timer = env.clock.setTimer(LEAVE_MS, emptied.resolve);
      await emptied.promise;
      timer.cancel();
    },
    async stop() {
      const closed = close();
      disconnect();
      await closed;
    },
  };
}

/** Counts each refusal at a per-address limit, and logs it at most once a minute for each address. */
export function limitReporter(
  setting: string,
  log: Logger,
  clock: Clock,
  count: () => void,
): (address: string) => void {
  const limiter = new RefusalLogLimiter(clock);
  return (address) => {
    count();
    if (limiter.shouldLog(address))
      log.warn('refusing connections of a client that has too many open', { from: address, setting });
  };
}

/** Limits open connections per address. */
export class ConnectionLimit {
  /** 0 and below: no limit. */
  limit: number;
  readonly #counts = new Map<string, number>();

  constructor(limit: number) {
    this.limit = limit;
  }

  /**
   * @param address the client's address; '' is exempt
   * @returns whether the connection is within the limit
   */
  admit(socket: Pick<AcceptedSocket, 'on'>, address: string): boolean {
    if (address === '') return true;
    const open = this.#count(address, 1);
    const isAdmitted =
      this.limit <= 0 || open <= this.limit || open - this.#count(`held ${address}`, 0) <= this.limit;
    // A refused connection may stay open for its response, and must not cause further refusals.
    if (isAdmitted) socket.on('close', () => this.#count(address, -1));
    else this.#count(address, -1);
    return isAdmitted;
  }

  /**
   * Counts a held request, whose connection has a separate limit of the same size.
   *
   * @returns whether the request is within that limit
   */
  admitHeld(response: { once(event: 'close', listener: () => void): unknown }, address: string): boolean {
    if (address === '') return true;
    const held = this.#count(`held ${address}`, 1);
    response.once('close', () => this.#count(`held ${address}`, -1));
    return this.limit <= 0 || held <= this.limit;
  }

  /** Adjusts an address's connection count and returns the new value. */
  #count(address: string, change: 1 | 0 | -1): number {
    const open = (this.#counts.get(address) ?? 0) + change;
    if (open === 0) this.#counts.delete(address);
    else this.#counts.set(address, open);
    return open;
  }
}
