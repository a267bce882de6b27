/** The request primitives on which all client methods are built. */

import type { Env } from '../env.ts';
import { renderJson } from '../formats/json.ts';
import type { BackoffOptions } from './pacing.ts';
import {
  type Answer,
  decodeJsonResponse,
  type Query,
  type RawResponse,
  type ReadOptions,
  type RequestInput,
  type Transport,
  type WriteOptions,
} from './transport.ts';
import { type WatchOptions, watch } from './watch.ts';

export interface Calls {
  /** Sends a GET request and returns the result with its index. */
  read<T>(path: string, query?: Query, options?: ReadOptions): Promise<Answer<T>>;
  /** Watches an endpoint with blocking queries. */
  watch<T>(path: string, query?: Query, options?: WatchOptions): AsyncGenerator<Answer<T>, void, void>;
  /** Sends a request with an optional JSON body and decodes the response. */
  write<T>(
    method: 'PUT' | 'POST' | 'DELETE',
    path: string,
    query?: Query,
    body?: unknown,
    options?: WriteOptions,
  ): Promise<T>;
  send(input: RequestInput): Promise<RawResponse>;
  readonly stream: Transport['stream'];
  readonly env: Env;
  readonly defaults: Defaults;
}

/** The client's options that single calls can override. */
export interface Defaults {
  readonly backoff?: BackoffOptions | undefined;
  readonly onError?: ((error: unknown) => void) | undefined;
}

const REPEAT_WARNING_MS = 60_000;

export function createCalls(transport: Transport, env: Env, defaults: Defaults = {}): Calls {
  const read = async <T>(path: string, query: Query = {}, options: ReadOptions = {}) =>
    decodeJsonResponse<T>(await transport.send({ method: 'GET', path, query, options }));
  return {
    read,
    watch: <T>(path: string, query: Query = {}, options: WatchOptions = {}) =>
      watch((each) => read<T>(path, query, each), withBackoff(defaults, options), env),
    write: async <T>(
      method: 'PUT' | 'POST' | 'DELETE',
      path: string,
      query: Query = {},
      body?: unknown,
      options: WriteOptions = {},
    ) => {
      const json = body === undefined ? undefined : renderJson(body, false);
      return decodeJsonResponse<T>(await transport.send({ method, path, query, body: json, options })).value;
    },
    send: (input) => transport.send(input),
    stream: (input) => transport.stream(input),
    env,
    defaults,
  };
}

/** Completes the backoff of a call with the client's. */
export function withBackoff<T extends Pick<WatchOptions, 'backoff'>>({ backoff }: Defaults, options: T): T {
  return { ...options, backoff: { ...backoff, ...options.backoff } };
}

/**
 * The handler for errors of background work: the client's `onError`, or else a warning on the console, which
 * repeats the same text at most once a minute.
 */
export function errorReporter({ defaults, env }: Calls, subject: string): (error: unknown) => void {
  if (defaults.onError !== undefined) return defaults.onError;
  const warned = new Set<string>();
  let sinceMs = Number.NEGATIVE_INFINITY;
  return (error) => {
    if (env.clock.monotonicMs() - sinceMs >= REPEAT_WARNING_MS) {
      sinceMs = env.clock.monotonicMs();
      warned.clear();
    }
    const text = `proconsul: ${subject}: ${error}`;
    // biome-ignore lint/suspicious/noConsole: the only log that every runtime has
    if (!warned.has(text)) console.warn(text);
    warned.add(text);
  };
}

/**
 * Encodes one path segment.
 *
 * @throws RangeError if the text is empty, `.` or `..`
 */
export function pathSegment(text: string): string {
  if (text === '' || text === '.' || text === '..')
    throw new RangeError(`invalid name: ${JSON.stringify(text)}`);
  return encodeURIComponent(text);
}
