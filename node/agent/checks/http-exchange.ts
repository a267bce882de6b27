/** Sends one request of an HTTP check, over HTTP/1.1 or, if a TLS server selects it, HTTP/2. */

import type { ClientHttp2Session, ClientHttp2Stream } from 'node:http2';
import type { Socket } from 'node:net';
import { withDefaultWindows } from '../../../shared/node/http2-windows.ts';
import { loadHttp2, STATUS_CODES } from '../../lib/builtin-http.ts';
import { addressOf } from './check-url.ts';
import { type DialSettings, dial } from './dial.ts';
import { closeGracefully } from './graceful-close.ts';
import { authorityOf, type CheckRequest, fieldsOf, http1Text, targetOf } from './http-request.ts';
import {
  Http1ResponseParser,
  MAX_HEAD_BYTES,
  type ResponseHead,
  type ResponseListener,
} from './http1-response.ts';
import { EofError } from './interruption.ts';

const PROTOCOLS = ['h2', 'http/1.1'];
/** RFC 9113 §8.2.2. */
const HTTP1_ONLY_FIELD = /^(?:connection|proxy-connection|keep-alive|upgrade|http2-settings|te)$/;
const MAX_HTTP2_FIELDS = 10_000;

type Finish = (error: unknown) => void;

/**
 * Uses a new connection, because a reused one would hide that the service stopped accepting. Once the head has
 * arrived, an error or timeout only ends the body.
 */
export function exchange(
  request: CheckRequest,
  settings: DialSettings,
  listener: ResponseListener,
  signal: AbortSignal,
): Promise<ResponseHead> {
  return send(request, settings, listener, signal, undefined);
}

/** Like `exchange`, but keeps the connection after the response. See `CheckConnection`. */
export async function exchangeAndHold(
  request: CheckRequest,
  settings: DialSettings,
  signal: AbortSignal,
  responded: () => void,
): Promise<void> {
  await send(request, settings, { head: () => true, body: () => undefined }, signal, responded);
}

/** @param responded if set, a complete response calls it instead of closing a persistent connection */
async function send(
  request: CheckRequest,
  { clock, tls, denied }: DialSettings,
  listener: ResponseListener,
  signal: AbortSignal,
  responded: (() => void) | undefined,
): Promise<ResponseHead> {
  const { hostname: host, port } = addressOf(request.url);
  const isTls = request.url.scheme === 'https';
  const isHeld = responded !== undefined;
  const target = { clock, host, port, denied, tls: isTls ? tls : undefined, protocols: PROTOCOLS, isHeld };
  const socket = await dial(target, signal);
  return new Promise((resolve, reject) => {
    let session: ClientHttp2Session | undefined;
    let received: ResponseHead | undefined;
    const finish: Finish = (error) => {
      signal.removeEventListener('abort', finish);
      session?.destroy();
      if (isHeld && session === undefined) closeGracefully(socket.off('secureConnect', begin), clock);
      else socket.destroy();
      if (received === undefined) reject(error);
      else resolve(received);
    };
    const recording: ResponseListener = {
      head(head) {
        received = head;
        return listener.head(head);
      },
      body: (chunk) => listener.body(chunk),
    };
    signal.addEventListener('abort', finish);
    socket.on('error', finish);
    const begin = () => {
      try {
        if (Reflect.get(socket, 'alpnProtocol') !== 'h2')
          return sendHttp1(socket, request, recording, finish, responded);
        session = http2Session(socket, finish);
        const stream = sendHttp2(session, request, recording, finish);
        const ended = () => finish(new EofError('unexpected EOF'));
        if (responded === undefined) stream.once('end', ended).once('close', ended);
        else {
          session.once('close', ended);
          stream.once('close', () => (received === undefined || stream.rstCode ? ended() : responded()));
        }
      } catch (error) {
        finish(error);
      }
    };
    if (signal.aborted) finish(signal.reason);
    else if (isTls) socket.once('secureConnect', begin);
    else begin();
  });
}

function sendHttp1(
  socket: Socket,
  request: CheckRequest,
  listener: ResponseListener,
  finish: Finish,
  responded: (() => void) | undefined,
): void {
  const parser = new Http1ResponseParser(request.method, listener);
  const read = (bytes: Buffer) => {
    try {
      if (!parser.push(bytes)) return;
    } catch (error) {
      return finish(error);
    }
    if (responded === undefined || !parser.isPersistent()) return finish(undefined);
    socket.off('data', read).resume();
    responded();
  };
  socket.on('data', read);
  socket.once('end', () => finish(parser.endError()));
  socket.write(http1Text(request, responded === undefined ? 'close' : 'keep-alive'), 'latin1');
}

function http2Session(socket: Socket, finish: Finish): ClientHttp2Session {
  const options = {
    createConnection: () => socket,
    ...withDefaultWindows({ enablePush: false, maxHeaderListSize: MAX_HEAD_BYTES }),
    maxHeaderListPairs: MAX_HTTP2_FIELDS,
    strictFieldWhitespaceValidation: false,
  };
  // The socket is connected and the request names its own authority, so this one is unused.
  return loadHttp2().connect('https://localhost', options).on('error', finish);
}

function sendHttp2(
  session: ClientHttp2Session,
  request: CheckRequest,
  listener: ResponseListener,
  finish: Finish,
): ClientHttp2Stream {
  const fields = Object.groupBy(fieldsOf(request), ([name]) => name.toLowerCase());
  const headers = Object.entries(fields)
    .filter(([name]) => !HTTP1_ONLY_FIELD.test(name))
    .map(([name, values = []]) => [name, values.map(([, value]) => value)]);
  const stream = session.request(
    {
      ':method': request.method,
      ':authority': authorityOf(request),
      ':path': targetOf(request),
      ...Object.fromEntries(headers),
    },
    { endStream: request.body === '' },
  );
  stream.once(
    'response',
    ({ ':status': code = 0, location = '', 'content-encoding': contentEncoding = '' }) => {
      const status = `${code} ${STATUS_CODES[code] ?? ''}`;
      if (!listener.head({ code, status, location, contentEncoding })) finish(undefined);
    },
  );
  stream.on('data', (chunk: Uint8Array) => listener.body(chunk));
  stream.on('error', finish);
  if (request.body !== '') stream.end(request.body, 'latin1');
  return stream;
}
