/**
 * A stand-in for a Worker's VPC Network binding, after Cloudflare's documentation. It reaches any address, trusts no private CA, throws
 * `ProxyError: CODE`, and opens one connection per request, all from one address.
 */

import { once } from 'node:events';
import { createServer, request as httpRequest, type IncomingMessage, type ServerResponse } from 'node:http';
import { request as httpsRequest } from 'node:https';
import type { AddressInfo } from 'node:net';

/** The address of the tunnel's machine, as agents see it. */
const SOURCE = '127.0.0.77';

export interface Tunnel extends Disposable {
  /** A Worker module that serves as the binding. */
  readonly module: string;
  /** The origins to which requests were sent. */
  readonly destinations: Set<string>;
  /** The requests that wait for a response. */
  readonly open: Set<IncomingMessage>;
}

export async function startTunnel(): Promise<Tunnel> {
  const [destinations, open] = [new Set<string>(), new Set<IncomingMessage>()];
  const server = createServer((incoming, outgoing) => {
    const origin = String(incoming.headers['x-destination']);
    destinations.add(origin);
    open.add(incoming);
    outgoing.on('close', () => open.delete(incoming));
    forward(new URL(origin), incoming, outgoing);
  });
  await once(server.listen({ host: '127.0.0.1', port: 0, backlog: 4096 }), 'listening');
  return {
    module: bindingModule((server.address() as AddressInfo).port),
    destinations,
    open,
    [Symbol.dispose]: () => server.close().closeAllConnections(),
  };
}

function forward(destination: URL, incoming: IncomingMessage, outgoing: ServerResponse): void {
  const { 'x-destination': _, ...headers } = incoming.headers;
  const send = destination.protocol === 'https:' ? httpsRequest : httpRequest;
  const options = { method: incoming.method, path: incoming.url, agent: false, localAddress: SOURCE };
  const sent = send(
    destination,
    { ...options, headers: { ...headers, host: destination.host } },
    (response) => {
      outgoing.writeHead(response.statusCode ?? 0, response.headers);
      response.on('error', () => outgoing.destroy()).pipe(outgoing);
    },
  );
  sent.on('error', ({ code = '' }: NodeJS.ErrnoException) => {
    if (!outgoing.headersSent) outgoing.writeHead(599, { 'x-proxy-error': proxyErrorOf(code) }).end();
  });
  outgoing.on('close', () => sent.destroy());
  incoming.pipe(sent);
}

function proxyErrorOf(code: string): string {
  if (code === 'ECONNREFUSED') return 'connection_refused';
  return /CERT|VERIFY/.test(code) ? 'tls_certificate_error' : 'connection_terminated';
}

/** The caller's `fetch` follows the redirects that this module returns, unless it is told not to. */
function bindingModule(port: number): string {
  return `export default {
  async fetch({ body, headers: given, method, signal, url }) {
    const { origin, pathname, search } = new URL(url);
    const headers = new Headers(given);
    headers.set('x-destination', origin);
    const init = { body, headers, method, redirect: 'manual', signal };
    const response = await fetch('http://127.0.0.1:${port}' + pathname + search, init);
    const code = response.headers.get('x-proxy-error');
    if (code !== null) throw new Error('ProxyError: ' + code);
    return response;
  },
};`;
}
