/** Keeps a copy of a Kubernetes collection current by listing and then watching it. */

import { createBackoff, rateLimiter } from '../../shared/client/pacing.ts';
import { withTimeout } from '../../shared/client/resource.ts';
import { type Env, pause } from '../../shared/env.ts';
import { messageOf } from '../../shared/errors.ts';
import type { Logger } from '../../shared/log.ts';
import { at, fetchAllPages, listAt, textAt } from '../agent/cloud-join/cloud-api.ts';
import type { Cluster } from '../agent/cloud-join/kubeconfig.ts';
import type { PluginCredentials } from '../agent/cloud-join/kubeconfig-plugin.ts';
import { failureLog, RETRY_BACKOFF } from '../agent/sources/reconciler.ts';
import { streamRequest } from '../lib/http-client.ts';
import { readJsonLines, readText } from '../lib/response-body.ts';
import { retryAfterMs, TOO_MANY_REQUESTS } from './retry-after.ts';

const PAGE_SIZE = 500;
const MAX_PAGE_BYTES = 256 * 1024 * 1024;
const MAX_EVENT_BYTES = 16 * 1024 * 1024;
/** The server ends a watch after this time. One that outlasts the request timeout has a dead connection. */
const WATCH_S = 45;
const REQUEST_TIMEOUT_MS = 60_000;
const MIN_WATCH_INTERVAL_MS = 1000;
const UNAUTHORIZED = 401;
const GONE = 410;

export interface KubernetesApi {
  /** Called for each request, because service account tokens rotate. */
  readonly cluster: () => Cluster;
  readonly credentials: PluginCredentials;
  readonly env: Env;
  readonly log: Logger;
  /** By path, the monotonic time at which the last `Retry-After` ends. It outlasts a writer's term. */
  readonly notBeforeMs: Map<string, number>;
}

export interface Resource<T> {
  readonly path: string;
  /** Extracts the fields in use. A change to any other field is ignored. */
  readonly parse: (object: unknown) => T;
}

/** An error response, or the error that ends a watch. */
class StatusError extends Error {
  readonly status: number;
  /** 0 if the server has asked for no delay. */
  readonly retryAfterMs: number;

  constructor(status: number, message: string, delayMs: number) {
    super(`the API server responded with ${status}: ${message}`);
    this.status = status;
    this.retryAfterMs = delayMs;
  }
}

const hasStatus = (error: unknown, status: number) => error instanceof StatusError && error.status === status;

/** Runs a request, and repeats it while the server responds with 429. */
type Throttled = <R>(request: () => Promise<R>) => Promise<R>;

/** @throws Error unless the collection can be listed */
export async function probe(
  api: KubernetesApi,
  { path }: Resource<unknown>,
  signal: AbortSignal,
): Promise<void> {
  await fetchPage(api, path, { limit: '1' }, signal);
}

/** Invariant: `objects` is a complete listing plus later events. A partial listing is never visible. */
export class Collection<T> {
  /** By `namespace/name`. Undefined until the first listing is complete. */
  objects: Map<string, T> | undefined;
  /** Why the copy may be outdated. */
  failure: string | undefined;
  readonly #api: KubernetesApi;
  readonly #resource: Resource<T>;
  /** The version of `objects`, from which the next watch resumes. */
  #version = '';

  constructor(api: KubernetesApi, resource: Resource<T>) {
    this.#api = api;
    this.#resource = resource;
  }

