/** A worker thread's response cache, which avoids a round trip to the main thread while an entry is valid. */

import { LruCache } from '../../../shared/collections/lru-cache.ts';
import type { Clock } from '../../../shared/env.ts';
import type { CacheValidityView, ValidityCheck } from '../../cache/cache-validity.ts';
import type { CacheHits } from './messages.ts';

/** Entry TTL. The main thread must see that a query is still in use, and may have enabled request logging. */
const TTL_MS = 1000;
const MAX_ENTRIES = 8192;
const MAX_BYTES = 32 << 20;

export interface CachedResponse {
  readonly status: number;
  readonly headers: readonly string[];
  readonly body: Uint8Array;
}

interface Entry extends CachedResponse {
  readonly bytes: number;
  readonly url: string;
  readonly isEmptyList: boolean;
  readonly isValid: ValidityCheck;
  readonly expiresAtMs: number;
  /** The hits by address, as they appear in `served`. */
  clients: { readonly served: CacheHits; readonly times: Map<string, number> } | undefined;
}

export class ResponseCache {
  readonly #validity: CacheValidityView;
  readonly #clock: Clock;
  readonly #entries = new LruCache<string, Entry>(MAX_ENTRIES, {
    maxBytes: MAX_BYTES,
    bytesOf: ({ bytes }, key) => key.length + bytes,
  });
  #served = new Map<string, CacheHits>();

  constructor(validity: CacheValidityView, clock: Clock) {
    this.#validity = validity;
    this.#clock = clock;
  }

  /**
   * Passes a valid cached response to `write`.
   * @param request the cache key: method, target and all headers
   * @param address the client's, if lookups are counted
   * @returns whether it was a hit
   */
  serve(request: string, write: (response: CachedResponse) => void, address?: string): boolean {
    const entry = this.#entries.get(request);
    if (entry === undefined) return false;
    const startedMs = this.#clock.monotonicMs();
    if (startedMs >= entry.expiresAtMs || !entry.isValid()) {
      this.#entries.delete(request);
      return false;
    }
    write(entry);
    const served = this.#served.get(entry.url) ?? {
      url: entry.url,
      times: 0,
      emptyTimes: 0,
      tookMs: 0,
      clients: [],
    };
    served.times++;
    if (entry.isEmptyList) served.emptyTimes++;
    served.tookMs += this.#clock.monotonicMs() - startedMs;
    this.#served.set(entry.url, served);
    if (address === undefined) return true;
    if (entry.clients?.served !== served) {
      entry.clients = { served, times: new Map() };
      served.clients.push({
        rawHeaders: request.split('\n').slice(2),
        bodyBytes: entry.bytes,
        times: entry.clients.times,
      });
    }
    entry.clients.times.set(address, (entry.clients.times.get(address) ?? 0) + 1);
    return true;
  }

  /** Call before forwarding a request to the main thread. @returns a callback that caches the response */
  prepareStore(request: string, url: string): (response: CachedResponse, stamp: string) => void {
    const taken = this.#validity.capture();
    const expiresAtMs = this.#clock.monotonicMs() + TTL_MS;
    return (response, stamp) => {
      // Copy a slice so that the entry does not retain a much larger buffer.
      const ownsBuffer = response.body.buffer.byteLength === response.body.length;
      const body = ownsBuffer ? response.body : new Uint8Array(response.body);
      this.#entries.set(request, {
        ...response,
        body,
        bytes: body.length,
        url,
        isEmptyList: body.length <= '[]\n'.length && String.fromCharCode(...body).startsWith('[]'),
        isValid: taken(stamp),
        expiresAtMs,
        clients: undefined,
      });
    };
  }

  /** Returns and resets the hit counts. */
  takeServed(): readonly CacheHits[] {
    const served = [...this.#served.values()];
    this.#served = new Map();
    return served;
  }
}
