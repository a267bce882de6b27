/** A scripted registry behind `fetch`, in simulated time, that records each request and how long it occupies a connection. */

import { type Clock, pause, repeat } from '../../../shared/env.ts';

export interface Exchange {
  /** The method and URL. */
  readonly request: string;
  readonly headers: Record<string, string>;
  readonly body: string;
  /** The other options of `fetch`, such as `redirect` and `keepalive`. */
  readonly options: object;
  readonly startMs: number;
  /** When the response was complete or the client gave up. Absent while the connection is in use. */
  endMs?: number;
}

/** A status, a connection error's code, or no response at all. */
export type Fault = number | 'ECONNREFUSED' | 'ECONNRESET' | 'silence';

const LATENCY_MS = 10;
const KEEPALIVE_MS = 15_000;
const DEFAULT_WAIT_MS = 300_000;
const NODE = { Node: 'a', Address: '127.0.0.1' };
const INSTANCE = {
  Node: NODE,
  Service: { ID: 'web-1', Service: 'web', Address: '127.0.0.1', Port: 8080 },
  Checks: [{ ServiceID: 'web-1', Status: 'passing' }],
};

export class RecordingRegistry {
  readonly exchanges: Exchange[] = [];
  /** Applies to new requests. */
  faultOf: (path: string) => Fault | undefined = () => undefined;
  readonly #clock: Clock;
  readonly #streams = new Set<() => void>();
  #lock = '';

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  readonly fetch: typeof fetch = async (input, init = {}) => {
    const { method: _method, headers: _headers, body: _body, signal: given, ...options } = init;
    const signal = given ?? (input instanceof Request ? input.signal : undefined);
    signal?.throwIfAborted();
    const request = new Request(input, init);
    const exchange: Exchange = {
      request: `${request.method} ${request.url}`,
      headers: Object.fromEntries(request.headers),
      options,
      startMs: this.#clock.monotonicMs(),
      body: await request.text(),
    };
    this.exchanges.push(exchange);
    const end = (): void => {
      exchange.endMs ??= this.#clock.monotonicMs();
    };
    const url = new URL(request.url);
    const fault = this.faultOf(url.pathname);
    await pause(this.#clock, delayMsOf(url, fault), signal);
    if (!fault && !signal?.aborted && /\/hold\/|\/watch\?/.test(url.href)) return this.#stream(signal, end);
    end();
    signal?.throwIfAborted();
    if (typeof fault === 'string') throw new TypeError('fetch failed', { cause: { code: fault } });
    if (fault !== undefined) return new Response('failed', { status: fault });
    return new Response(this.#bodyOf(request.method, url), { headers: { 'X-Consul-Index': '7' } });
  };

  endStreams(): void {
    for (const end of this.#streams) end();
  }

  #stream(signal: AbortSignal | undefined, onEnd: () => void): Response {
    const ended = new AbortController();
    const start = (stream: ReadableStreamDefaultController): void => {
      const keepalive = repeat(this.#clock, KEEPALIVE_MS, () => stream.enqueue(Buffer.from(':\n\n')));
      const end = (): void => {
        if (signal?.aborted) stream.error(signal.reason);
        else stream.close();
        ended.abort();
      };
      this.#streams.add(end);
      signal?.addEventListener('abort', end);
      ended.signal.addEventListener('abort', () => {
        signal?.removeEventListener('abort', end);
        this.#streams.delete(end);
        keepalive.cancel();
        onEnd();
      });
    };
    const body = new ReadableStream({ start, cancel: () => ended.abort() });
    return new Response(body, { headers: { 'Content-Type': 'text/event-stream' } });
  }

  #bodyOf(method: string, { pathname, searchParams: query }: URL): string {
    if (query.has('acquire')) this.#lock = `{"Flags":${query.get('flags')},"Session":"s","ModifyIndex":7}`;
    if (pathname === '/v1/session/create') return '{"ID":"s"}';
    if (pathname === '/v1/session/renew/s') return '[{"ID":"s"}]';
    if (pathname === '/v1/txn') return '{"Results":[]}';
    if (method !== 'GET') return 'true';
    if (pathname === '/v1/kv/lock') return `[${this.#lock}]`;
    if (pathname === '/v1/kv/app/') return '[{"Key":"app/a","Value":"MQ=="}]';
    if (pathname === '/v1/catalog/nodes') return JSON.stringify([NODE]);
    return JSON.stringify(pathname === '/v1/health/service/web' ? [INSTANCE] : []);
  }
}

/** Nothing changes, so a blocking query lasts for its whole wait time. */
function delayMsOf({ searchParams: query }: URL, fault: Fault | undefined): number {
  if (fault === 'silence') return DEFAULT_WAIT_MS;
  if (fault !== undefined || !Number(query.get('index'))) return LATENCY_MS;
  return Number(query.get('wait')?.replace('ms', '') ?? DEFAULT_WAIT_MS);
}
