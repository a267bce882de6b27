/** The client's HTTP layer: URLs, timeouts, response metadata and errors. */

import type { Clock } from '../env.ts';
import { parseUint64Json } from '../uint64-json.ts';

/** `undefined` is left out, `true` is sent without a value, a list repeats the parameter. */
export type QueryValue = string | number | bigint | boolean | readonly string[] | undefined;
export type Query = Readonly<Record<string, QueryValue>>;

/** Options of a read. */
export interface ReadOptions {
  /** `stale` lets any server respond. `consistent` makes the leader verify its leadership first. */
  readonly consistency?: 'default' | 'stale' | 'consistent';
  /** Overrides the client's datacenter. */
  readonly datacenter?: string;
  /**
   * The `index` of the previous response, which makes this a blocking query. 0 and undefined do not block.
   */
  readonly index?: bigint | undefined;
  /** Maximum wait time of a blocking query, > 0. Default: 5 minutes. Limit: 10 minutes. */
  readonly waitMs?: number | undefined;
  /** Aborts the request. */
  readonly signal?: AbortSignal | undefined;
}

/** Options of a write. */
export type WriteOptions = Pick<ReadOptions, 'datacenter' | 'signal'>;

export interface Answer<T> {
  readonly value: T;
  /**
   * Pass it as `index` to the next read. 0n if the endpoint has no index. It can be lower than in an earlier
   * response.
   */
  readonly index: bigint;
  /** Whether the responding server knows a leader. True if the endpoint does not report it. */
  readonly hasLeader: boolean;
  /** Milliseconds since the responding server's last contact with the leader. */
  readonly lastContactMs: number;
}

/** An error response. `message` contains the request, the status and the response body. */
export class RequestError extends Error {
  /** HTTP status; 0 for a redirect in browsers, which don't show it. */
  readonly status: number;
  /** The response body. */
  readonly reason: string;

  constructor(request: string, status: number, reason: string) {
    super(`${request}: ${status} ${reason}`);
    this.name = 'RequestError';
    this.status = status;
    this.reason = reason;
  }
}

export interface TransportOptions {
  /** The base URL without a trailing slash. */
  readonly address: string;
  readonly token: string | undefined;
  readonly datacenter: string | undefined;
  readonly timeoutMs: number;
  readonly fetch: typeof fetch;
  readonly clock: Clock;
}

export interface RequestInput {
  readonly method: 'GET' | 'PUT' | 'POST' | 'DELETE';
  /** The percent-encoded path, starting with `/v1/`. */
  readonly path: string;
  readonly query?: Query;
  readonly body?: string | Uint8Array | undefined;
  readonly options?: ReadOptions | undefined;
  /** Statuses to accept in addition to 200. */
  readonly accept?: readonly number[];
}

/** A response with an undecoded body. */
export interface RawResponse {
  readonly status: number;
  readonly headers: Pick<Headers, 'get'>;
  readonly bytes: Uint8Array;
}

export interface Transport {
  /**
   * @throws RequestError for an error response, DOMException `TimeoutError` on timeout, or any error from
   * `fetch`
   */
  send(input: RequestInput): Promise<RawResponse>;
  /**
   * Sends a GET request and streams the body. The timeout applies only to the headers. Throws like `send`.
   */
  stream(input: Pick<RequestInput, 'path' | 'query' | 'options'>): Promise<ReadableStream<Uint8Array>>;
}

const DEFAULT_WAIT_MS = 300_000;

