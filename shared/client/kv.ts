/** `/v1/kv`: keys and values. */

import type { KvEntry } from '../model/kv.ts';
import type { Uint64 } from '../model/schema.ts';
import { type Calls, withBackoff } from './calls.ts';
import {
  type Answer,
  decodeJsonResponse,
  type Query,
  type ReadOptions,
  type WriteOptions,
} from './transport.ts';
import { type WatchOptions, watch } from './watch.ts';

export interface PutOptions extends WriteOptions {
  /** An opaque number stored with the value, 0 to 2⁶⁴ − 1. */
  readonly flags?: Uint64 | undefined;
  /** Check-and-set: writes only if this is the key's ModifyIndex. 0 writes only if the key does not exist. */
  readonly cas?: Uint64 | undefined;
  /** Acquires the key's lock for this session. */
  readonly acquire?: string | undefined;
  /** Releases the lock if this session holds it. */
  readonly release?: string | undefined;
}

/**
 * The key-value store.
 *
 * @example
 * const isCreated = await client.kv.put('app/port', '8080', { cas: 0 });
 * const port = await client.kv.text('app/port');
 */
export interface KvClient {
  /** Returns undefined if the key does not exist. */
  get(key: string, options?: ReadOptions): Promise<KvEntry | undefined>;
  /** The value as text; undefined when there is no such key. */
  text(key: string, options?: ReadOptions): Promise<string | undefined>;
  /** All entries whose key begins with `prefix`, sorted bytewise by key. */
  list(prefix: string, options?: ReadOptions): Promise<KvEntry[]>;
  /**
   * The keys that begin with `prefix`, each truncated after the first `separator` that follows the prefix.
   */
  keys(prefix: string, separator?: string, options?: ReadOptions): Promise<string[]>;
  /** @returns false if the `cas`, `acquire` or `release` condition failed */
  put(key: string, value: string | Uint8Array, options?: PutOptions): Promise<boolean>;
  /** @returns false when `cas` is not the key's ModifyIndex any more */
  delete(key: string, options?: WriteOptions & { readonly cas?: Uint64 | undefined }): Promise<boolean>;
  /** Deletes every key that begins with `prefix`. */
  deleteAll(prefix: string, options?: WriteOptions): Promise<void>;
  /** Watches a key. The value is undefined while the key does not exist. */
  watch(key: string, options?: WatchOptions): AsyncGenerator<Answer<KvEntry | undefined>, void, void>;
  watchAll(prefix: string, options?: WatchOptions): AsyncGenerator<Answer<KvEntry[]>, void, void>;
}

export function createKvClient(calls: Calls): KvClient {
  const { env, defaults } = calls;
  const one = async (key: string, options?: ReadOptions): Promise<Answer<KvEntry | undefined>> => {
    const response = await readEntries<KvEntry>(calls, keyPath(key), {}, options);
    return { ...response, value: response.value[0] };
  };
  const all = (prefix: string, options?: ReadOptions) =>
    readEntries<KvEntry>(calls, prefixPath(prefix), { recurse: true }, options);
  return {
    get: async (key, options) => (await one(key, options)).value,
    text: async (key, options) => {
      const entry = (await one(key, options)).value;
      return entry === undefined ? undefined : valueText(entry);
    },
    list: async (prefix, options) => (await all(prefix, options)).value,
    keys: async (prefix, separator, options) =>
      (await readEntries<string>(calls, prefixPath(prefix), { keys: true, separator }, options)).value,
    put: async (key, value, { datacenter, signal, ...query } = {}) => {
      const path = keyPath(key);
      requireStorable(value);
      const options = writeOptions(datacenter, signal);
      return decodeJsonResponse<boolean>(
        await calls.send({ method: 'PUT', path, query, body: value, options }),
      ).value;
    },
    delete: (key, { cas, ...options } = {}) =>
      calls.write<boolean>('DELETE', keyPath(key), { cas }, undefined, options),
    deleteAll: async (prefix, options) => {
      await calls.write('DELETE', prefixPath(prefix), { recurse: true }, undefined, options);
    },
    watch: (key, options = {}) => watch((each) => one(key, each), withBackoff(defaults, options), env),
    watchAll: (prefix, options = {}) =>
      watch((each) => all(prefix, each), withBackoff(defaults, options), env),
  };
}

/** Reads a list of entries. Consul responds to an empty result with 404, which becomes []. */
export async function readEntries<T>(
  calls: Pick<Calls, 'send'>,
  path: string,
  query: Query,
  options: ReadOptions = {},
): Promise<Answer<T[]>> {
  const raw = await calls.send({ method: 'GET', path, query, options, accept: [404] });
  const response = decodeJsonResponse<T[] | undefined>(
    raw.status === 404 ? { ...raw, bytes: new Uint8Array() } : raw,
  );
  return { ...response, value: response.value ?? [] };
}

/**
 * Decodes an entry's value. A null value becomes an empty array.
 *
 * @example
 * valueBytes({ Value: 'AQI=' }); // Uint8Array [1, 2]
 */
export function valueBytes({ Value }: Pick<KvEntry, 'Value'>): Uint8Array {
  return Uint8Array.from(atob(Value ?? ''), (char) => char.charCodeAt(0));
}

/**
 * A value as UTF-8 text.
 *
 * @example
 * valueText({ Value: 'aGVsbG8=' }); // 'hello'
 */
export function valueText(entry: Pick<KvEntry, 'Value'>): string {
  return new TextDecoder().decode(valueBytes(entry));
}

/** @throws TypeError for a value that `fetch` would send as `[object Object]` */
function requireStorable(value: unknown): void {
  if (typeof value !== 'object' || ArrayBuffer.isView(value)) return;
  if (/\[object (?:Object|Map|Set|Promise)\]/.test(String(value)))
    throw new TypeError('a value must be a string or a Uint8Array; use JSON.stringify to store an object');
}

function writeOptions(datacenter: string | undefined, signal: AbortSignal | undefined): WriteOptions {
  return { ...(datacenter !== undefined && { datacenter }), ...(signal !== undefined && { signal }) };
}

/** @throws RangeError for an empty key, or one that cannot be written as a path */
function keyPath(key: string): string {
  if (key === '') throw new RangeError('a key must not be empty');
  return prefixPath(key);
}

/**
 * Slashes are not encoded, so that logs and load balancers see the segments. Rejects `//`, `.` and `..`,
 * which path normalization would remove.
 */
export function prefixPath(prefix: string, endpoint = 'kv'): string {
  const parts = prefix.split('/');
  const isClean = parts.every((each, i) =>
    each === '' ? i === parts.length - 1 : each !== '.' && each !== '..',
  );
  if (!isClean)
    throw new RangeError(`the key cannot be represented in a URL path: ${JSON.stringify(prefix)}`);
  return `/v1/${endpoint}/${parts.map(encodeURIComponent).join('/')}`;
}
