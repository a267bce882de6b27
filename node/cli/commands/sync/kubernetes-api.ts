/** Keeps a copy of a Kubernetes collection current by listing and then watching it. */

import { createBackoff, rateLimiter } from '../../../../shared/client/pacing.ts';
import { withTimeout } from '../../../../shared/client/resource.ts';
import { type Env, pause } from '../../../../shared/env.ts';
import { messageOf } from '../../../../shared/errors.ts';
import type { Logger } from '../../../../shared/log.ts';
import { at, fetchAllPages, listAt, textAt } from '../../../agent/cloud-join/cloud-api.ts';
import type { Cluster } from '../../../agent/cloud-join/k8s.ts';
import { failureLog, RETRY_BACKOFF } from '../../../agent/sources/reconciler.ts';
import { streamRequest } from '../../../lib/http-client.ts';
import { readJsonLines, readText } from '../../../lib/response-body.ts';

const PAGE_SIZE = 500;
const MAX_PAGE_BYTES = 256 * 1024 * 1024;
const MAX_EVENT_BYTES = 16 * 1024 * 1024;
/** The server ends a watch after this time. One that outlasts the request timeout has a dead connection. */
const WATCH_S = 45;
const REQUEST_TIMEOUT_MS = 60_000;
const MIN_WATCH_INTERVAL_MS = 1000;
const GONE = 410;

export interface KubernetesApi {
  /** Called for each request, because service account tokens rotate. */
  readonly cluster: () => Cluster;
  readonly env: Env;
  readonly log: Logger;
}

export interface Resource<T> {
  readonly path: string;
  /** Extracts the fields in use. A change to any other field is ignored. */
  readonly parse: (object: unknown) => T;
}

/** The server no longer has the changes since the requested version. */
class ExpiredError extends Error {}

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

  constructor(api: KubernetesApi, resource: Resource<T>) {
    this.#api = api;
    this.#resource = resource;
  }

  /** Resolves when the signal aborts. Never rejects. */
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
    for (let version: string | undefined; !signal.aborted; await nextTurn()) {
      try {
        if (version === undefined) {
          version = await this.#list(signal);
          onChange();
        }
        version = await this.#watch(version, signal, onOpen, onChange);
      } catch (error) {
        if (signal.aborted) return;
        // After any failure the server may have been restored, and its versions would mean something else.
        version = undefined;
        if (error instanceof ExpiredError) {
          log.info('the watch has expired, listing again', { path });
          continue;
        }
        this.failure = messageOf(error);
        failures.failed(error);
        outageStartMs ??= env.clock.monotonicMs();
        onFailure(env.clock.monotonicMs() - outageStartMs);
        await pause(env.clock, backoff.nextDelayMs(), signal);
      }
    }
  }

  /** @returns the version of the listing */
  async #list(signal: AbortSignal): Promise<string> {
    const { path, parse } = this.#resource;
    const pages = await fetchAllPages(
      async (token) => {
        const page = await fetchPage(this.#api, path, { limit: String(PAGE_SIZE), continue: token }, signal);
        const objects = listAt(page, 'items').map((item) => [keyOf(item), parse(item)] as const);
        return { objects, version: versionOf(page), next: textAt(page, 'metadata', 'continue') };
      },
      ({ next }) => next,
    );
    this.objects = new Map(pages.flatMap(({ objects }) => objects));
    return pages[0]?.version ?? '';
  }

  /** @returns the version from which to resume */
  #watch(from: string, signal: AbortSignal, onOpen: () => void, onChange: () => void): Promise<string> {
    const query = {
      watch: 'true',
      allowWatchBookmarks: 'true',
      timeoutSeconds: String(WATCH_S),
      resourceVersion: from,
    };
    return get(this.#api, this.#resource.path, query, signal, async (body) => {
      onOpen();
      let version = from;
      for await (const event of readJsonLines(body, MAX_EVENT_BYTES)) {
        const [type, object] = [textAt(event, 'type'), at(event, 'object')];
        if (type === 'ERROR') throw statusError(Number(at(object, 'code')), textAt(object, 'message'));
        version = versionOf(object) || version;
        if (this.#apply(type, object)) onChange();
      }
      return version;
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

function get<T>(
  { cluster, env }: KubernetesApi,
  path: string,
  query: Record<string, string>,
  parent: AbortSignal,
  consume: (body: AsyncIterable<Uint8Array>) => Promise<T>,
): Promise<T> {
  const { url, token, ...tls } = cluster();
  const target = new URL(`${url.replace(/\/$/, '')}${path}?${new URLSearchParams(query)}`);
  const headers = token === undefined ? {} : { authorization: `Bearer ${token}` };
  return withTimeout(env.clock, REQUEST_TIMEOUT_MS, parent, (signal) =>
    streamRequest(target, { headers, tls }, signal, async ({ status, body }) => {
      if (status === 200) return consume(body);
      throw statusError(status, statusMessage(await readText(body, MAX_EVENT_BYTES, 'the API server')));
    }),
  );
}

function statusError(status: number, message: string): Error {
  return new (status === GONE ? ExpiredError : Error)(`the API server responded with ${status}: ${message}`);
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
