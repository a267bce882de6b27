/** The request primitives on which all client methods are built. */

import type { Env } from '../env.ts';
import { renderJson } from '../json.ts';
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
}

export function createCalls(transport: Transport, env: Env): Calls {
  const read = async <T>(path: string, query: Query = {}, options: ReadOptions = {}) =>
    decodeJsonResponse<T>(await transport.send({ method: 'GET', path, query, options }));
  return {
    read,
    watch: <T>(path: string, query: Query = {}, options: WatchOptions = {}) =>
      watch((each) => read<T>(path, query, each), options, env),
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
