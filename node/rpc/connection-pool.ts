/** The RPC client, with one multiplexed connection per peer. */

import type { Signal } from '../../shared/async/signal.ts';
import type { Env } from '../../shared/env.ts';
import { ConsulError } from '../../shared/errors.ts';
import { dialError, splitHostPort, systemText } from '../../shared/formats/go-errors.ts';
import { type Body, collect } from '../../shared/http/body.ts';
import { admitsResponse } from '../../shared/load/large-reads.ts';
import { ledger, MEMORY_EXHAUSTED } from '../../shared/load/ledger.ts';
import { Connection } from '../../shared/wire/connection.ts';
import type { Hello } from '../../shared/wire/hello.ts';
import { outdatedPeerText } from '../../shared/wire/protocol-level.ts';
import type { Stream, StreamListener } from '../../shared/wire/stream.ts';
import { levelOfCall, upgradeRequired } from './call-level.ts';
import { bodyFrom, RELAYED_BYTES } from './chunked-body.ts';
import {
  jsonReply,
  MAX_REQUEST_BYTES,
  packRequest,
  type RpcReply,
  type RpcRequest,
  readError,
  readReply,
} from './messages.ts';
import { RPC_WINDOW_BYTES, type RpcNetwork, tcpNetwork } from './network.ts';
import { connectionLost, unreachable } from './rpc-errors.ts';
import { type MemberView, serverMember } from './server-members.ts';
import { MAX_REPLY_BYTES } from './whole-replies.ts';

/** Larger JSON bodies are streamed. */
const LONG_TEXT_BYTES = 256 * 1024;

/** A long reply did not fit into the memory. */
export const REPLY_DROPPED = new ConsulError('rate-limited', 503, MEMORY_EXHAUSTED, { applied: 'no' });
const DIAL_TIMEOUT_MS = 3000;
/** The backoff after a failed dial, plus up to 100% jitter. */
const PAUSE_MS = 50;

export interface RpcResponse {
  readonly head: string;
  readonly body: Body;
}

export type ServerContact = 'responded' | 'no-leader' | 'unreachable';

/** Keeps a pool to the servers of one cluster. */
export interface ServerGuard {
  /** @returns the reason to send no RPC to the server */
  serverProblem(address: string, hello: Hello): string | undefined;
  /** Calls back when `serverProblem` may have changed. */
  subscribe(listener: () => void): void;
  /** Called for every response, and for every dial that fails or is refused. */
  contacted?(contact: ServerContact): void;
}

export class ConnectionPool {
  readonly #env: Env;
  readonly #lan: MemberView | undefined;
  readonly #network: RpcNetwork;
  /** Connections by `host:port`, or the dial error during backoff. */
  readonly #peers = new Map<string, Connection | ConsulError>();
  /** The connections that were opened ahead of their first request. */
  readonly #standbys = new WeakSet<Connection>();
  readonly #backlogMs: () => number;
  /** Whether a dial has timed out since the last handshake. */
  #hasTimedOut = false;
  #isClosed = false;
  #cluster: ServerGuard | undefined;
  readonly #hellos = new WeakMap<Connection, Hello>();

  /**
   * @param lan supplies server names for error messages
   * @param backlogMs how long a server may need when all agents connect at once. A handshake may take this much longer,
   * or an overloaded server would complete handshakes only after their clients have given up. After a timeout,
   * further dials start at a random time within this period.
   */
  constructor(env: Env, network: RpcNetwork = tcpNetwork, lan?: MemberView, backlogMs = () => 0) {
    this.#backlogMs = backlogMs;
    this.#lan = lan;
    this.#env = env;
    this.#network = network;
  }

