/**
 * Resolves tokens from the replicated state. ACL changes take effect immediately, including for blocking
 * queries.
 */

import type { Clock } from '../../../shared/env.ts';
import { ConsulError, noClusterLeader } from '../../../shared/errors.ts';
import { LruCache } from '../../../shared/lru-cache.ts';
import { ANONYMOUS_SECRET } from '../../../shared/model/acl.ts';
import { type AuthorizerCache, type ResolvedToken, resolvedToken } from '../../acl/authorizer-cache.ts';
import type { Caller } from '../../acl/caller.ts';
import { aclNotFound, NO_PERMISSIONS } from '../../acl/caller-resolver.ts';
import { bootstrapIndex, POLICIES, ROLES, tokenBySecret, withId } from '../../state/acl.ts';
import type { Store } from '../../state/store.ts';
import type { Tables } from '../../state/tables.ts';
import { topic } from '../../state/topics.ts';

/** Aborts a blocking query whose caller's permissions changed, so that it is authorized again. */
export const PERMISSIONS_CHANGED = new ConsulError(
  'permission-denied',
  403,
  'the permissions of the token have changed',
);

const MAX_CACHED = 16_384;
/** The topics that affect permissions. */
export const PERMISSION_TOPICS = [topic.acl('acl-tokens'), topic.acl('acl-policies'), topic.acl('acl-roles')];

interface CacheEntry {
  readonly caller: Caller;
  readonly endsMs: number | undefined;
}

/**
 * Invariant: `#cache` is consistent with the current state. `#changeSignals` holds the secrets used by current or
 * past blocking queries.
 */
export class StoredTokens {
  readonly #store: Store;
  readonly #authorizers: AuthorizerCache;
  readonly #clock: Clock;
  readonly #cache = new LruCache<string, CacheEntry>(MAX_CACHED);
  readonly #changeSignals = new Map<
    string,
    { readonly caller: Caller; readonly controller: AbortController }
  >();
  readonly #stopWatching: () => void;
  #isChanged = false;

  constructor(store: Store, authorizers: AuthorizerCache, clock: Clock) {
    this.#store = store;
    this.#authorizers = authorizers;
    this.#clock = clock;
    this.#stopWatching = store.watches.watch(PERMISSION_TOPICS, () => this.#changed());
  }

  close(): void {
    this.#stopWatching();
  }

  /** Returns undefined if the token is not stored locally or has expired. */
  callerOf(secret: string): Caller | undefined {
    const cached = this.#cache.get(secret) ?? this.#lookUp(secret);
    if (cached === undefined) return undefined;
    return cached.endsMs !== undefined && cached.endsMs <= this.#clock.nowMs() ? undefined : cached.caller;
  }

  /** Returns a signal that aborts with `PERMISSIONS_CHANGED` when the secret's permissions differ from the caller's. */
  permissionChangeSignal(secret: string, caller: Caller): AbortSignal {
    const cached = this.#changeSignals.get(secret);
    if (cached?.caller.authorizer === caller.authorizer) return cached.controller.signal;
    cached?.controller.abort(PERMISSIONS_CHANGED);
    const controller = new AbortController();
    this.#changeSignals.delete(secret);
    this.#changeSignals.set(secret, { caller, controller });
    for (const [oldest, lapse] of this.#changeSignals) {
      if (this.#changeSignals.size <= MAX_CACHED) break;
      this.#changeSignals.delete(oldest);
      lapse.controller.abort(PERMISSIONS_CHANGED);
    }
    return controller.signal;
  }

  #lookUp(secret: string): CacheEntry | undefined {
    const found = storedToken(this.#store.tables, secret);
    if (found === undefined) return undefined;
    const { endsMs } = found;
    const cached = {
      caller: { ...this.#authorizers.callerOf(found), isCacheable: endsMs === undefined },
      endsMs,
    };
    this.#cache.set(secret, cached);
    return cached;
  }

  /** Called in the middle of a change, so blocking queries are rechecked in a microtask afterwards. */
  #changed(): void {
    this.#cache.clear();
    if (this.#isChanged) return;
    this.#isChanged = true;
    queueMicrotask(() => {
      this.#isChanged = false;
      for (const [secret, { caller, controller }] of this.#changeSignals) {
        if (this.callerOf(secret)?.authorizer === caller.authorizer) continue;
        this.#changeSignals.delete(secret);
        controller.abort(PERMISSIONS_CHANGED);
      }
    });
  }
}

/** Resolves a token, even an expired one. Returns undefined if it does not exist. */
export function storedToken(tables: Tables, secret: string): ResolvedToken | undefined {
  const token = tokenBySecret(tables, secret);
  if (token === undefined) return secret === ANONYMOUS_SECRET ? NO_PERMISSIONS : undefined;
  const links = {
    policy: (id: string) => withId(tables, POLICIES, id),
    role: (id: string) => withId(tables, ROLES, id),
  };
  return resolvedToken(token, links);
}

/**
 * The error for an unknown secret.
 *
 * @param isConfigured whether the first leader creates a management token; until then no caller can be
 * authenticated
 */
export function unknownToken(tables: Tables, isConfigured: boolean): ConsulError {
  const error = aclNotFound();
  if (bootstrapIndex(tables) !== 0) return error;
  if (isConfigured) return noClusterLeader();
  const hint = 'ACL system must be bootstrapped before making any requests that require authorization';
  return new ConsulError(error.code, error.status, `${hint}: ${error.message}`);
}
