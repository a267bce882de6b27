/** Adds TLS and ALPN-negotiated HTTP/2 to an HTTP/1.1 server. */

import type { Server } from 'node:http';
import type { ServerHttp2Session } from 'node:http2';
import type { TlsOptions } from 'node:tls';
import type { Clock } from '../../shared/env.ts';
import { streamAdmission } from '../../shared/node/connection-memory.ts';
import { detachListeners } from '../../shared/node/detach-listeners.ts';
import { http2Limits } from '../../shared/node/http2-limits.ts';
import { onPacedStream } from '../../shared/node/http2-pacing.ts';
import { refusePlainHttp } from '../../shared/node/parked-socket.ts';
import { loadHttp2 } from '../lib/builtin-http.ts';
import { acceptSecurely } from '../tls/accept.ts';
import { Http2Response, http2Request } from './http2-message.ts';
import type { Incoming, Outgoing } from './message.ts';

export interface HttpsOptions {
  /** The current TLS options, which change on reload. While undefined, no handshake succeeds. */
  readonly tls: () => TlsOptions | undefined;
  readonly handshakeTimeoutMs: number;
  readonly maxHeaderBytes: number;
  readonly clock: Clock;
  readonly dispatch: (incoming: Incoming, response: Outgoing) => void;
}

export interface Http2Sessions {
  /** Stops accepting requests. Each session closes after its last response. */
  leave(): void;
  destroyAll(): void;
}

/** Must be called before other 'connection' listeners are added to the server. */
export function enableHttps(server: Server, options: HttpsOptions): Http2Sessions {
  const { clock, dispatch, handshakeTimeoutMs, maxHeaderBytes, tls } = options;
  const sessions = new Set<ServerHttp2Session>();
  const http2 = loadHttp2().createServer(http2Limits(maxHeaderBytes));
  http2.on('session', (session) => {
    sessions.add(session);
    session.once('close', () => sessions.delete(session));
    const admitStream = streamAdmission(session);
    onPacedStream(session, clock, (stream, headers) => {
      const request = http2Request(stream, headers);
      if (admitStream(stream, request.url, request.rawHeaders))
        dispatch(request, new Http2Response(stream, headers[':method'] === 'HEAD'));
    });
  });
  // Intercept the built-in listener, so that it receives only decrypted HTTP/1.1 connections.
  const serve = detachListeners(server);
  const accept = acceptSecurely({
    options: tls,
    mayRefuse: true,
    handshakeTimeoutMs,
    clock,
    onPlain: (socket) => refusePlainHttp(socket, clock, handshakeTimeoutMs),
    onSecure(socket) {
      if (socket.alpnProtocol !== 'h2') return serve(socket);
      // The HTTP/1.1 server allows half-open sockets, which a session keeps forever unless the client sent GOAWAY.
      socket.once('end', () => socket.destroy());
      http2.emit('connection', socket);
    },
  });
  server.on('connection', accept);
  return {
    leave() {
      for (const session of sessions) session.close();
    },
    destroyAll() {
      for (const session of sessions) session.destroy();
    },
  };
}
