/**
 * Compiles the policies that apply in this datacenter into authorizers, shared by tokens with the same
 * policies.
 */

import { hash } from 'node:crypto';
import { LruCache } from '../../shared/collections/lru-cache.ts';
import type { AclPolicy, AclRole, AclToken } from '../../shared/model/acl.ts';
import { type Authorizer, createAuthorizer, type DefaultPolicy } from './authorizer.ts';
import type { Caller } from './caller.ts';
import { syntheticPolicies } from './identities.ts';
import { parseRules, type Rule } from './rules.ts';

/** The policy fields that an authorizer needs. */
export type Grant = Pick<AclPolicy, 'ID' | 'Name' | 'Rules'> & { readonly Datacenters?: readonly string[] };

/** A token with its policy, role and identity links resolved. */
export interface ResolvedToken {
  readonly accessor: string;
  /** The person who signed in for the token. */
  readonly user?: string;
  /** Whether the token is valid only in the datacenter that stores it. */
  readonly isLocal: boolean;
  /** Expiration time in Unix milliseconds, or undefined if the token never expires. */
  readonly endsMs?: number | undefined;
  readonly grants: readonly Grant[];
}

/** Looks up the policies and roles that a token links to. */
export interface Links {
  policy(id: string): AclPolicy | undefined;
  role(id: string): AclRole | undefined;
}

/** Dangling links grant nothing. */
export function resolvedToken(token: AclToken, links: Links): ResolvedToken {
  const sources = [token, ...(token.Roles ?? []).flatMap(({ ID }) => links.role(ID) ?? [])];
  const policies = sources
    .flatMap((source) => source.Policies ?? [])
    .flatMap(({ ID }) => links.policy(ID) ?? []);
  const { AccessorID: accessor, ExpirationTime: end, Local, User } = token;
  return {
    accessor,
    ...(User !== undefined && { user: User }),
    isLocal: Local,
    endsMs: end === undefined ? undefined : Date.parse(end),
    grants: [...new Set(policies), ...syntheticPolicies(sources)].map(({ Datacenters, ID, Name, Rules }) => ({
      ID,
      Name,
      Rules,
      ...(Datacenters !== undefined && { Datacenters }),
    })),
  };
}

const MAX_CACHED = 4096;
const MAX_RULE_TEXT_BYTES = 16 * 1024 * 1024;

/**
 * Invariant: `#rules` is keyed by rule text and `#authorizers` by a digest of the policies, both in LRU
 * order.
 */
export class AuthorizerCache {
  readonly #datacenter: string;
  readonly #defaultPolicy: DefaultPolicy;
  readonly #rules = new LruCache<string, readonly Rule[]>(MAX_CACHED, { maxBytes: MAX_RULE_TEXT_BYTES });
  /** Weak, because each token with a service identity would leave an authorizer of 4 kB behind. */
  readonly #authorizers = new LruCache<string, WeakRef<Authorizer>>(MAX_CACHED);

  constructor(datacenter: string, defaultPolicy: DefaultPolicy) {
    this.#datacenter = datacenter;
    this.#defaultPolicy = defaultPolicy;
  }

  callerOf({ accessor, grants, user }: ResolvedToken): Caller {
    const here = grants.filter(
      ({ Datacenters: names = [] }) => names.length === 0 || names.includes(this.#datacenter),
    );
    const policies = JSON.stringify(here.map(({ Name, Rules }) => [Name, Rules]).sort());
    const fingerprint = hash('sha256', policies, 'base64');
    const authorizer = this.#authorizerOf(fingerprint, here);
    return { accessor, fingerprint, authorizer, ...(user !== undefined && { user }) };
  }

  #authorizerOf(key: string, grants: readonly Grant[]): Authorizer {
    const shared = this.#authorizers.get(key)?.deref();
    if (shared !== undefined) return shared;
    const policies = grants.map(({ Name: name, Rules: text }) => ({ name, rules: this.#rulesOf(text) }));
    const authorizer = createAuthorizer(policies, this.#defaultPolicy);
    this.#authorizers.set(key, new WeakRef(authorizer));
    return authorizer;
  }

  #rulesOf(text: string): readonly Rule[] {
    return this.#rules.get(text) ?? this.#rules.put(text, parseRules(text));
  }
}
