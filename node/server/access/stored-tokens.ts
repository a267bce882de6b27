/**
 * Resolves tokens from the replicated state. ACL changes take effect immediately, including for blocking
 * queries.
 */

import { Cancellation } from '../../../shared/async/cancellation.ts';
import { LruCache } from '../../../shared/collections/lru-cache.ts';
import type { Clock } from '../../../shared/env.ts';
import { ConsulError, noClusterLeader } from '../../../shared/errors.ts';
import { ANONYMOUS_SECRET } from '../../../shared/model/acl.ts';
import { type AuthorizerCache, type ResolvedToken, resolvedToken } from '../../acl/authorizer-cache.ts';
import type { Caller } from '../../acl/caller.ts';
import { aclNotFound, NO_PERMISSIONS } from '../../acl/caller-resolver.ts';
import { bootstrapIndex, type NamedKind, POLICIES, ROLES, tokenBySecret, withId } from '../../state/acl.ts';
import { type QueryResult, resultFrom } from '../../state/query-result.ts';
import type { Store } from '../../state/store.ts';
import { tableIndex } from '../../state/table-indexes.ts';
import type { Tables } from '../../state/tables.ts';
import { type AclTable, type Topic, topic } from '../../state/topics.ts';

const MAX_CACHED = 16_384;
/** Bounds the effect of a missed invalidation. */
const MAX_AGE_MS = 30_000;
/** Editing a policy that thousands of tokens share must not keep the leader from sending heartbeats. */
const ABORTS_PER_TURN = 32;
const PERMISSION_TABLES = ['acl-tokens', 'acl-policies', 'acl-roles'] as const;
/** The topics that affect permissions. */
const PERMISSION_TOPICS = PERMISSION_TABLES.map(topic.acl);

interface CacheEntry {
  readonly caller: Caller;
  readonly endsMs: number | undefined;
  readonly expiresAtMs: number;
  readonly topics: readonly Topic[];
  readonly stopWatching: () => void;
}

/**
 * Invariants: an entry of either map is removed as soon as an ACL object that it depends on changes, so the cost of
 * an ACL write does not depend on unrelated tokens. `#changeSignals` has at most one entry per stored token.
 */
export class StoredTokens {
  readonly #store: Store;
  readonly #authorizers: AuthorizerCache;
  readonly #clock: Clock;
  readonly #cache = new LruCache<string, CacheEntry>(MAX_CACHED, {
    dispose: (entry) => entry.stopWatching(),
  });
  /** By accessor ID. Callers that are not stored here share the entry ''. */
  readonly #changeSignals = new Map<
    string,
    { readonly signal: Cancellation; readonly stopWatching: () => void }
  >();
  readonly #pendingAborts: Cancellation[] = [];

  constructor(store: Store, authorizers: AuthorizerCache, clock: Clock) {
    this.#store = store;
    this.#authorizers = authorizers;
    this.#clock = clock;
  }

  close(): void {
    this.#cache.clear();
    for (const { stopWatching } of this.#changeSignals.values()) stopWatching();
    this.#changeSignals.clear();
  }

  /** Returns undefined if the token is not stored locally or has expired. */
  callerOf(secret: string): Caller | undefined {
    const cached = this.#entryOf(secret);
    if (cached === undefined) return undefined;
    return cached.endsMs !== undefined && cached.endsMs <= this.#clock.nowMs() ? undefined : cached.caller;
  }

  /** Whether the secret certainly still resolves to this caller, which never expires. */
  isCurrent(secret: string, caller: Caller): boolean {
    return caller.isCacheable === true && this.#cached(secret || ANONYMOUS_SECRET)?.caller === caller;
  }

  /**
   * Returns a signal that is cancelled soon after the caller's permissions may have changed.
   * A query that completes first must check `isCurrent`.
   */
  permissionChangeSignal(secret: string, caller: Caller): Cancellation {
    const entry = this.#entryOf(secret || ANONYMOUS_SECRET);
    const [key, topics] =
      entry?.caller === caller ? [caller.accessor, entry.topics] : ['', PERMISSION_TOPICS];
    const known = this.#changeSignals.get(key);
    if (known !== undefined) return known.signal;
    const signal = new Cancellation();
    const stopWatching = this.#store.watches.watch(topics, () => {
      stopWatching();
      this.#changeSignals.delete(key);
      // The change is only partly applied at this point.
      if (this.#pendingAborts.push(signal) === 1) queueMicrotask(() => this.#abortPending());
    });
    this.#changeSignals.set(key, { signal, stopWatching });
    return signal;
  }

  #abortPending(): void {
    for (const signal of this.#pendingAborts.splice(0, ABORTS_PER_TURN)) signal.cancel();
    if (this.#pendingAborts.length > 0) setImmediate(() => this.#abortPending());
  }

  #cached(secret: string): CacheEntry | undefined {
    const cached = this.#cache.get(secret);
    if (cached === undefined || this.#clock.monotonicMs() < cached.expiresAtMs) return cached;
    this.#cache.delete(secret);
    return undefined;
  }

  #entryOf(secret: string): CacheEntry | undefined {
    const cached = this.#cached(secret);
    if (cached !== undefined) return cached;
    const { topics, value: token } = resolveSecret(this.#store.tables, secret);
    if (token === null) return undefined;
    const { endsMs } = token;
    return this.#cache.put(secret, {
      caller: { ...this.#authorizers.callerOf(token), isCacheable: endsMs === undefined },
      endsMs,
      expiresAtMs: this.#clock.monotonicMs() + MAX_AGE_MS,
      topics,
      stopWatching: this.#store.watches.watch(topics, () => this.#cache.delete(secret)),
    });
  }
}

/**
 * Resolves a token, even an expired one, or to null if it does not exist. The index and topics cover only the token
 * and the roles and policies that it links to.
 */
export function resolveSecret(tables: Tables, secret: string): QueryResult<ResolvedToken | null> {
  const token = tokenBySecret(tables, secret);
  if (token === undefined)
    return resultFrom(
      PERMISSION_TABLES,
      PERMISSION_TOPICS,
      secret === ANONYMOUS_SECRET ? NO_PERMISSIONS : null,
    );
  const topics = new Set([topic.aclObject('acl-tokens', token.AccessorID)]);
  // Only the table's index records the deletion of a linked object.
  const withDeletions = new Set<AclTable>();
  let index = token.ModifyIndex;
  const follow = <T extends { readonly ModifyIndex: number }>(kind: NamedKind<T>, id: string) => {
    const linked = withId(tables, kind, id);
    topics.add(topic.aclObject(kind.table, id));
    if (linked === undefined) withDeletions.add(kind.table);
    else index = Math.max(index, linked.ModifyIndex);
    return linked;
  };
  const value = resolvedToken(token, {
    policy: (id) => follow(POLICIES, id),
    role: (id) => follow(ROLES, id),
  });
  return { value, topics: [...topics], indexOf: (now) => Math.max(index, tableIndex(now, ...withDeletions)) };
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
