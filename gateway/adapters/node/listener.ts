/** Serves HTTP/1.1 and HTTP/2 on one port, selected by the connection preface or, with TLS, by ALPN. */

import http from 'node:http';
import http2, { type ServerHttp2Session } from 'node:http2';
import https from 'node:https';
import type { AddressInfo, Socket } from 'node:net';
import { TLSSocket } from 'node:tls';
import { countAcceptedConnection } from '../../../shared/async/accepted-connections.ts';
import type { Clock } from '../../../shared/env.ts';
import { inOrder } from '../../../shared/http/http-pipelining.ts';
import { ignoreAcceptErrors } from '../../../shared/node/bind-tcp.ts';
import { admitTls, streamAdmission } from '../../../shared/node/connection-memory.ts';
import { type AwaitConnection, ConnectionQueue } from '../../../shared/node/connection-queue.ts';
import { descriptorReserve } from '../../../shared/node/descriptor-reserve.ts';
import { detachListeners } from '../../../shared/node/detach-listeners.ts';
import { LISTEN_BACKLOG } from '../../../shared/node/dual-stack.ts';
import { createFastPath } from '../../../shared/node/http1/fast-path.ts';
import { rejectMalformedRequest } from '../../../shared/node/http1/malformed-requests.ts';
import { http2Limits, MIN_STREAMS } from '../../../shared/node/http2-limits.ts';
import { onPacedStream } from '../../../shared/node/http2-pacing.ts';
import { parkSocket, refusePlainHttp, TLS_HANDSHAKE } from '../../../shared/node/parked-socket.ts';
import { admitting, isResponding, openAccount } from '../../../shared/node/request-admission.ts';
import type { Fetch } from '../../http/exchange.ts';
import { Http1Exchange } from './http1-exchange.ts';
import { Http2Exchange } from './http2-exchange.ts';
import { destroyAfterEnd, enforceTimeouts } from './http2-timeouts.ts';
import { createRequestListener, type RequestListener } from './node-exchange.ts';
import type { TlsIdentity } from './tls-identity.ts';

export interface ListenerOptions {
  readonly host: string;
  /** 0 selects a free port. */
  readonly port: number;
  /** Undefined disables TLS. */
  readonly tls: TlsIdentity | undefined;
  /** Larger request headers get 431 over HTTP/1.1 and ENHANCE_YOUR_CALM over HTTP/2. */
  readonly maxHeaderBytes: number;
  /**
   * Time allowed to receive a request, and at most a minute for its headers. HTTP/1.1 then responds with 408.
   * Over HTTP/2, it limits only a pause in the body.
   */
  readonly requestTimeoutMs: number;
  /** Whether a new HTTP/2 connection gets a low stream limit, so that its client opens others to other processes. */
  readonly spreadsStreams?: (() => boolean) | undefined;
  /** For a listener whose connections come from another process. */
  readonly awaitConnection?: AwaitConnection | undefined;
  readonly fetch: Fetch;
  readonly isDraining: () => boolean;
  readonly clock: Clock;
}

export interface Listener {
  /** `http://HOST:PORT` or `https://HOST:PORT` as bound. */
  readonly url: string;
  /** Replaces the certificate for new connections. */
  setTls(identity: TlsIdentity): void;
  /** Stops accepting connections and closes idle ones. Resolves when the last connection has closed. */
  close(): Promise<void>;
  destroyConnections(): void;
}

/** Exceeds clients' idle timeouts (Go: 90 s), so that closing a connection cannot race with a new request. */
const KEEP_ALIVE_MS = 120_000;
/**
 * Delay, interval and number of probes, which keep a firewall from forgetting the connection of a blocking query. Before
 * Node.js 26.4, ten probes are sent a second apart.
 */
const TCP_KEEPALIVE = [15_000, 15_000, 9] as const;
const HANDSHAKE_MS = 10_000;
/** Time allowed to receive the request headers. */
const HEADERS_TIMEOUT_MS = 60_000;

/** @throws the system's error when the address can't be bound */
export async function openListener(options: ListenerOptions): Promise<Listener> {
  const sessions = new Set<ServerHttp2Session>();
  const serve = createRequestListener(options.fetch);
  const onRequest: RequestListener = (incoming, outgoing) => {
    if (options.isDraining()) outgoing.shouldKeepAlive = false;
    serve(incoming, outgoing);
  };
  const server = openHttp1Server(options, onRequest);
  server.on('clientError', (error, socket) => {
    if (!isResponding(socket)) rejectMalformedRequest(error, socket);
    // Nothing else would close the connection of a client that keeps its side open.
    socket.destroy();
  });
  const http2Server = openHttp2Server(options, sessions);
  const spreadingServer = openHttp2Server(options, sessions, MIN_STREAMS);
  const isTls = options.tls !== undefined;
  const event = isTls ? 'secureConnection' : 'connection';
  // The built-in listener assumes HTTP/1.1, so detach it and call it only after protocol detection.
  const serveHttp1 = detachListeners(server, event);
  const acceptHttp1 = (socket: Socket) => {
    serveHttp1(socket);
    openAccount(socket, options.maxHeaderBytes);
    socket.resume();
  };
  const acceptHttp2 = (socket: Socket) => {
    // An HTTP/2 session expects both directions to close together.
    socket.allowHalfOpen = false;
    destroyAfterEnd(socket, options.clock);
    (options.spreadsStreams?.() ? spreadingServer : http2Server).emit('connection', socket);
  };
  const fastPath = createFastPath({
    ...options,
    idleMs: KEEP_ALIVE_MS,
    openExchange: (socket, parts) => new Http1Exchange(socket, parts, options),
    handOver: (socket, head) => (protocolOf(head) === 'http2' ? acceptHttp2 : acceptHttp1)(socket),
  });
  // Otherwise node:http aborts a request when its client closes the sending side.
  Object.assign(server, { httpAllowHalfOpen: true });
  server.on(event, (socket: Socket) => {
    socket.allowHalfOpen = true;
    if (socket instanceof TLSSocket && socket.alpnProtocol === 'h2') acceptHttp2(socket);
    else fastPath.accept(socket);
  });
  const parked = isTls ? paceHandshakes(server, options) : [];
  const accept = detachListeners(server);
  server.on('connection', (socket: Socket) => {
    countAcceptedConnection();
    // Keepalive comes first, while the TCP socket still has the handle that TLS takes over.
    if (descriptorReserve.admit(socket)) accept(socket.setKeepAlive(true, ...TCP_KEEPALIVE));
  });
  await listen(server, options.host, options.port);
  return {
    url: urlOf(server, isTls),
    setTls: (identity) => {
      if (server instanceof https.Server) server.setSecureContext(identity);
    },
    close: () =>
      new Promise((resolve) => {
        server.close(() => resolve());
        fastPath.close();
        for (const session of sessions) session.close();
      }),
    destroyConnections: () => {
      server.closeAllConnections();
      fastPath.destroyAll();
      for (const each of [...sessions, ...parked]) each.destroy();
    },
  };
}

