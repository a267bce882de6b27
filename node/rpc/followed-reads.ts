/**
 * Answers that a client agent keeps at hand: a stale-allowed read that is asked again and again is followed by one
 * blocking query, and answered from memory for as long as that query is alive.
 */

import type { Env } from '../../shared/env.ts';
import type { TokenEpochs } from '../acl/token-epochs.ts';
import { AgentCache } from './agent-cache.ts';
import type { Backend, ReadReply } from './backend.ts';
import type { ReadEndpoint } from './endpoint.ts';

/** Only what is asked this often is worth a query of its own. */
const FOLLOW_AFTER_ASKS = 3;
const COUNTING_PERIOD_MS = 1000;
/** Questions counted at a time; a flood of different ones begins the period anew. */
const MAX_COUNTED = 4096;
/** An answer that nobody asked for in this time is let go. */
const IDLE_MS = 60_000;
const MAX_FOLLOWED = 1024;

export class FollowedReads {
  readonly #env: Env;
  readonly #read: Backend['read'];
  readonly #epochs: TokenEpochs;
  readonly #cache: AgentCache<ReadReply<unknown>>;
  readonly #asks = new Map<string, number>();
  #periodStartMs = 0;

  constructor(env: Env, read: Backend['read'], epochs: TokenEpochs, maxFollowed = MAX_FOLLOWED) {
    this.#env = env;
    this.#read = read;
    this.#epochs = epochs;
    this.#cache = new AgentCache(env, maxFollowed, IDLE_MS);
  }

  /** The kept answer, or undefined: then the caller asks a server, and asking often makes it kept. */
  get<Args, Result>(
    endpoint: ReadEndpoint<Args, Result>,
    args: Args,
    token: string,
  ): ReadReply<Result> | undefined {
    const key = `${endpoint.name} ${JSON.stringify([args, token])}`;
    const epochStartMs = () => this.#epochs(token);
    const followed = this.#cache.followed(key, epochStartMs);
    if (followed === undefined && this.#isAskedOften(key)) {
      const options = { datacenter: '', token, consistency: 'stale' } as const;
      const lookup = { key, kind: 'refresh', epochStartMs } as const;
      this.#cache
        .get({ ...lookup, fetch: (blocking) => this.#read(endpoint, args, { ...options, ...blocking }) })
        .catch(() => {
          // Whatever is wrong will show to the next one who asks a server.
        });
    }
    // The key holds the endpoint's name, which fixes the type of its result.
    return followed as ReadReply<Result> | undefined;
  }

  stop(): void {
    this.#cache.close();
  }

  #isAskedOften(key: string): boolean {
    const nowMs = this.#env.clock.monotonicMs();
    if (nowMs - this.#periodStartMs > COUNTING_PERIOD_MS || this.#asks.size >= MAX_COUNTED) {
      this.#asks.clear();
      this.#periodStartMs = nowMs;
    }
    const asks = (this.#asks.get(key) ?? 0) + 1;
    this.#asks.set(key, asks);
    return asks === FOLLOW_AFTER_ASKS;
  }
}
