/** Authorizes requests and filters responses by endpoint name, using the permissions table. */

import type { Authorizer } from '../acl/authorizer.ts';
import { AclFilter, authorizationError, type Caller, type RequiredPermission } from '../acl/caller.ts';
import { LazyList } from '../lib/lazy-list.ts';
import { mapInChunks, type Steps } from '../lib/steps.ts';
import { isEndpoint } from './endpoint.ts';
import * as endpoints from './endpoints.ts';
import { PERMISSIONS, type ReadPermission, type WritePermission } from './permissions.ts';
import type { PermissionContext } from './required-permissions.ts';

/** A type-erased row of the table. */
type AnyPermission = Partial<
  ReadPermission<unknown, unknown> & Pick<WritePermission<unknown, unknown>, 'keep'>
>;

const BY_NAME: ReadonlyMap<string, AnyPermission> = new Map(
  Object.entries(endpoints).flatMap(([key, endpoint]) =>
    // The table's type guarantees that each row matches its endpoint.
    isEndpoint(endpoint) ? [[endpoint.name, PERMISSIONS[key as keyof typeof PERMISSIONS] as never]] : [],
  ),
);

function permission(name: string): AnyPermission {
  const found = BY_NAME.get(name);
  if (found === undefined) throw new Error(`no permissions are defined for ${name}`);
  return found;
}

/** Whether the endpoint needs no authorization. */
export function isOpen(name: string): boolean {
  return permission(name).isOpen === true;
}

/** The token to authorize with: the caller's, or one stored in the target object such as a prepared query. */
export function actingToken(
  name: string,
  args: unknown,
  token: string,
  facts: () => PermissionContext,
): string {
  const { actsAs } = permission(name);
  return actsAs?.(args, facts()) || token;
}

/**
 * Checks the required permissions. Returns undefined to proceed, or a complete response if the endpoint
 * reports denials in its body.
 *
 * @throws ConsulError 403
 */
export function admit(name: string, args: unknown, caller: Caller, facts: PermissionContext): unknown {
  const { needs, refuse } = permission(name);
  const refusal = needs && authorizationError(caller, needs(args, facts, caller.accessor));
  if (refusal !== undefined) throw refusal;
  return refuse?.(
    args,
    (wanted: readonly RequiredPermission[]) => authorizationError(caller, wanted)?.message,
    facts,
  );
}

/** The ACL view of an endpoint's results, shared by callers with equivalent read access. */
export interface AclView {
  /** The cache key, equal for equivalent read access. */
  readonly key: string;
  readonly authorizer: Authorizer;
  /** Set if the query itself must hide nodes, so that other views cannot share its result. */
  readonly canReadNode?: (node: string) => boolean;
}

/** Returns undefined if no filtering is needed. */
export function aclViewOf(name: string, { authorizer }: Caller, args: unknown): AclView | undefined {
  const { filter } = permission(name);
  if (filter === undefined) return undefined;
  const parts = filter.by.map((each) => {
    if (each === 'secrets') return authorizer.allows('acl', 'write') ? 'all' : 'none';
    if (each === 'node-write') return authorizer.visibilityKey('node', 'write');
    if (each === 'key-write') return authorizer.visibilityKey('key', 'write');
    return each === 'service-write'
      ? authorizer.visibilityKey('service', 'write')
      : authorizer.visibilityKey(each);
  });
  if (filter.testsNodes?.(args) && authorizer.visibilityKey('node') !== 'all') {
    const key = [...parts, authorizer.visibilityKey('node')].join(' ');
    return { key, authorizer, canReadNode: (node) => authorizer.allows('node', 'read', node) };
  }
  return parts.every((part) => part === 'all') ? undefined : { key: parts.join(' '), authorizer };
}

export interface FilteredResult {
  readonly value: unknown;
  readonly isFiltered: boolean;
}

/** @throws ConsulError 403 */
export function* filterResult(
  name: string,
  value: unknown,
  args: unknown,
  { authorizer }: AclView,
): Steps<FilteredResult> {
  const keep = permission(name).filter?.keep;
  if (typeof keep !== 'function') throw new Error(`${name} has no response filter`);
  const aclFilter = new AclFilter(authorizer);
  const visible =
    Array.isArray(value) || value instanceof LazyList
      ? yield* mapInChunks(value, (chunk) => keep(chunk, aclFilter, args) as unknown[])
      : keep(value, aclFilter, args);
  return { value: visible, isFiltered: aclFilter.hasDropped };
}

/** Applies ACL filtering to the result of a write. */
export function filterWriteResult(name: string, result: unknown, { authorizer }: Caller): unknown {
  const { keep } = permission(name);
  return keep === undefined ? result : keep(result, new AclFilter(authorizer));
}
