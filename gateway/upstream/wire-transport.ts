/** The multiplexed transport: one connection per agent, with plain HTTP as the fallback. */

import type { Duplex } from 'node:stream';
import { Agent, type buildConnector } from 'undici';
import { Slots } from '../../shared/collections/slots.ts';
import type { Clock, Timer } from '../../shared/env.ts';
import { messageOf } from '../../shared/errors.ts';
import { CONNECTION_LIMIT_HEADER, TOO_MANY_CONNECTIONS } from '../../shared/http/connection-limit.ts';
import { REQUEST_ID_HEADER } from '../../shared/http/request-id.ts';
import { Connection, MAX_STREAMS } from '../../shared/wire/connection.ts';
import type { WireError } from '../../shared/wire/frames.ts';
import {
  DIGEST_HEADER,
  headerParser,
  headText,
  requestLine,
  UPGRADE_PATH,
  UPGRADE_PROTOCOL,
} from '../../shared/wire/http.ts';
import { EMPTY, type HeaderList, type RequestBody, type UpstreamResponse } from '../http/message.ts';
import { setExtendedTimer } from './connect-times.ts';
import { isRefusedConnection } from './refused-connection.ts';
import { MAX_DISTANCE_MS } from './round-trips.ts';
import { type Transport, UpstreamError, type UpstreamRequest } from './transport.ts';
import { type CallHost, HTTP_ONLY, Refused, upstreamError, WireCall } from './wire-call.ts';

export interface WireTransportOptions {
  /** Used for agents without multiplexing. */
  readonly fallback: Transport;
  readonly clock: Clock;
  /** Covers both connecting and the handshake. */
  readonly connectTimeoutMs: number;
  /** See `ConnectTimes`. Default: 0. */
  readonly distanceMs?: (baseUrl: string) => number;
  /** Opens connections, with their TLS settings. Default: undici's connector. */
  readonly connect?: buildConnector.connector;
  /** Maximum size of a buffered response. */
  readonly responseLimitBytes: number;
}

/** Delay before retrying a declined upgrade, in case the agent was replaced by a newer version. */
const UPGRADE_RETRY_MS = 60_000;
/** TCP, TLS, the upgrade and the exchange of hellos. */
const TRIPS_TO_OPEN = 4;
/** Resolution of the single timer that checks all deadlines. */
const TICK_MS = 100;
/**
 * A full batch is sent before the event loop turn ends, so that the agent serves it while the gateway parses the next.
 * Batches of writes are larger, because they share an fsync.
 */
const READS_PER_BATCH = 16;
const WRITES_PER_BATCH = 32;
/** Blocking queries leave these to short requests and to the polls of the pool. */
const RESERVED_STREAMS = 384;

interface AgentLink {
  connection: Connection | undefined;
  /** Monotonic time until which the agent is treated as HTTP-only. */
  httpUntilMs: number;
}