function openHttp1Server(
  { tls, maxHeaderBytes, requestTimeoutMs }: ListenerOptions,
  onRequest: RequestListener,
): http.Server | https.Server {
  const options = {
    maxHeaderSize: maxHeaderBytes,
    keepAliveTimeout: KEEP_ALIVE_MS,
    noDelay: true,
    requireHostHeader: false,
    requestTimeout: requestTimeoutMs,
    headersTimeout: Math.min(HEADERS_TIMEOUT_MS, requestTimeoutMs),
    connectionsCheckingInterval: Math.min(30_000, requestTimeoutMs),
  };
  const onOrdered = admitting(inOrder(onRequest));
  if (tls === undefined) return http.createServer(options, onOrdered);
  const secure = { ...tls, ALPNProtocols: ['h2', 'http/1.1'], handshakeTimeout: HANDSHAKE_MS };
  return https.createServer({ ...options, ...secure }, onOrdered);
}

/** @returns the connections that wait for their handshake */
function paceHandshakes(
  server: http.Server,
  { awaitConnection, clock }: ListenerOptions,
): ReadonlySet<Socket> {
  const connections = new ConnectionQueue(awaitConnection);
  const parked = new Set<Socket>();
  const startHandshake = detachListeners(server);
  server.on('connection', (socket: Socket) => {
    const forget = (): boolean => parked.delete(socket.off('close', forget));
    parked.add(socket.on('close', forget));
    parkSocket(socket, clock, HANDSHAKE_MS, (unpark, first) => {
      // A refusal costs too little to queue, and a parked socket is closed when its client stops sending.
      if (first[0] !== TLS_HANDSHAKE) {
        if (unpark()) refusePlainHttp(socket, clock, HANDSHAKE_MS);
        return;
      }
      const start = (): boolean => {
        if (!unpark()) return false;
        forget();
        if (admitTls(socket)) startHandshake(socket);
        return true;
      };
      connections.addTls(socket.remoteAddress ?? '', start, first);
    });
  });
  return parked;
}

/** This server never listens; connections are passed to it. */
function openHttp2Server(
  { clock, fetch, maxHeaderBytes, requestTimeoutMs }: ListenerOptions,
  sessions: Set<ServerHttp2Session>,
  maxStreams?: number,
) {
  const server = http2.createServer(http2Limits(maxHeaderBytes, maxStreams));
  const timeouts = { clock, firstRequestMs: HEADERS_TIMEOUT_MS, idleMs: KEEP_ALIVE_MS, requestTimeoutMs };
  server.on('session', (session) => {
    enforceTimeouts(session, timeouts);
    const admitStream = streamAdmission(session);
    sessions.add(session);
    session.once('close', () => sessions.delete(session));
    onPacedStream(session, clock, (stream, fields, rawHeaders, queuedMs) => {
      if (admitStream(stream, fields[':path'] ?? '', rawHeaders))
        new Http2Exchange(stream, fields, rawHeaders, queuedMs).serve(fetch);
    });
  });
  return server;
}

function listen(server: http.Server | https.Server, host: string, port: number): Promise<void> {
  return new Promise((resolve, reject) => {
    server.once('error', reject);
    server.listen(port, host, LISTEN_BACKLOG, () => {
      server.off('error', reject);
      ignoreAcceptErrors(server);
      resolve();
    });
  });
}

function urlOf(server: http.Server | https.Server, isTls: boolean): string {
  // A listening TCP server always has an AddressInfo.
  const { address, port, family } = server.address() as AddressInfo;
  return `${isTls ? 'https' : 'http'}://${family === 'IPv6' ? `[${address}]` : address}:${port}`;
}

/**
 * `PRI` is reserved, so no HTTP/1 request starts this way. The HTTP/2 session validates the rest of the
 * preface.
 */
const PREFACE = Buffer.from('PRI * HTTP/2.0\r\n', 'latin1');

/**
 * Detects the protocol from the first bytes of a connection (RFC 9113 §3.4).
 * @returns undefined if more bytes are needed
 */
export function protocolOf(head: Uint8Array): 'http1' | 'http2' | undefined {
  const length = Math.min(head.length, PREFACE.length);
  for (let i = 0; i < length; i++) if (head[i] !== PREFACE[i]) return 'http1';
  return length === PREFACE.length ? 'http2' : undefined;
}
