/** The caller of a request, permission checks, and ACL filtering of responses. */

import { type ConsulError, permissionDenied } from '../../shared/errors.ts';
import { ANONYMOUS_ACCESSOR } from '../../shared/model/acl.ts';
import { ALL_ALLOWED, type Authorizer } from './authorizer.ts';
import type { Access, Resource } from './rules.ts';

export interface Caller {
  /** The token's accessor ID. */
  readonly accessor: string;
  /** The person who signed in for the token. */
  readonly user?: string;
  readonly authorizer: Authorizer;
  /** A digest of the effective policies. Absent for built-in callers, whose permissions are fixed. */
  readonly fingerprint?: string;
  /** Whether the permissions change only with the tokens, policies and roles in the local state store. */
  readonly isCacheable?: boolean;
}

/** The caller for internal operations, and for all requests when ACLs are disabled. */
export const TRUSTED: Caller = { accessor: '', authorizer: ALL_ALLOWED };

export interface AclPermission {
  readonly resource: Resource;
  /** `tree` is write access to all keys with the name as prefix; `some` is any write access. */
  readonly access: Access | 'some' | 'tree';
  /** '' for resources without names. */
  readonly name: string;
  /** Only a rule for this very name grants it: neither a prefix rule nor the default policy. */
  readonly isExact?: true;
  /** See `naming`. */
  readonly ignoresCase?: true;
}

export interface RequiredPermission extends AclPermission {
  /** An alternative permission that also suffices. */
  readonly or?: AclPermission;
  /** Replaces the default error, which names the missing permission. */
  readonly refusal?: ConsulError;
}

export const reading = (resource: Resource, name = ''): AclPermission => ({ resource, access: 'read', name });
export const writing = (resource: Resource, name = ''): AclPermission => ({
  resource,
  access: 'write',
  name,
});
/** Write access to a name that gets stored. Lookups ignore its case, so a narrower rule for its lower-case form applies too. */
export const naming = (resource: Resource, name: string): AclPermission => ({
  resource,
  access: 'write',
  name,
  ignoresCase: true,
});
export const ANY_WRITE_PERMISSION: AclPermission = { resource: 'key', access: 'some', name: '' };
/** Shared, because most requests that carry it are allowed, and a stack trace is expensive. */
const GENERIC_DENIAL = permissionDenied();
/** Denies without naming the missing permission, as some Consul endpoints do. */
export const withGenericDenial = (permission: AclPermission): RequiredPermission => ({
  ...permission,
  refusal: GENERIC_DENIAL,
});

const TAKEN = {
  service: permissionDenied('another service has this ID'),
  check: permissionDenied('another service has this check ID'),
};

/** Write access to the service that has an ID which a registration wants. The denial does not name it. */
export function takingId(kind: keyof typeof TAKEN, holder: string): RequiredPermission {
  return { ...writing('service', holder), refusal: TAKEN[kind] };
}

export function has({ authorizer }: Caller, { access, isExact, name, resource }: AclPermission): boolean {
  if (isExact && authorizer.ruleFor(resource, name)?.isPrefix !== false) return false;
  if (access === 'some') return authorizer.allowsAnyWrite;
  return access === 'tree' ? authorizer.allowsTree(name) : authorizer.allows(resource, access, name);
}

/** Returns the error for the first missing permission, or undefined if the caller has them all. */
export function authorizationError(
  caller: Caller,
  needs: readonly RequiredPermission[],
): ConsulError | undefined {
  for (const need of needs) {
    const missing = has(caller, need) ? evadedPermission(caller, need) : need;
    if (missing !== undefined && (need.or === undefined || !has(caller, need.or)))
      return need.refusal ?? missingPermissionError(caller, missing);
  }
  return undefined;
}

/** The permission for `db`, if a broad rule grants `DB` only because its exception is spelled in lower case. */
export function evadedPermission(caller: Caller, permission: AclPermission): AclPermission | undefined {
  const { access, ignoresCase, name, resource } = permission;
  if (!ignoresCase || name === name.toLowerCase()) return undefined;
  const lower = { resource, access, name: name.toLowerCase() };
  const specificity = (spelling: string): number => {
    const rule = caller.authorizer.ruleFor(resource, spelling);
    return rule === undefined ? -1 : rule.isPrefix ? rule.name.length : Number.POSITIVE_INFINITY;
  };
  return !has(caller, lower) && specificity(lower.name) > specificity(name) ? lower : undefined;
}

const IMPLICIT = 'The anonymous token is used implicitly when a request does not specify a token.';

function missingPermissionError(
  { accessor }: Caller,
  { access, name, resource }: AclPermission,
): ConsulError {
  const permission = `${resource}:${access === 'tree' || access === 'some' ? 'write' : access}`;
  const what = `lacks permission '${permission}'${name === '' ? '' : ` on ${JSON.stringify(name)}`}`;
  return permissionDenied(
    accessor === ANONYMOUS_ACCESSOR
      ? `anonymous token ${what}. ${IMPLICIT}`
      : `token with AccessorID '${accessor}' ${what}`,
  );
}

/** Removes from a response the items that a caller may not read. */
export class AclFilter {
  readonly #authorizer: Authorizer;
  #hasDropped = false;

  constructor(authorizer: Authorizer) {
    this.#authorizer = authorizer;
  }

  /** Whether any item was filtered out. */
  get hasDropped(): boolean {
    return this.#hasDropped;
  }

  canRead(resource: Resource, name: string): boolean {
    return this.#authorizer.allows(resource, 'read', name);
  }

  /** See `Authorizer.visibilityKey`. */
  visibilityKey(resource: Resource): string {
    return this.#authorizer.visibilityKey(resource);
  }

  writes(resource: Resource, name: string): boolean {
    return this.#authorizer.allows(resource, 'write', name);
  }

  /** Whether secrets embedded in objects are shown unredacted. */
  get canReadSecrets(): boolean {
    return this.#authorizer.allows('acl', 'write');
  }

  /** Returns the value, or the placeholder if the value is hidden. */
  unless<T, N>(isHidden: boolean, value: T, placeholder: N): T | N {
    if (isHidden) this.#hasDropped = true;
    return isHidden ? placeholder : value;
  }

  list<T>(items: readonly T[], isVisible: (item: T) => boolean): T[] {
    const seen = items.filter(isVisible);
    if (seen.length < items.length) this.#hasDropped = true;
    return seen;
  }

  /** Filters the entries of an object. */
  entries<T>(
    items: Readonly<Record<string, T>>,
    isVisible: (key: string, item: T) => boolean,
  ): Record<string, T> {
    return Object.fromEntries(this.list(Object.entries(items), ([key, item]) => isVisible(key, item)));
  }
}
