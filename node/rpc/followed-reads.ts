/**
 * A client agent's cache of frequent stale reads. Each is refreshed by one blocking query, and served from
 * memory while that query is healthy.
 */

import type { MaybePromise } from '../../shared/async/maybe-promise.ts';
import { lineageOf } from '../../shared/catalog/list-copies.ts';
import { valueSize } from '../../shared/collections/value-size.ts';
import type { Env } from '../../shared/env.ts';
import type { TokenEpochs } from '../acl/token-epochs.ts';
import { AgentCache } from '../cache/agent-cache.ts';
import type { Backend, ReadOptions, ReadReply } from './backend.ts';
import type { ReadEndpoint } from './endpoint.ts';

/** Requests per counting period that justify a dedicated blocking query. */
const CACHE_AFTER_MISSES = 3;
const COUNTING_PERIOD_MS = 1000;
/** Maximum distinct keys counted. Reaching it restarts the period. */
const MAX_COUNTED = 4096;
/** Entries unused for this long are evicted. */
const IDLE_MS = 60_000;
const MAX_FOLLOWED = 1024;

export class FollowedReads {
  readonly #env: Env;
  readonly #read: Backend['read'];
  readonly #epochs: TokenEpochs;
  readonly #cache: AgentCache<ReadReply<unknown>>;
  readonly #misses = new Map<string, number>();
  #periodStartMs = 0;

  constructor(env: Env, read: Backend['read'], epochs: TokenEpochs, maxFollowed = MAX_FOLLOWED) {
    this.#env = env;
    this.#read = read;
    this.#epochs = epochs;
    this.#cache = new AgentCache(env, maxFollowed, IDLE_MS, (reply) =>
      // A copy of a large list has a budget of its own, and measuring it after each change would cost more than the change.
      Array.isArray(reply.value) && lineageOf(reply.value) !== undefined ? 0 : valueSize(reply),
    );
  }

  /** Returns the cached response, or undefined on a miss. Frequent misses add a followable read to the cache. */
  get<Args, Result, Summary = Result>(
    endpoint: ReadEndpoint<Args, Result>,
    args: Args,
    token: string,
    read?: (options: ReadOptions) => Promise<ReadReply<Summary>>,
  ): MaybePromise<ReadReply<Result | Summary> | undefined> {
    if (!endpoint.isFollowable) return undefined;
    const key = `${endpoint.name} ${JSON.stringify([args, token])}`;
    const epochStartMs = () => this.#epochs(token);
    const followed = this.#cache.followed(key, epochStartMs);
    if (followed === undefined && this.#isFrequent(key)) {
      const options = { datacenter: '', token, consistency: 'stale' } as const;
      const lookup = { key, kind: 'refresh', epochStartMs } as const;
      const fetch = read ?? ((given: ReadOptions) => this.#read(endpoint, args, given));
      this.#cache.get({ ...lookup, fetch: (blocking) => fetch({ ...options, ...blocking }) }).catch(() => {
        // The next request to a server surfaces the error.
      });
    }
    // The key holds the endpoint's name, which fixes the type of its result.
    return followed as MaybePromise<ReadReply<Result | Summary> | undefined>;
  }

  stop(): void {
    this.#cache.close();
  }

  #isFrequent(key: string): boolean {
    const nowMs = this.#env.clock.monotonicMs();
    if (nowMs - this.#periodStartMs > COUNTING_PERIOD_MS || this.#misses.size >= MAX_COUNTED) {
      this.#misses.clear();
      this.#periodStartMs = nowMs;
    }
    const misses = (this.#misses.get(key) ?? 0) + 1;
    this.#misses.set(key, misses);
    return misses === CACHE_AFTER_MISSES;
  }
}
