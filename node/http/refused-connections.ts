/** Responds with 429 to connections above the per-address limit, at a bounded cost. */

import type { Socket } from 'node:net';
import type { TlsOptions } from 'node:tls';
import { type RateLimit, TokenBucket } from '../../shared/async/token-bucket.ts';
import type { Clock } from '../../shared/env.ts';
import {
  CONNECTION_LIMIT_HEADER,
  CONNECTION_LIMIT_SETTING,
  TOO_MANY_CONNECTIONS,
} from '../../shared/http/connection-limit.ts';
import { acceptSecurely } from '../tls/accept.ts';

/** Refused connections that stay open for their request and response. */
export const MAX_LINGERING = 256;
/** From accepting a refused connection to closing it, whatever its client does. */
export const LINGER_MS = 3000;
/** A handshake costs ten times as much as the rest of a refusal, and a refused client may reconnect at once. */
export const HANDSHAKES: RateLimit = { burst: 256, perSecond: 50 };
/** A client that sends nothing for this long gets the response anyway. */
const REQUEST_WAIT_MS = 1000;
/** Above the largest KV value or transaction of the default configuration. */
const MAX_DISCARDED_BYTES = 1024 * 1024;

const BODY = `${TOO_MANY_CONNECTIONS}The request was not processed. Reuse connections, or raise ${CONNECTION_LIMIT_SETTING}.\n`;
const RESPONSE = [
  'HTTP/1.1 429 Too Many Requests',
  'Content-Type: text/plain',
  `Content-Length: ${BODY.length}`,
  'Retry-After: 1',
  `${CONNECTION_LIMIT_HEADER}: reached`,
  'Connection: close',
  '',
  BODY,
].join('\r\n');

export interface RefusedConnections {
  /** Takes over a new connection that has not been read from. */
  refuse(socket: Socket, isSecure: boolean): void;
  destroyAll(): void;
}

export function refusedConnections(tls: () => TlsOptions | undefined, clock: Clock): RefusedConnections {
  const lingering = new Set<Socket>();
  const handshakes = new TokenBucket(HANDSHAKES);
  const respond = (socket: Socket) => respondAfterRequest(socket, clock);
  const respondSecurely = acceptSecurely({
    options: withoutHttp2(tls),
    mayRefuse: true,
    handshakeTimeoutMs: LINGER_MS,
    clock,
    onPlain: respond,
    onSecure: respond,
  });
  return {
    refuse(socket, isSecure) {
      socket.on('error', ignore);
      const hasRoom = lingering.size < MAX_LINGERING;
      if (isSecure && (!hasRoom || handshakes.take(clock.monotonicMs()) === 0)) return void socket.destroy();
      // Closing with unread data resets the connection, so this client may not see its response.
      if (!hasRoom) return void socket.write(RESPONSE, 'latin1', () => socket.destroy());
      const timer = clock.setTimer(LINGER_MS, () => socket.destroy());
      lingering.add(socket);
      socket.on('close', () => {
        lingering.delete(socket);
        timer.cancel();
      });
      (isSecure ? respondSecurely : respond)(socket);
    },
    destroyAll() {
      for (const socket of lingering) socket.destroy();
    },
  };
}

/**
 * HTTP clients discard a response that precedes their request, and many read none until they have sent their whole
 * body. The connection therefore stays open until the client closes it.
 */
function respondAfterRequest(socket: Socket, clock: Clock): void {
  let discardedBytes = 0;
  const respond = (): void => {
    timer.cancel();
    if (socket.writable) socket.end(RESPONSE, 'latin1');
  };
  const timer = clock.setTimer(REQUEST_WAIT_MS, respond);
  socket.on('error', ignore).on('end', respond).on('close', respond);
  socket.on('data', (chunk: Buffer) => {
    respond();
    discardedBytes += chunk.length;
    if (discardedBytes > MAX_DISCARDED_BYTES) socket.pause();
  });
  socket.resume();
}

/** Clients that prefer HTTP/2 fall back to HTTP/1.1, which needs no session. Memoized, like the options themselves. */
function withoutHttp2(tls: () => TlsOptions | undefined): () => TlsOptions | undefined {
  let given: TlsOptions | undefined;
  let derived: TlsOptions | undefined;
  return () => {
    const now = tls();
    if (now !== given) derived = now && { ...now, ALPNProtocols: ['http/1.1'] };
    given = now;
    return derived;
  };
}

const ignore = (): void => undefined;
