/** `client.config`: a validated object that follows the keys under one or more prefixes. */

import { renderJson } from '../formats/json.ts';
import type { KvEntry } from '../model/kv.ts';
import type { TxnAnswer } from '../model/txn.ts';
import { type Calls, errorReporter } from './calls.ts';
import { type ConfigEntry, InvalidConfigError, isSameValue, treeOf } from './config-tree.ts';
import { prefixPath, readEntries } from './kv.ts';
import { abortable, type Resource, resource } from './resource.ts';
import { decodeJsonResponse, type ReadOptions, RequestError } from './transport.ts';
import { LIVE_WATCH, type WatchOptions, watch } from './watch.ts';

/**
 * The part of Standard Schema, version 1, that the client uses. zod, valibot and ArkType implement it.
 *
 * @example
 * const schema: ConfigSchema<{ port: number }> = z.object({ port: z.coerce.number() });
 */
export interface ConfigSchema<T> {
  readonly '~standard': {
    readonly validate: (value: unknown) => Validation<T> | Promise<Validation<T>>;
  };
}

type Validation<T> =
  { readonly value: T; readonly issues?: undefined } | { readonly issues: readonly SchemaIssue[] };

interface SchemaIssue {
  readonly message: string;
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined;
}

/**
 * Options of `client.config`.
 *
 * @example
 * await client.config('app/', { schema, onError: (error) => log.warn(error) });
 */
export interface ConfigOptions<T> extends Pick<WatchOptions, 'datacenter' | 'backoff' | 'minIntervalMs'> {
  /** Validates and converts the keys. Without it, every value is text. */
  readonly schema?: ConfigSchema<T>;
  /** Cancels the first load. It has no effect once that has resolved. */
  readonly signal?: AbortSignal | undefined;
  /** Receives invalid updates and failed reads after the first load. Default: the client's `onError`. */
  readonly onError?: (error: unknown) => void;
}

/**
 * Iterating yields the values after the first, until `close()`. A slow or late loop gets only the latest.
 *
 * @example
 * await using config = await client.config('app/', { schema });
 * connect(config.value.db.host);
 * for await (const next of config) connect(next.db.host);
 */
export interface LiveConfig<T> extends Resource, AsyncIterable<T> {
  /** The last valid value. */
  readonly value: T;
  /** Why `value` may be out of date: a failed read or an invalid update. Undefined while it is current. */
  readonly error: unknown;
}

/** The most operations that every version of Consul accepts in a transaction. */
const MAX_PREFIXES = 64;

