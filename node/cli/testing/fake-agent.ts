/** An HTTP server that returns scripted responses and records requests. */

import http from 'node:http';
import type { AddressInfo } from 'node:net';

export interface RecordedRequest {
  readonly method: string;
  /** Decoded path, without the query. */
  readonly path: string;
  readonly query: URLSearchParams;
  readonly headers: http.IncomingHttpHeaders;
  readonly body: Buffer;
}

export interface FakeResponse {
  /** Defaults to 200. */
  readonly status?: number;
  readonly headers?: Readonly<Record<string, string>>;
  /** Objects are sent as JSON. */
  readonly body?: unknown;
  /** Keeps the response open after `body`, like a log stream. */
  readonly staysOpen?: boolean;
}

export type Route = FakeResponse | ((request: RecordedRequest) => FakeResponse | Promise<FakeResponse>);

export interface FakeAgent {
  /** `127.0.0.1:port`. */
  readonly address: string;
  readonly requests: RecordedRequest[];
  /** Responses that are still open. */
  readonly open: Set<http.ServerResponse>;
  close(): Promise<void>;
}

export const SELF: FakeResponse = {
  body: { Config: { NodeName: 'n1', Datacenter: 'dc1', Version: '1.16.4' } },
};

/** @param routes keyed by `METHOD /path`; a trailing `*` matches a prefix. Other requests get a 404. */
export async function startFakeAgent(routes: Readonly<Record<string, Route>>): Promise<FakeAgent> {
  const requests: RecordedRequest[] = [];
  const open = new Set<http.ServerResponse>();
  const all: Readonly<Record<string, Route>> = { 'GET /v1/agent/self': SELF, ...routes };
  const server = http.createServer(async (incoming, response) => {
    const chunks: Buffer[] = [];
    for await (const chunk of incoming) chunks.push(chunk as Buffer);
    const url = new URL(incoming.url ?? '/', 'http://agent');
    const request: RecordedRequest = {
      method: incoming.method ?? '',
      path: decodeURIComponent(url.pathname),
      query: url.searchParams,
      headers: incoming.headers,
      body: Buffer.concat(chunks),
    };
    requests.push(request);
    const route = routeOf(all, `${request.method} ${request.path}`);
    const scripted = typeof route === 'function' ? await route(request) : route;
    const { status = 200, headers = {}, body = '', staysOpen = false } = scripted;
    response.writeHead(status, headers);
    const bytes = typeof body === 'string' || body instanceof Uint8Array ? body : JSON.stringify(body);
    open.add(response);
    response.on('close', () => open.delete(response));
    if (staysOpen) response.write(bytes);
    else response.end(bytes);
  });
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  return {
    address: `127.0.0.1:${(server.address() as AddressInfo).port}`,
    requests,
    open,
    close() {
      server.closeAllConnections();
      return new Promise((resolve) => server.close(() => resolve()));
    },
  };
}

function routeOf(routes: Readonly<Record<string, Route>>, line: string): Route {
  const exact = Object.hasOwn(routes, line) ? routes[line] : undefined;
  if (exact !== undefined) return exact;
  const prefix = Object.keys(routes).find((key) => key.endsWith('*') && line.startsWith(key.slice(0, -1)));
  return (prefix === undefined ? undefined : routes[prefix]) ?? { status: 404, body: `no route: ${line}` };
}
