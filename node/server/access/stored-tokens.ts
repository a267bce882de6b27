/**
 * Resolves tokens from the replicated state. ACL changes take effect immediately, including for blocking
 * queries.
 */

import type { Clock } from '../../../shared/env.ts';
import { ConsulError, noClusterLeader } from '../../../shared/errors.ts';
import { LruCache } from '../../../shared/lru-cache.ts';
import { ANONYMOUS_SECRET } from '../../../shared/model/acl.ts';
import type { Caller } from '../../acl/caller.ts';
import { aclNotFound, NO_PERMISSIONS } from '../../acl/callers.ts';
import { type AuthorizerCache, type ResolvedToken, resolvedToken } from '../../acl/judges.ts';
import { bootstrapIndex, POLICIES, ROLES, tokenBySecret, withId } from '../../state/acl.ts';
import type { Store } from '../../state/store.ts';
import type { Tables } from '../../state/tables.ts';
import { topic } from '../../state/topics.ts';

/** Aborts a blocking query whose caller's permissions changed, so that it is authorized again. */
export const LAPSED = new ConsulError('permission-denied', 403, 'the permissions of the token have changed');

const MAX_KEPT = 16_384;
/** The topics that affect permissions. */
export const RIGHTS_TOPICS = [topic.acl('acl-tokens'), topic.acl('acl-policies'), topic.acl('acl-roles')];

interface Known {
  readonly caller: Caller;
  readonly endsMs: number | undefined;
}

/**
 * Invariant: `#known` is consistent with the current state. `#lapses` holds the secrets used by current or
 * past blocking queries.
 */
export class StoredTokens {
  readonly #store: Store;
  readonly #judges: AuthorizerCache;
  readonly #clock: Clock;
  readonly #known = new LruCache<string, Known>(MAX_KEPT);
  readonly #lapses = new Map<string, { readonly caller: Caller; readonly controller: AbortController }>();
  readonly #stopWatching: () => void;
  #isChanged = false;

  constructor(store: Store, judges: AuthorizerCache, clock: Clock) {
    this.#store = store;
    this.#judges = judges;
    this.#clock = clock;
    this.#stopWatching = store.watches.watch(RIGHTS_TOPICS, () => this.#changed());
  }

  close(): void {
    this.#stopWatching();
  }

  /** Returns undefined if the token is not stored locally or has expired. */
  callerOf(secret: string): Caller | undefined {
    const known = this.#known.get(secret) ?? this.#lookUp(secret);
    if (known === undefined) return undefined;
    return known.endsMs !== undefined && known.endsMs <= this.#clock.nowMs() ? undefined : known.caller;
  }

  /** Returns a signal that aborts with `LAPSED` when the secret's permissions differ from the caller's. */
  lapse(secret: string, caller: Caller): AbortSignal {
    const known = this.#lapses.get(secret);
    if (known?.caller.authorizer === caller.authorizer) return known.controller.signal;
    known?.controller.abort(LAPSED);
    const controller = new AbortController();
    this.#lapses.delete(secret);
    this.#lapses.set(secret, { caller, controller });
    for (const [oldest, lapse] of this.#lapses) {
      if (this.#lapses.size <= MAX_KEPT) break;
      this.#lapses.delete(oldest);
      lapse.controller.abort(LAPSED);
    }
    return controller.signal;
  }

  #lookUp(secret: string): Known | undefined {
    const found = storedToken(this.#store.tables, secret);
    if (found === undefined) return undefined;
    const { endsMs } = found;
    const known = { caller: { ...this.#judges.callerOf(found), isLasting: endsMs === undefined }, endsMs };
    this.#known.set(secret, known);
    return known;
  }

  /** Called in the middle of a change, so blocking queries are rechecked in a microtask afterwards. */
  #changed(): void {
    this.#known.clear();
    if (this.#isChanged) return;
    this.#isChanged = true;
    queueMicrotask(() => {
      this.#isChanged = false;
      for (const [secret, { caller, controller }] of this.#lapses) {
        if (this.callerOf(secret)?.authorizer === caller.authorizer) continue;
        this.#lapses.delete(secret);
        controller.abort(LAPSED);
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