  /**
   * Resolves when the signal aborts. Never rejects.
   *
   * @param onFailure gets 0 for a 429, which is no outage: another replica's listings would only add load
   */
  async follow(
    signal: AbortSignal,
    onChange: () => void,
    onFailure: (outageMs: number) => void,
  ): Promise<void> {
    const { env, log } = this.#api;
    const { path } = this.#resource;
    const failures = failureLog(log, `reading ${path}`);
    const backoff = createBackoff(env, RETRY_BACKOFF);
    const nextTurn = rateLimiter(env, MIN_WATCH_INTERVAL_MS, signal);
    let outageStartMs: number | undefined;
    const onOpen = () => {
      outageStartMs = undefined;
      this.failure = undefined;
      failures.succeeded();
      backoff.reset();
    };
    const fail = (error: unknown, outageMs: number) => {
      this.failure = messageOf(error);
      failures.failed(error);
      onFailure(outageMs);
      return pause(env.clock, backoff.nextDelayMs(), signal);
    };
    const throttled: Throttled = async (request) => {
      for (; ; await nextTurn())
        try {
          return await request();
        } catch (error) {
          if (signal.aborted || !hasStatus(error, TOO_MANY_REQUESTS)) throw error;
          outageStartMs = undefined;
          await fail(error, 0);
        }
    };
    // After any other failure the server may have been restored, and its versions would mean something else.
    for (; !signal.aborted; await nextTurn()) {
      try {
        await this.#list(signal, throttled);
        onChange();
        for (; !signal.aborted; await nextTurn())
          await throttled(() => this.#watch(signal, onOpen, onChange));
      } catch (error) {
        if (signal.aborted) return;
        if (hasStatus(error, GONE)) {
          log.info('the watch has expired, listing again', { path });
          continue;
        }
        outageStartMs ??= env.clock.monotonicMs();
        await fail(error, env.clock.monotonicMs() - outageStartMs);
      }
    }
  }

  async #list(signal: AbortSignal, throttled: Throttled): Promise<void> {
    const { path, parse } = this.#resource;
    const pages = await fetchAllPages(
      async (token) => {
        const query = { limit: String(PAGE_SIZE), continue: token };
        const page = await throttled(() => fetchPage(this.#api, path, query, signal));
        const objects = listAt(page, 'items').map((item) => [keyOf(item), parse(item)] as const);
        return { objects, version: versionOf(page), next: textAt(page, 'metadata', 'continue') };
      },
      ({ next }) => next,
    );
    this.objects = new Map(pages.flatMap(({ objects }) => objects));
    this.#version = pages[0]?.version ?? '';
  }

  #watch(signal: AbortSignal, onOpen: () => void, onChange: () => void): Promise<void> {
    const query = {
      watch: 'true',
      allowWatchBookmarks: 'true',
      timeoutSeconds: String(WATCH_S),
      resourceVersion: this.#version,
    };
    return get(this.#api, this.#resource.path, query, signal, async (body) => {
      onOpen();
      for await (const event of readJsonLines(body, MAX_EVENT_BYTES)) {
        const [type, object] = [textAt(event, 'type'), at(event, 'object')];
        if (type === 'ERROR') {
          const seconds = String(at(object, 'details', 'retryAfterSeconds'));
          const delayMs = retryAfterMs(seconds, this.#api.env.clock.nowMs());
          throw new StatusError(Number(at(object, 'code')), textAt(object, 'message'), delayMs);
        }
        this.#version = versionOf(object) || this.#version;
        if (this.#apply(type, object)) onChange();
      }
    });
  }

  /** @returns whether the copy has changed */
  #apply(type: string, object: unknown): boolean {
    const key = keyOf(object);
    if (type === 'DELETED') return this.objects?.delete(key) === true;
    if (type !== 'ADDED' && type !== 'MODIFIED') return false;
    const parsed = this.#resource.parse(object);
    if (JSON.stringify(parsed) === JSON.stringify(this.objects?.get(key))) return false;
    this.objects?.set(key, parsed);
    return true;
  }
}

function fetchPage(
  api: KubernetesApi,
  path: string,
  query: Record<string, string>,
  signal: AbortSignal,
): Promise<unknown> {
  return get(api, path, query, signal, async (body) => {
    const page: unknown = JSON.parse(await readText(body, MAX_PAGE_BYTES, 'the API server'));
    // Another server's response must not be taken for an empty collection.
    if (!textAt(page, 'kind').endsWith('List') || versionOf(page) === '')
      throw new Error(`${path} did not return a Kubernetes list`);
    return page;
  });
}

async function get<T>(
  { cluster, credentials, env: { clock }, notBeforeMs }: KubernetesApi,
  path: string,
  query: Record<string, string>,
  parent: AbortSignal,
  consume: (body: AsyncIterable<Uint8Array>) => Promise<T>,
): Promise<T> {
  const waitMs = (notBeforeMs.get(path) ?? 0) - clock.monotonicMs();
  if (waitMs > 0) await pause(clock, waitMs, parent);
  parent.throwIfAborted();
  const current = cluster();
  const { request, invalidate } = await credentials.authenticate(current, parent);
  const target = new URL(`${current.url}${path}?${new URLSearchParams(query)}`);
  try {
    return await withTimeout(clock, REQUEST_TIMEOUT_MS, parent, (signal) =>
      streamRequest(target, request, signal, async ({ status, headers, body }) => {
        if (status === 200) return consume(body);
        if (status === UNAUTHORIZED) invalidate();
        const message = statusMessage(await readText(body, MAX_EVENT_BYTES, 'the API server'));
        throw new StatusError(status, message, retryAfterMs(headers['retry-after'] ?? '', clock.nowMs()));
      }),
    );
  } catch (error) {
    if (error instanceof StatusError) notBeforeMs.set(path, clock.monotonicMs() + error.retryAfterMs);
    throw error;
  }
}

function statusMessage(body: string): string {
  try {
    return textAt(JSON.parse(body), 'message');
  } catch {
    // A proxy's error page.
    return body.slice(0, 200);
  }
}

const keyOf = (object: unknown) =>
  `${textAt(object, 'metadata', 'namespace')}/${textAt(object, 'metadata', 'name')}`;
const versionOf = (object: unknown) => textAt(object, 'metadata', 'resourceVersion');