export function createWireTransport(options: WireTransportOptions): Transport {
  const { fallback, clock, responseLimitBytes } = options;
  const dispatcher = new Agent({
    allowH2: false,
    connect: options.connect ?? { timeout: options.connectTimeoutMs },
  });
  const links = new Map<string, AgentLink>();
  const connections = new Set<Connection>();
  const sentHeads = new WeakMap<HeaderList, string>();
  const host: CallHost = { fallback, responseLimitBytes, parseHeaders: headerParser(), timed: new Slots() };
  let timer: Timer | undefined;
  let timerDueMs = Number.POSITIVE_INFINITY;

  /** The time that a long link adds to opening a connection. */
  const openingMs = (baseUrl: string): number => TRIPS_TO_OPEN * (options.distanceMs?.(baseUrl) ?? 0);
  const expireAt = (dueMs: number): void => {
    if (dueMs + TICK_MS >= timerDueMs) return;
    timer?.cancel();
    timerDueMs = dueMs;
    timer = clock.setTimer(Math.max(TICK_MS, dueMs - clock.monotonicMs()), expire);
  };
  const expire = (): void => {
    const nowMs = clock.monotonicMs();
    timerDueMs = Number.POSITIVE_INFINITY;
    let nextMs = Number.POSITIVE_INFINITY;
    for (const call of host.timed.all()) {
      const { connecting, deadlineMs } = call;
      const dueMs = deadlineMs + (nowMs >= deadlineMs && connecting ? openingMs(connecting.baseUrl) : 0);
      if (nowMs >= dueMs) call.abandon(new UpstreamError('timeout', 'response timed out'));
      else nextMs = Math.min(nextMs, dueMs);
    }
    expireAt(nextMs);
  };

  /**
   * Encodes headers, rejecting header injection. Memoized by list identity, because clients repeat their
   * headers.
   */
  const headersText = (headers: HeaderList): string => {
    const cached = sentHeads.get(headers);
    if (cached !== undefined) return cached;
    const text = headers.length === 0 ? '' : `\n${headText(headers)}`;
    sentHeads.set(headers, text);
    return text;
  };

  const call = (
    baseUrl: string,
    connection: Connection,
    request: UpstreamRequest,
  ): Promise<UpstreamResponse> => {
    const { body, digest, headers, method, requestId, target, timeoutMs } = request;
    const idHeader = requestId === undefined ? '' : `\n${REQUEST_ID_HEADER}\n${requestId}`;
    const condition = digest === undefined ? '' : `\n${DIGEST_HEADER}\n${digest}`;
    let head: string;
    try {
      // Agents parse only the last value if the others repeat.
      head = requestLine(method, target) + headersText(headers) + framing(body) + idHeader + condition;
    } catch (error) {
      return Promise.reject(upstreamError(error as WireError));
    }
    const wireCall = new WireCall(host, request, connection.isHandshakeComplete ? undefined : baseUrl);
    if (wireCall.isAbandoned) return wireCall.response;
    const isComplete = body.kind !== 'stream';
    const stream = connection.request(head, body.kind === 'bytes' ? body.bytes : EMPTY, wireCall, isComplete);
    wireCall.sent(stream, timeoutMs > 0 ? clock.monotonicMs() + timeoutMs : undefined);
    expireAt(wireCall.deadlineMs);
    if (connection.unsentRequests >= (method === 'GET' ? READS_PER_BATCH : WRITES_PER_BATCH))
      connection.flush();
    if (!isComplete)
      stream
        .writeAll(body.chunks)
        .catch((error: unknown) => wireCall.abandon(new UpstreamError('broken', messageOf(error), error)));
    return wireCall.response;
  };

  /**
   * A busy agent is silent on a new connection too. If only the old one is silent, it is dead, and requests need not
   * wait for its keepalive timeout.
   */
  const replaceIfDead = (baseUrl: string, link: AgentLink, silent: Connection): void => {
    const isCurrent = () => links.get(baseUrl)?.connection === silent;
    if (!isCurrent()) return;
    const replacement = open(baseUrl, link, () => {
      if (!isCurrent() || !silent.isOverdue) return replacement.close();
      link.connection = replacement;
      silent.probe();
      silent.leave();
    });
  };

  const open = (baseUrl: string, link: AgentLink, established?: () => void): Connection => {
    const ended = new AbortController();
    const limit = setExtendedTimer(
      clock,
      options.connectTimeoutMs,
      () => openingMs(baseUrl),
      () => connection.close(new Error('i/o timeout')),
    );
    const connection: Connection = new Connection({
      clock,
      hello: { service: 'http' },
      helloLimitMs: options.connectTimeoutMs + TRIPS_TO_OPEN * MAX_DISTANCE_MS,
      established() {
        limit.cancel();
        established?.();
      },
      overdue: () => replaceIfDead(baseUrl, link, connection),
      closed(error) {
        limit.cancel();
        connections.delete(connection);
        ended.abort(error);
      },
    });
    connections.add(connection);
    upgrade(dispatcher, baseUrl, ended.signal).then(
      (result) => {
        if (!('status' in result)) return connection.start(result);
        // Plain HTTP would need even more connections.
        if (isRefusedConnection(result)) return connection.close(new Refused(result));
        link.httpUntilMs = clock.monotonicMs() + UPGRADE_RETRY_MS;
        connection.close(HTTP_ONLY);
      },
      (error: Error) => connection.close(error),
    );
    return connection;
  };

  return {
    send(baseUrl, request) {
      const link = links.get(baseUrl) ?? { connection: undefined, httpUntilMs: 0 };
      if (link.connection?.isUsable !== true) {
        if (clock.monotonicMs() < link.httpUntilMs) return fallback.send(baseUrl, request);
        link.connection = open(baseUrl, link);
        links.set(baseUrl, link);
      }
      // A streamed body could not be resent if the upgrade were declined.
      if (request.body.kind === 'stream' && !link.connection.isHandshakeComplete)
        return fallback.send(baseUrl, request);
      return call(baseUrl, link.connection, request);
    },
    maxBlockingQueries(baseUrl) {
      const connection = links.get(baseUrl)?.connection;
      return connection?.isUsable && connection.isHandshakeComplete
        ? MAX_STREAMS - RESERVED_STREAMS
        : undefined;
    },
    forget(baseUrl) {
      links.get(baseUrl)?.connection?.leave();
      links.delete(baseUrl);
      fallback.forget(baseUrl);
    },
    async close() {
      for (const connection of [...connections]) connection.close();
      links.clear();
      timer?.cancel();
      await dispatcher.destroy();
      await fallback.close();
    },
  };
}

/**
 * Like undici's `upgrade`, which does not report what the agent sent instead.
 *
 * @returns the socket, or the agent's response. Only that of a 429 has its body, or the start of it
 */
function upgrade(dispatcher: Agent, origin: string, signal: AbortSignal): Promise<Duplex | UpstreamResponse> {
  return new Promise((resolve, reject) => {
    let body: Uint8Array = EMPTY;
    let abort = (): void => undefined;
    const decline = (status: number): void => resolve({ status, headers: [], body });
    dispatcher.dispatch(
      {
        origin,
        method: 'GET',
        path: UPGRADE_PATH,
        upgrade: UPGRADE_PROTOCOL,
        headers: [CONNECTION_LIMIT_HEADER, 'report'],
      },
      {
        onRequestStart(controller) {
          abort = () => controller.abort(signal.reason ?? HTTP_ONLY);
          if (signal.aborted) abort();
          else signal.addEventListener('abort', abort);
        },
        onRequestUpgrade(_controller, _status, _headers, socket) {
          signal.removeEventListener('abort', abort);
          resolve(socket);
        },
        onResponseStart(_controller, status) {
          if (status === 429) return;
          decline(status);
          abort();
        },
        onResponseData(_controller, chunk) {
          body = Buffer.concat([body, chunk]);
          if (body.length < TOO_MANY_CONNECTIONS.length) return;
          decline(429);
          abort();
        },
        onResponseEnd: () => decline(429),
        onResponseError: (_controller, error) => reject(error),
      },
    );
  });
}

/** Adds the HTTP framing header, on which the agent's size errors depend. */
function framing(body: RequestBody): string {
  if (body.kind === 'none') return '';
  const length = body.kind === 'stream' ? body.length : body.isChunked ? undefined : body.bytes.length;
  return length === undefined ? '\nTransfer-Encoding\nchunked' : `\nContent-Length\n${length}`;
}
