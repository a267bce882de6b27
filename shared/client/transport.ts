/** The client's HTTP layer: URLs, timeouts, failover, response metadata and errors. */

import type { Clock } from '../env.ts';
import { JsonBatches, LONG_JSON_BYTES } from '../formats/json-batches.ts';
import { parseUint64Json } from '../formats/uint64-json.ts';
import { CONNECTION_LIMIT_HEADER, TOO_MANY_CONNECTIONS } from '../http/connection-limit.ts';
import { knownLeaderOf } from '../http/known-leader.ts';
import { isTimeout, isUnsent, RegistryUnavailableError, shareIdentity } from './errors.ts';
import { abortable, withTimeout } from './resource.ts';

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
  /** Maximum wait time of a blocking query, > 0. Default: 4 minutes. Limit: 10 minutes. */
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

/**
 * An error response. `message` contains the request, the status and the response body.
 *
 * @example
 * if (error instanceof RequestError && error.status === 403) console.error('permission denied');
 */
export class RequestError extends Error {
  static {
    shareIdentity(RequestError, 'RequestError');
  }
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

/** The classification of a failed request. Each caller applies its own policy to it. */
export type Failure =
  | 'no-response'
  | 'connection-limit' // 429 at an agent's per-address limit. Agents up to 0.8.0 reset the connection instead.
  | 'rate-limit' // Any other 429.
  | 'refused' // Any other status below 500.
  | 'no-leader' // 500 from an agent that is cut off from the leader.
  | 'leader-change' // 500 after the leader, or the connection to it, was lost during the request.
  | 'server-error' // Any other 500, which includes invalid requests.
  | 'not-implemented' // 501.
  | 'unavailable' // 502 and above.
  | 'unknown'; // Not the error of a request.

export interface TransportOptions {
  /** Base URLs without a trailing slash; at least one. */
  readonly addresses: readonly string[];
  readonly token: string | undefined | (() => string | undefined | Promise<string | undefined>);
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
  readonly headers?: Readonly<Record<string, string>>;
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
  /** @throws RequestError for an error response, or RegistryUnavailableError for none or a refused connection */
  send(input: RequestInput): Promise<RawResponse>;
  /**
   * Sends a GET request and streams the body. The timeout applies only to the headers. Throws like `send`.
   */
  stream(input: Pick<RequestInput, 'path' | 'query' | 'options'>): Promise<ReadableStream<Uint8Array>>;
}

/** With the server's jitter, this stays below the 300 s for which Node's `fetch` waits for headers. */
const MAX_REQUEST_WAIT_MS = 240_000;
const MAX_WAIT_MS = 600_000;
const NO_LEADER = /No cluster leader|No known Consul servers|rpc error getting client|Raft leader not found/;

type ReadBody<T> = (response: Response) => Promise<T>;

export function createTransport(settings: TransportOptions): Transport {
  const { addresses, clock } = settings;
  let preferred = 0;

  /** Tries each address at most once. A write moves on only if it was certainly not sent. */
  async function failOver<T>(input: RequestInput, readBody: ReadBody<T>): Promise<T> {
    const { signal, index = 0n } = input.options ?? {};
    const first = preferred;
    for (let tried = 1; ; tried++) {
      const at = (first + tried - 1) % addresses.length;
      try {
        return await exchange(settings, addresses[at] ?? '', input, readBody);
      } catch (error) {
        // Heartbeats and renewals have shorter timeouts of their own, and must also leave a silent address.
        const hasFailed = signal?.aborted ? isTimeout(signal.reason) && index === 0n : isUnavailable(error);
        if (hasFailed && preferred === at) preferred = (at + 1) % addresses.length;
        const isSafe = input.method === 'GET' || isUnsent(error);
        if (!hasFailed || !isSafe || signal?.aborted || tried === addresses.length) throw error;
      }
    }
  }

  return {
    async send(input) {
      const { index = 0n, waitMs = MAX_REQUEST_WAIT_MS } = input.options ?? {};
      if (index <= 0n) return failOver(input, readWhole);
      // A longer wait is split into several requests.
      for (let remainingMs = Math.min(waitMs, MAX_WAIT_MS); ;) {
        const startMs = clock.monotonicMs();
        const options = { ...input.options, waitMs: Math.min(remainingMs, MAX_REQUEST_WAIT_MS) };
        const response = await failOver({ ...input, options }, readWhole);
        const waitedMs = clock.monotonicMs() - startMs;
        remainingMs -= waitedMs;
        if (indexOf(response) !== index || waitedMs < MAX_REQUEST_WAIT_MS || remainingMs <= 0)
          return response;
      }
    },
    stream: (input) => failOver({ method: 'GET', ...input }, async ({ body }) => body ?? new Blob().stream()),
  };
}

export function classify(error: unknown): Failure {
  if (error instanceof RegistryUnavailableError)
    return classify(error.cause) === 'connection-limit' ? 'connection-limit' : 'no-response';
  if (!(error instanceof RequestError)) return 'unknown';
  const { status, reason } = error;
  // Status 0 is a hidden redirect, except in the subclasses of the CLI and the UI.
  if (status === 0 && error.constructor !== RequestError) return 'no-response';
  if (status === 429)
    return reason.startsWith(TOO_MANY_CONNECTIONS.trimEnd()) ? 'connection-limit' : 'rate-limit';
  if (status < 500) return 'refused';
  if (status > 500) return status === 501 ? 'not-implemented' : 'unavailable';
  if (NO_LEADER.test(reason)) return 'no-leader';
  return /leadership lost|not the leader|\bEOF$/.test(reason) ? 'leader-change' : 'server-error';
}

export function failedWith(error: unknown, ...failures: Failure[]): boolean {
  return failures.includes(classify(error));
}

function isUnavailable(error: unknown): boolean {
  return failedWith(error, 'no-response', 'connection-limit', 'no-leader', 'unavailable');
}

async function readWhole(response: Response): Promise<RawResponse> {
  const { status, headers } = response;
  return { status, headers, bytes: new Uint8Array(await response.arrayBuffer()) };
}

/**
 * Sends the request to one address, and once more if the token was refused and has been replaced meanwhile. Throws
 * like `Transport.send`.
 */
export function exchange<T>(
  { fetch, token, clock, timeoutMs, datacenter }: Omit<TransportOptions, 'addresses'>,
  address: string,
  input: RequestInput,
  readBody: ReadBody<T>,
): Promise<T> {
  const { method, path, body, options = {}, accept = [] } = input;
  const url = address + path + queryText(parametersOf(datacenter, input));

  async function attempt(secret: string | undefined, signal: AbortSignal): Promise<T | RequestError> {
    const headers = { ...input.headers, ...(secret != null && { 'X-Consul-Token': secret }) };
    // The error of `fetch` would quote the token.
    if (/[^\t -~\x80-\xff]/.test(secret?.trim() ?? ''))
      throw new TypeError('the token contains characters that a header cannot carry');
    try {
      const response = await fetch(url, {
        method,
        // The server redirects non-canonical paths. Following the redirect would write to a different key.
        redirect: 'manual',
        headers,
        signal,
        ...(body === undefined ? {} : { body: body as BodyInit }),
      });
      const { status } = response;
      if (status === 200 || accept.includes(status)) return await readBody(response);
      const error = new RequestError(`${method} ${path}`, status, textOf((await readWhole(response)).bytes));
      // Consul resets such a connection, and programs get the same error class from both.
      if (failedWith(error, 'connection-limit') && response.headers.has(CONNECTION_LIMIT_HEADER)) throw error;
      return error;
    } catch (error) {
      options.signal?.throwIfAborted();
      throw new RegistryUnavailableError(address, signal.aborted ? signal.reason : error);
    }
  }

  // A blocking query extends the timeout by its wait time plus the server's jitter of up to 1/16.
  const waitsMs = (options.index ?? 0n) > 0n ? (options.waitMs ?? 0) * (17 / 16) : 0;
  return withTimeout(clock, timeoutMs + waitsMs, options.signal, async (signal, timeout) => {
    const secret = typeof token === 'function' ? await abortable(Promise.resolve(token()), signal) : token;
    let result = await attempt(secret, signal);
    if (result instanceof RequestError && result.status === 403 && typeof token === 'function') {
      timeout.restart();
      const replacement = await abortable(Promise.resolve(token()), signal);
      if (replacement !== secret) result = await attempt(replacement, signal);
    }
    if (result instanceof RequestError) throw result;
    return result;
  });
}

/** Decodes a JSON response. Integers outside the safe range become bigints. */
export function decodeJsonResponse<T>(response: RawResponse): Answer<T> {
  const { headers, bytes } = response;
  return {
    // The body is not validated here: the agent's tests enforce the response types.
    value: (bytes.length === 0 ? undefined : parseBody(bytes)) as T,
    index: indexOf(response),
    hasLeader: knownLeaderOf((name) => headers.get(name)) !== false,
    lastContactMs: Number(headers.get('x-consul-lastcontact') ?? 0),
  };
}

function parseBody(bytes: Uint8Array): unknown {
  if (bytes.length < LONG_JSON_BYTES) return parseUint64Json(textOf(bytes));
  const batches = new JsonBatches()
    .write(bytes)
    .end()
    .map((batch) => parseUint64Json(textOf(batch)));
  return batches.length === 1 ? batches[0] : batches.flat();
}

/** An index of 0 becomes 1, as Consul's documentation advises, because a query with index 0 does not block. */
function indexOf({ headers }: RawResponse): bigint {
  const index = headers.get('x-consul-index') ?? '';
  return /^\d+$/.test(index) ? BigInt(index) || 1n : 0n;
}

export function textOf(bytes: Uint8Array): string {
  return new TextDecoder().decode(bytes);
}

/** Formats a query string such as `?dc=dc1&keys`. Returns '' if there are no parameters. */
export function queryText(query: Query): string {
  const pairs = Object.entries(query).flatMap(([name, value]) => pairsOf(name, value));
  return pairs.length === 0 ? '' : `?${pairs.join('&')}`;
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