/** @throws the error of the first load, such as InvalidConfigError */
export async function liveConfig<T>(
  calls: Calls,
  given: string | readonly string[],
  options: ConfigOptions<T> = {},
): Promise<LiveConfig<T>> {
  const prefixes = foldersOf(given);
  const subject = `configuration ${prefixes.join(', ')}`;
  const { schema, signal, onError = errorReporter(calls, subject), ...watching } = options;
  if ('~standard' in options) throw new TypeError('pass the schema as { schema }');
  if (schema !== undefined && typeof schema['~standard']?.validate !== 'function')
    throw new TypeError('the schema must implement Standard Schema');
  signal?.throwIfAborted();
  const closing = new AbortController();
  const state = new ConfigState(prefixes, schema);
  const readFailures = new Map<string, unknown>();
  const config = resource(async () => {
    closing.abort();
    state.end();
  });

  const firstLoad = new Promise<void>((resolve, reject) => {
    const report = (error: unknown) => (state.isLoaded ? onError(error) : reject(error));
    const reload = serialized(async (watched: readonly ConfigEntry[]) => {
      const read = { ...watching, signal: closing.signal };
      const entries = prefixes.length === 1 ? watched : await readAtomically(calls, prefixes, read);
      if (!state.isLoaded) {
        const misnamed = await keysNamedAsFolders(calls, [given].flat(), entries, read);
        if (misnamed.length === prefixes.length) throw misnamed[0];
        for (const error of misnamed) onError(error);
      }
      await requireReadable(calls, prefixes, entries, read);
      const problem = await state.apply(entries);
      if (problem === undefined) resolve();
      else report(problem);
    });

    async function follow(prefix: string): Promise<void> {
      let loadedText = '';
      // Reloading is part of the read, so that the watch retries its failures too.
      const read = async (each: ReadOptions) => {
        const answer = await readEntries<KvEntry>(calls, prefixPath(prefix), { recurse: true }, each);
        if (answer.index === 0n) throw new Error(`the response for ${prefix} has no X-Consul-Index header`);
        const text = renderJson(answer.value, false);
        if (answer.index !== each.index || text !== loadedText) await reload(answer.value);
        loadedText = text;
        readFailures.delete(prefix);
        return answer;
      };
      const onRetry = (error: unknown) => {
        readFailures.set(prefix, error);
        report(error);
      };
      const backoff = { ...LIVE_WATCH.backoff, ...calls.defaults.backoff, ...watching.backoff };
      const settings = { ...LIVE_WATCH, ...watching, backoff, onRetry, signal: closing.signal };
      // Even a denied read is retried, because the token or its policy can be repaired.
      for await (const _ of watch(read, settings, calls.env, () => true));
    }

    // Invalid options fail the first load. Later, only `onError` can throw, which must not go unnoticed.
    for (const prefix of prefixes)
      void follow(prefix).catch((error: unknown) => (state.isLoaded ? Promise.reject(error) : reject(error)));
  });

  try {
    await abortable(firstLoad, signal);
  } catch (error) {
    await config.close();
    throw error;
  }
  return {
    ...config,
    get value() {
      return state.value;
    },
    get error() {
      return readFailures.values().next().value ?? state.problem;
    },
    [Symbol.asyncIterator]: () => state.updates(),
  };
}

/** Ends each prefix with a slash, so that `app` does not match `apple/`. */
function foldersOf(given: string | readonly string[]): string[] {
  const prefixes = [given].flat();
  if (prefixes.length === 0 || prefixes.length > MAX_PREFIXES || prefixes.some((prefix) => !prefix))
    throw new RangeError(`a configuration needs 1 to ${MAX_PREFIXES} prefixes that are not empty`);
  return prefixes.map((prefix) => (prefix.endsWith('/') ? prefix : `${prefix}/`));
}

/** Runs the calls of `work` one at a time, so that an older state never replaces a newer one. */
function serialized<A>(work: (argument: A) => Promise<void>): (argument: A) => Promise<void> {
  let last = Promise.resolve();
  return (argument) => {
    const run = () => work(argument);
    last = last.then(run, run);
    return last;
  };
}

/** Separate reads could see a transaction under one prefix and not yet under another. */
async function readAtomically(
  calls: Calls,
  prefixes: readonly string[],
  options: ReadOptions,
): Promise<ConfigEntry[]> {
  const body = renderJson(
    prefixes.map((Key) => ({ KV: { Verb: 'get-tree', Key } })),
    false,
  );
  const response = await calls.send({ method: 'PUT', path: '/v1/txn', body, options });
  return (decodeJsonResponse<TxnAnswer>(response).value.Results ?? []).flatMap(({ KV }) => KV ?? []);
}

/** @returns an error for each name that has no keys below it, but a value that the token can read */
async function keysNamedAsFolders(
  calls: Calls,
  names: readonly string[],
  entries: readonly ConfigEntry[],
  options: ReadOptions,
): Promise<InvalidConfigError[]> {
  const errors: InvalidConfigError[] = [];
  for (const name of names) {
    const isEmpty = !entries.some(({ Key }) => Key.startsWith(`${name}/`) && !Key.endsWith('/'));
    if (name.endsWith('/') || !isEmpty) continue;
    const found = await readEntries<KvEntry>(calls, prefixPath(name), {}, options).catch((error: unknown) => {
      // A policy for `app/` does not cover the key `app`.
      if (error instanceof RequestError && error.status === 403) return undefined;
      throw error;
    });
    if (!found?.value[0]?.Value) continue;
    const message = `is a key with a value, not a folder: store each setting under ${name}/, or read the key with client.kv`;
    errors.push(new InvalidConfigError([name], [{ path: '', message }]));
  }
  return errors;
}

