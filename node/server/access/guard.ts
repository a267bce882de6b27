/** Authorizes every request that this server handles, using the permissions table. */

import type { Cancellation } from '../../../shared/async/cancellation.ts';
import type { Clock } from '../../../shared/env.ts';
import { authorizationError, type Caller, type RequiredPermission } from '../../acl/caller.ts';
import { aclNotFound, type CallerResolver, createCallerResolver } from '../../acl/caller-resolver.ts';
import { timedResolver } from '../../acl/token-metrics.ts';
import type { Metrics } from '../../lib/metrics.ts';
import { type AclView, aclViewOf, actingToken, admit, isOpen } from '../../rpc/access.ts';
import type { PermissionContext } from '../../rpc/required-permissions.ts';
import type { Store } from '../../state/store.ts';
import type { Tables } from '../../state/tables.ts';
import { factsOf } from './facts.ts';
import { type StoredTokens, unknownToken } from './stored-tokens.ts';

export interface GuardOptions {
  readonly store: Store;
  readonly tokens: StoredTokens;
  readonly nodeName: string;
  readonly recoveryToken: () => string;
  /** Whether `initial_management` is set, so that the first leader bootstraps ACLs. */
  readonly isBootstrapConfigured: boolean;
  /** Resolves tokens stored only in the primary datacenter. Undefined if all tokens are stored locally. */
  readonly resolveRemote: CallerResolver | undefined;
  /** Applies the leader's latest commits, if this server may lack some. Never rejects. */
  readonly catchUp: () => Promise<void> | undefined;
  /** Whether the state is too incomplete to resolve tokens; see `RaftNode.isNew`. */
  readonly isNew: () => boolean;
  /** Replaces the state on a new server. Resolves to undefined for an unknown token. */
  readonly resolveAtLeader: (secret: string) => Promise<Caller | undefined>;
  readonly enableKeyListPolicy: boolean;
  readonly metrics: Metrics;
  readonly clock: Clock;
}

/** The result of authorizing a request. */
export interface Admission {
  readonly caller: Caller;
  /** The ACL filter for the response. Undefined if the caller may read everything. */
  readonly view: AclView | undefined;
  /** A complete response, for endpoints that report denied permissions in the body. */
  readonly response: unknown;
}

export class Guard {
  readonly #options: GuardOptions;
  /** Cached per `Tables` instance. The lookups read the tables on each call. */
  #cachedFacts: { readonly tables: Tables; readonly facts: PermissionContext } | undefined;
  /**
   * @throws ConsulError, synchronously or as a rejection: 403 `ACL not found`, or 500 before the first leader
   * has stored tokens, or if a new server reaches no leader
   */
  readonly callers: CallerResolver;

  constructor(options: GuardOptions) {
    this.#options = options;
    const { catchUp, resolveRemote, isBootstrapConfigured, nodeName, recoveryToken, store, tokens } = options;
    const required = (secret: string): Caller => {
      const caller = tokens.callerOf(secret);
      if (caller === undefined) throw unknownToken(store.tables, isBootstrapConfigured);
      return caller;
    };
    const whileNew = async (secret: string): Promise<Caller> => {
      const caller = await options.resolveAtLeader(secret);
      if (caller !== undefined) return caller;
      if (resolveRemote !== undefined) return resolveRemote(secret);
      // The first leader of a cluster may still be creating the initial tokens.
      await catchUp();
      if (options.isNew()) throw aclNotFound();
      return required(secret);
    };
    const resolve = createCallerResolver({
      nodeName,
      recoveryToken,
      stored(secret) {
        if (options.isNew()) return whileNew(secret);
        const caller = tokens.callerOf(secret);
        if (caller !== undefined) return caller;
        if (resolveRemote !== undefined) return resolveRemote(secret);
        // The creator of a token can use it before a follower has learned of the commit.
        return catchUp()?.then(() => required(secret)) ?? required(secret);
      },
    });
    this.callers = timedResolver(resolve, options.metrics, options.clock);
  }

  /**
   * @returns undefined if the endpoint needs no authorization
   * @throws ConsulError 403, synchronously or as a rejection
   */
  admit(name: string, args: unknown, token: string): Admission | undefined | Promise<Admission> {
    if (isOpen(name)) return undefined;
    const caller = this.callers(actingToken(name, args, token, () => this.#facts()));
    return caller instanceof Promise
      ? caller.then((known) => this.authorize(name, args, known))
      : this.authorize(name, args, caller);
  }

  /** @throws ConsulError 403 */
  authorize(name: string, args: unknown, caller: Caller): Admission {
    return {
      caller,
      response: admit(name, args, caller, this.#facts()),
      view: aclViewOf(name, caller, args),
    };
  }

  /** Rejects with a 403 `ConsulError` if a permission is missing. */
  async require(token: string, ...needs: readonly RequiredPermission[]): Promise<void> {
    const refusal = authorizationError(await this.callers(token), needs);
    if (refusal !== undefined) throw refusal;
  }

  #facts(): PermissionContext {
    const { enableKeyListPolicy, store } = this.#options;
    const { tables } = store;
    if (this.#cachedFacts?.tables !== tables)
      this.#cachedFacts = { tables, facts: factsOf(tables, enableKeyListPolicy) };
    return this.#cachedFacts.facts;
  }

  /** Whether the token's permissions are certainly still the caller's. */
  isCurrent(token: string, caller: Caller): boolean {
    return this.#options.tokens.isCurrent(token, caller);
  }

  /** Returns a signal that is cancelled when the token's permissions change. */
  permissionChangeSignal(token: string, caller: Caller): Cancellation {
    return this.#options.tokens.permissionChangeSignal(token, caller);
  }
}
