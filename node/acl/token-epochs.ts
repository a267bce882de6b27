/** Tracks the permission epoch of each token that reads from an agent's response cache. */

import { catchMaybe, chain, type MaybePromise } from '../../shared/async/maybe-promise.ts';
import { LruCache } from '../../shared/collections/lru-cache.ts';
import type { Clock } from '../../shared/env.ts';
import { nextEpoch, type PermissionEpoch } from '../../shared/http/permission-epoch.ts';
import { TRUSTED } from './caller.ts';
import type { CallerResolver } from './caller-resolver.ts';

/** Returns the start of the token's epoch; `Infinity` if the token does not resolve. Never rejects. */
export type TokenEpochs = (secret: string) => MaybePromise<number>;

const MAX_TOKENS = 16_384;

export function createTokenEpochs(callers: CallerResolver, clock: Clock): TokenEpochs {
  const epochs = new LruCache<string, PermissionEpoch>(MAX_TOKENS);
  const startOf = (secret: string, fingerprint: string): number => {
    const previous = epochs.get(secret);
    const epoch = nextEpoch(previous, fingerprint, clock.monotonicMs());
    // Eviction is safe: a new epoch only causes cache misses.
    if (epoch !== previous) epochs.set(secret, epoch);
    return epoch.startMs;
  };
  return (secret) =>
    catchMaybe(
      () =>
        chain(callers(secret), (caller) =>
          caller === TRUSTED
            ? Number.NEGATIVE_INFINITY
            : startOf(secret, caller.fingerprint ?? caller.accessor),
        ),
      // The request bypasses the cache, and the server reports the error.
      () => Number.POSITIVE_INFINITY,
    );
}