/** Lists omit what the token cannot read. Reading an empty prefix as a key tells a denial from an absence. */
async function requireReadable(
  calls: Calls,
  prefixes: readonly string[],
  entries: readonly ConfigEntry[],
  options: ReadOptions,
): Promise<void> {
  for (const prefix of prefixes)
    if (!entries.some(({ Key }) => Key.startsWith(prefix)))
      await readEntries(calls, prefixPath(prefix), {}, options);
}

/** Invariant: `#current` holds the last valid value, and `problem` is set if later keys were invalid. */
class ConfigState<T> {
  problem: unknown;
  readonly #prefixes: readonly string[];
  readonly #schema: ConfigSchema<T> | undefined;
  readonly #waiters = new Set<() => void>();
  #current: { readonly value: T; readonly json: string; readonly version: number } | undefined;
  /** The keys of the last `apply`, as JSON. */
  #applied: string | undefined;
  #hasEnded = false;

  constructor(prefixes: readonly string[], schema: ConfigSchema<T> | undefined) {
    this.#prefixes = prefixes;
    this.#schema = schema;
  }

  get isLoaded(): boolean {
    return this.#current !== undefined;
  }

  get value(): T {
    if (this.#current === undefined) throw new Error('the configuration is not loaded');
    return this.#current.value;
  }

  /** @returns the problem with these keys, unless they are those of the previous call */
  async apply(entries: readonly ConfigEntry[]): Promise<unknown> {
    const applied = JSON.stringify(entries.map(({ Key, Value }) => [Key, Value]));
    if (applied === this.#applied) return undefined;
    this.#applied = applied;
    try {
      const tree = treeOf(this.#prefixes, entries);
      const json = JSON.stringify(tree);
      if (json !== this.#current?.json) this.#publish(await this.#validate(tree), json);
      this.problem = undefined;
    } catch (error) {
      this.problem = error;
    }
    return this.#hasEnded ? undefined : this.problem;
  }

  async *updates(): AsyncGenerator<T, void, void> {
    for (let seen = 0; !this.#hasEnded;) {
      const { version = 0 } = this.#current ?? {};
      if (version === seen) await new Promise<void>((resolve) => this.#waiters.add(resolve));
      else yield this.value;
      seen = version;
    }
  }

  end(): void {
    this.#hasEnded = true;
    this.#wake();
  }

  async #validate(tree: unknown): Promise<T> {
    // Without a schema, the signature of `client.config` makes T the tree's type.
    if (this.#schema === undefined) return tree as T;
    let result: Validation<T>;
    try {
      result = await this.#schema['~standard'].validate(tree);
    } catch (cause) {
      throw new InvalidConfigError(this.#prefixes, [{ path: '', message: String(cause) }], { cause });
    }
    if (!result.issues) return result.value;
    const issues = result.issues.map(({ path = [], message }) => ({
      path: path.map((each) => String(typeof each === 'object' ? each.key : each)).join('/'),
      message,
    }));
    throw new InvalidConfigError(this.#prefixes, issues);
  }

  #publish(value: T, json: string): void {
    const previous = this.#current;
    if (this.#hasEnded) return;
    // A schema can drop the keys that changed.
    if (previous !== undefined && isSameValue(value, previous.value)) this.#current = { ...previous, json };
    else this.#current = { value, json, version: previous === undefined ? 0 : previous.version + 1 };
    this.#wake();
  }

  #wake(): void {
    for (const wake of this.#waiters) wake();
    this.#waiters.clear();
  }
}
