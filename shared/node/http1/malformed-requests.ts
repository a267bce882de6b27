/** Gives the requests that node:http refuses a response with a body, as Go's server does. */

import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Duplex } from 'node:stream';

export const REQUEST_TIMEOUT = refusal('408 Request Timeout');

const REFUSALS: Readonly<Record<string, string>> = {
  ERR_HTTP_REQUEST_TIMEOUT: REQUEST_TIMEOUT,
  HPE_CHUNK_EXTENSIONS_OVERFLOW: refusal('413 Payload Too Large'),
  HPE_HEADER_OVERFLOW: refusal('431 Request Header Fields Too Large'),
  HPE_INVALID_URL: refusal('400 Bad Request', ': percent-encode the URL'),
};

/** The listener for 'clientError'. */
export function rejectMalformedRequest(error: Error & { code?: string }, socket: Duplex): void {
  const { code = '' } = error;
  // Other errors are those of the connection or its TLS handshake.
  if (!socket.writable || !/^(HPE|ERR_HTTP)_/.test(code)) socket.destroy();
  else socket.end(REFUSALS[code] ?? refusal('400 Bad Request'));
}

/** Replaces the server's `requireHostHeader`. @returns whether the request was refused */
export function rejectsMissingHost(
  { headers, httpVersion }: IncomingMessage,
  response: ServerResponse,
): boolean {
  if (httpVersion !== '1.1' || headers.host !== undefined) return false;
  response.writeHead(400, ['Content-Type', 'text/plain; charset=utf-8', 'Connection', 'close']);
  response.end('400 Bad Request: missing required Host header');
  return true;
}

function refusal(status: string, advice = ''): string {
  return `HTTP/1.1 ${status}\r\nContent-Type: text/plain; charset=utf-8\r\nConnection: close\r\n\r\n${status}${advice}`;
}
