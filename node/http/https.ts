/** Adds TLS and ALPN-negotiated HTTP/2 to an HTTP/1.1 server. */

import type { Server } from 'node:http';
import type { TlsOptions } from 'node:tls';
import type { Clock } from '../../shared/env.ts';
import { detachListeners } from '../../shared/node/detach-listeners.ts';
import { refusePlainHttp } from '../../shared/node/handshakes.ts';
import { Http2Connection, type Http2Options } from '../../shared/node/http2-connection.ts';
import { http2Limits } from '../../shared/node/http2-limits.ts';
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

/** Must be called before other 'connection' listeners are added to the server. */
export function enableHttps(server: Server, options: HttpsOptions): void {
  const { clock, dispatch, handshakeTimeoutMs, maxHeaderBytes, tls } = options;
  const http2: Http2Options = {
    limits: http2Limits(maxHeaderBytes),
    clock,
    serve: (stream, fields) =>
      dispatch(http2Request(stream, fields), new Http2Response(stream, fields[':method'] === 'HEAD')),
  };
  // Intercept the built-in listener, so that it receives only decrypted HTTP/1.1 connections.
  const serve = detachListeners(server);
  const accept = acceptSecurely({
    options: tls,
    mayRefuse: true,
    handshakeTimeoutMs,
    clock,
    onPlain: (socket) => refusePlainHttp(socket, clock, handshakeTimeoutMs),
    onSecure: (socket) => (socket.alpnProtocol === 'h2' ? new Http2Connection(socket, http2) : serve(socket)),
  });
  server.on('connection', accept);
}