  /** Refuses the local datacenter's servers unless they belong to this cluster. */
  keepTo(cluster: ServerGuard | undefined): void {
    this.#cluster = cluster;
    cluster?.subscribe(() => {
      for (const [address, peer] of [...this.#peers]) {
        if (!(peer instanceof Connection)) continue;
        const hello = this.#hellos.get(peer);
        // The servers of a new cluster were empty when they said hello.
        const problem =
          hello?.cluster === 'empty' ? undefined : hello && cluster.serverProblem(address, hello);
        if (problem !== undefined) peer.close(new Error(problem));
      }
    });
  }

  /** Calls an endpoint at `address` (`host:port`). Rejects as `request` does. */
  async call(address: string, request: RpcRequest, signal?: Signal): Promise<RpcReply> {
    const bytes = packRequest(request);
    if (bytes.length > MAX_REQUEST_BYTES)
      throw new ConsulError('too-large', 413, `request of ${bytes.length} bytes is too large`);
    const { body, head } = await this.request(address, '', bytes, signal).catch((error: unknown) => {
      throw this.#levelError(address, request) ?? error;
    });
    if (body instanceof Uint8Array) return readReply(request.kind, head, body);
    const isText = request.kind === 'json';
    const limit = isText ? LONG_TEXT_BYTES : MAX_REPLY_BYTES;
    if (request.mayDrop && !admitsResponse(RELAYED_BYTES)) {
      // It rejects if the stream has failed meanwhile.
      body.cancel().catch(() => undefined);
      throw REPLY_DROPPED;
    }
    const charge = ledger.charge('response', RELAYED_BYTES);
    const whole = await collect(body, limit)
      .catch((error: unknown) => {
        throw signal?.aborted
          ? signal.reason
          : connectionLost(systemText(Object(error).cause ?? error), error);
      })
      .finally(() => charge.release());
    if (whole instanceof Uint8Array) return readReply(request.kind, head, whole);
    if (isText) return jsonReply(head, await bodyFrom(whole, true));
    // It rejects if the stream has failed meanwhile.
    whole.cancel().catch(() => undefined);
    throw new ConsulError('too-large', 500, `response of more than ${MAX_REPLY_BYTES} bytes is too large`);
  }

  /**
   * Sends a request to the RPC listener at `address`. Rejects with the peer's error, `unreachable`,
   * `connectionLost` or the signal's reason.
   *
   * @param onContinue called on status 100, when the peer is ready for the rest of the body
   */
  request(
    address: string,
    head: string,
    body: Uint8Array,
    signal?: Signal,
    onContinue?: (stream: Stream) => void,
  ): Promise<RpcResponse> {
    return new Promise((resolve, reject) => {
      if (signal?.aborted) throw signal.reason;
      const abort = () => {
        reject(signal?.reason);
        stream.cancel();
      };
      // A restore cannot be repeated once its archive is being read.
      let hasStarted = false;
      const listener: StreamListener = {
        answered: (status, text, responseBody) => {
          hasStarted = true;
          this.#cluster?.contacted?.('responded');
          if (status === 100) onContinue?.(stream);
          else if (status === 200) resolve({ head: text, body: responseBody });
          else if (responseBody instanceof Uint8Array) {
            const error = readError(status, text, responseBody);
            if (error.code === 'no-leader') this.#cluster?.contacted?.('no-leader');
            reject(error);
          } else stream.cancel();
        },
        closed: (error) => {
          signal?.removeEventListener('abort', abort);
          if (error === undefined) return;
          const unreached = this.#peers.get(address);
          const reason = systemText(error.cause ?? error);
          if (error.kind !== 'not-sent' || hasStarted) reject(connectionLost(reason, error));
          else reject(unreached instanceof ConsulError ? unreached : unreachable(reason, error));
        },
      };
      const stream = this.#connection(address).request(head, body, listener, onContinue === undefined);
      if (!stream.isClosed) signal?.addEventListener('abort', abort);
    });
  }

  /** Opens the connection ahead of the first request, unless it exists, and dials again if keepalive closes it. */
  connect(address: string): void {
    try {
      this.#standbys.add(this.#connection(address));
    } catch {
      // The next request dials again and reports the error.
    }
  }

  /** The handshake of the open connection to `address`. */
  helloOf(address: string): Hello | undefined {
    const peer = this.#peers.get(address);
    return peer instanceof Connection ? this.#hellos.get(peer) : undefined;
  }

  /** Pings a suspected peer, and fails its pending requests unless it responds within a second. */
  probe(address: string): void {
    const peer = this.#peers.get(address);
    if (peer instanceof Connection) peer.probe();
  }

  close(): void {
    this.#isClosed = true;
    for (const peer of [...this.#peers.values()]) if (peer instanceof Connection) peer.close();
  }

  /** An older server rejects an unknown endpoint or field without applying it, but cannot name the cause. */
  #levelError(address: string, { args, name }: RpcRequest): ConsulError | undefined {
    const peer = this.#peers.get(address);
    if (!(peer instanceof Connection) || peer.peerLevel === undefined) return undefined;
    const level = levelOfCall(name, args);
    if (level <= peer.peerLevel) return undefined;
    const server = this.#lan?.members().find((member) => serverMember(member)?.address === address);
    return upgradeRequired(`this ${name} request`, level, [server?.name ?? address]);
  }

  /** @throws ConsulError when the peer can't be reached */
  #connection(address: string): Connection {
    const known = this.#peers.get(address);
    if (known instanceof ConsulError) throw known;
    if (known?.isUsable) return known;
    if (this.#isClosed) throw unreachable('connection pool closed');
    const target = splitHostPort(address);
    if ('problem' in target) throw unreachable(`dial tcp: ${target.problem}`);
    const { clock, random } = this.#env;
    const backlogMs = this.#backlogMs();
    const delayMs = this.#hasTimedOut && backlogMs > 0 ? backlogMs * random.next() : 0;
    const connection: Connection = new Connection({
      clock,
      hello: { service: 'rpc' },
      verify: (hello) => {
        const problem =
          outdatedPeerText(`server ${address}`, hello.level) ?? this.#cluster?.serverProblem(address, hello);
        if (problem !== undefined) throw new Error(problem);
        this.#hellos.set(connection, hello);
      },
      helloLimitMs: delayMs + DIAL_TIMEOUT_MS + backlogMs,
      established: () => {
        this.#hasTimedOut = false;
      },
      windowBytes: RPC_WINDOW_BYTES,
      closed: (error) => {
        this.#peers.delete(address);
        if (connection.isOverdue && this.#standbys.has(connection) && !this.#isClosed)
          clock.setTimer(this.#backlogMs() * random.next(), () => this.connect(address));
        if (connection.isHandshakeComplete || this.#isClosed) return;
        this.#cluster?.contacted?.('unreachable');
        if (error.message === 'i/o timeout') this.#hasTimedOut = true;
        const failure = unreachable(dialError('tcp', target.host, target.port, error), error);
        this.#peers.set(address, failure);
        clock.setTimer(PAUSE_MS * (1 + random.next()), () => this.#peers.delete(address));
      },
    });
    this.#peers.set(address, connection);
    const dial = () => {
      const socket = this.#network.connect(target.host, target.port);
      connection.start(socket);
      if (backlogMs === 0) return;
      // A busy server's kernel still accepts the connection, so an unreachable one gets no extra time.
      const closeIfUnreachable = () => socket.connecting && connection.close(new Error('i/o timeout'));
      // After an event loop stall, timers fire before the socket is polled.
      clock.setTimer(DIAL_TIMEOUT_MS, () => clock.setTimer(0, closeIfUnreachable));
    };
    if (delayMs === 0) dial();
    else clock.setTimer(delayMs, () => connection.isUsable && dial());
    return connection;
  }
}