export function createTransport(settings: TransportOptions): Transport {
  return {
    async send(input) {
      const { method, path, options = {}, accept = [] } = input;
      const deadline = startDeadline(settings, options);
      try {
        const response = await settings.fetch(urlOf(settings, input), {
          method,
          // The server redirects non-canonical paths. Following the redirect would write to a different key.
          redirect: 'manual',
          headers: settings.token === undefined ? {} : { 'X-Consul-Token': settings.token },
          signal: deadline.signal,
          ...(input.body === undefined ? {} : { body: input.body as BodyInit }),
        });
        const bytes = new Uint8Array(await response.arrayBuffer());
        const { status, headers } = response;
        if (status !== 200 && !accept.includes(status))
          throw new RequestError(`${method} ${path}`, status, textOf(bytes));
        return { status, headers, bytes };
      } finally {
        deadline.end();
      }
    },
    async stream(input) {
      const { path, options = {} } = input;
      const deadline = startDeadline(settings, options);
      try {
        const { status, body } = await get(settings, input, deadline.signal);
        if (status === 200 && body !== null) return body;
        throw new RequestError(`GET ${path}`, status, body === null ? '' : await new Response(body).text());
      } finally {
        deadline.end();
      }
    },
  };
}

async function get(
  settings: TransportOptions,
  input: Pick<RequestInput, 'path' | 'query' | 'options'>,
  signal: AbortSignal,
): Promise<{ readonly status: number; readonly body: ReadableStream<Uint8Array> | null }> {
  const headers = settings.token === undefined ? {} : { 'X-Consul-Token': settings.token };
  const url = urlOf(settings, { method: 'GET', ...input });
  const { status, body } = await settings.fetch(url, { redirect: 'manual', headers, signal });
  return { status, body };
}

/** Decodes a JSON response. Integers outside the safe range become bigints. */
export function decodeJsonResponse<T>({ headers, bytes }: RawResponse): Answer<T> {
  const index = headers.get('x-consul-index') ?? '';
  return {
    // The body is not validated here: the agent's tests enforce the response types.
    value: (bytes.length === 0 ? undefined : parseUint64Json(textOf(bytes))) as T,
    index: /^\d+$/.test(index) ? BigInt(index) : 0n,
    hasLeader: headers.get('x-consul-knownleader') !== 'false',
    lastContactMs: Number(headers.get('x-consul-lastcontact') ?? 0),
  };
}

export function textOf(bytes: Uint8Array): string {
  return new TextDecoder().decode(bytes);
}

function urlOf({ address, datacenter }: TransportOptions, input: RequestInput): string {
  const pairs = Object.entries(parametersOf(datacenter, input)).flatMap(([name, value]) =>
    pairsOf(name, value),
  );
  return `${address}${input.path}${pairs.length === 0 ? '' : `?${pairs.join('&')}`}`;
}

/** Merges a request's query with the parameters derived from its options. */
export function parametersOf(
  datacenter: string | undefined,
  { query = {}, options = {} }: Pick<RequestInput, 'query' | 'options'>,
): Query {
  const { consistency = 'default', index, waitMs } = options;
  const isBlocking = index !== undefined && index > 0n;
  return {
    dc: options.datacenter ?? datacenter,
    stale: consistency === 'stale',
    consistent: consistency === 'consistent',
    index: isBlocking ? index : undefined,
    wait: isBlocking && waitMs !== undefined ? `${Math.max(1, Math.round(waitMs))}ms` : undefined,
    ...query,
  };
}

function pairsOf(name: string, value: QueryValue): string[] {
  if (value === undefined || value === false) return [];
  if (value === true) return [name];
  const values = typeof value === 'object' ? value : [String(value)];
  return values.map((each) => `${name}=${encodeURIComponent(each)}`);
}

/** A blocking query extends the timeout by its wait time plus the server's jitter of up to 1/16. */
function startDeadline({ timeoutMs, clock }: TransportOptions, { index = 0n, waitMs, signal }: ReadOptions) {
  const waitsMs = index > 0n ? (waitMs ?? DEFAULT_WAIT_MS) * (17 / 16) : 0;
  const controller = new AbortController();
  const timer = clock.setTimer(timeoutMs + waitsMs, () =>
    controller.abort(new DOMException('the request timed out', 'TimeoutError')),
  );
  return {
    signal: signal === undefined ? controller.signal : AbortSignal.any([controller.signal, signal]),
    end: () => timer.cancel(),
  };
}
