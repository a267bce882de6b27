/** A worker thread's response cache, which avoids a round trip to the main thread while an entry is valid. */

import type { Clock } from '../../../shared/env.ts';
import { LruCache } from '../../../shared/lru-cache.ts';
import type { CacheValidityView, ValidityCheck } from '../../rpc/standing.ts';
import type { Served } from './messages.ts';

/** Entry TTL. The main thread must see that a query is still in use, and may have enabled request logging. */
const LONGEST_MS = 1000;
const MAX_ANSWERS = 8192;
const MAX_BYTES = 32 << 20;

export interface KeptAnswer {
  readonly status: number;
  readonly headers: readonly string[];
  readonly body: Uint8Array;
}

interface Entry extends KeptAnswer {
  readonly bytes: number;
  readonly url: string;
  readonly stands: ValidityCheck;
  readonly endsMs: number;
}

export class KeptAnswers {
  readonly #standing: CacheValidityView;
  readonly #clock: Clock;
  readonly #entries = new LruCache<string, Entry>(MAX_ANSWERS, {
    maxBytes: MAX_BYTES,
    bytesOf: ({ bytes }, key) => key.length + bytes,
  });
  #served = new Map<string, Served>();

  constructor(standing: CacheValidityView, clock: Clock) {
    this.#standing = standing;
    this.#clock = clock;
  }

  /**
   * Passes a valid cached response to `write`.
   * @param request the cache key: method, target and all headers
   * @returns whether it was a hit
   */
  give(request: string, write: (answer: KeptAnswer) => void): boolean {
    const entry = this.#entries.get(request);
    if (entry === undefined) return false;
    const startedMs = this.#clock.monotonicMs();
    if (startedMs >= entry.endsMs || !entry.stands()) {
      this.#entries.delete(request);
      return false;
    }
    write(entry);
    const served = this.#served.get(entry.url) ?? { url: entry.url, times: 0, tookMs: 0 };
    served.times++;
    served.tookMs += this.#clock.monotonicMs() - startedMs;
    this.#served.set(entry.url, served);
    return true;
  }

  /** Call before forwarding a request to the main thread. @returns a callback that caches the response */
  expect(request: string, url: string): (answer: KeptAnswer, terms: string) => void {
    const taken = this.#standing.capture();
    const endsMs = this.#clock.monotonicMs() + LONGEST_MS;
    return (answer, terms) => {
      // Copy a slice so that the entry does not retain a much larger buffer.
      const isAlone = answer.body.buffer.byteLength === answer.body.length;
      const body = isAlone ? answer.body : new Uint8Array(answer.body);
      this.#entries.set(request, { ...answer, body, bytes: body.length, url, stands: taken(terms), endsMs });
    };
  }

  /** Returns and resets the hit counts. */
  takeServed(): readonly Served[] {
    const served = [...this.#served.values()];
    this.#served = new Map();
    return served;
  }
}
