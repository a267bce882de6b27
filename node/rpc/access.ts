/** Asks the table of permissions for an endpoint by its name. */

import { LazyList } from '../../shared/lazy-list.ts';
import { inPieces, type Steps } from '../../shared/steps.ts';
import type { Authorizer } from '../acl/authorizer.ts';
import { type Caller, type Need, refusalOf, Sieve } from '../acl/caller.ts';
import { isEndpoint } from './endpoint.ts';
import * as endpoints from './endpoints.ts';
import type { Facts } from './needs.ts';
import { PERMISSIONS, type ReadPermission, type WritePermission } from './permissions.ts';

/** A row whose argument and result types are not known. */
type AnyPermission = Partial<
  ReadPermission<unknown, unknown> & Pick<WritePermission<unknown, unknown>, 'keep'>
>;

const BY_NAME: ReadonlyMap<string, AnyPermission> = new Map(
  Object.entries(endpoints).flatMap(([key, endpoint]) =>
    // The table's type holds each row to the endpoint of its key.
    isEndpoint(endpoint) ? [[endpoint.name, PERMISSIONS[key as keyof typeof PERMISSIONS] as never]] : [],
  ),
);

function permission(name: string): AnyPermission {
  const found = BY_NAME.get(name);
  if (found === undefined) throw new Error(`no permission says who may ask ${name}`);
  return found;
}

/** Whether whoever asks gets the same answer. */
export function isOpen(name: string): boolean {
  return permission(name).isOpen === true;
}

/** The secret whose rights count: the caller's, or that of what it asks for. */
export function actingToken(name: string, args: unknown, token: string, facts: () => Facts): string {
  const { actsAs } = permission(name);
  return actsAs?.(args, facts()) || token;
}

/**
 * The answer that tells what is refused, where the endpoint has such answers; undefined: go on.
 *
 * @throws ConsulError 403
 */
export function admit(name: string, args: unknown, caller: Caller, facts: Facts): unknown {
  const { needs, refuse } = permission(name);
  const refusal = needs && refusalOf(caller, needs(args, facts, caller.accessor));
  if (refusal !== undefined) throw refusal;
  return refuse?.(args, (wanted: readonly Need[]) => refusalOf(caller, wanted)?.message, facts);
}

/** What of an endpoint's answers a caller sees, and with it all others who see the same. */
export interface View {
  /** Equal for all who see the same. */
  readonly key: string;
  readonly authorizer: Authorizer;
}

/** undefined: everything. */
export function viewOf(name: string, { authorizer }: Caller): View | undefined {
  const { filter } = permission(name);
  if (filter === undefined) return undefined;
  const parts = filter.by.map((each) =>
    each === 'secrets' ? (authorizer.allows('acl', 'write') ? 'all' : 'none') : authorizer.sight(each),
  );
  return parts.every((part) => part === 'all') ? undefined : { key: parts.join(' '), authorizer };
}

export interface Seen {
  readonly value: unknown;
  readonly isFiltered: boolean;
}

/** @throws ConsulError 403 */
export function* seen(name: string, value: unknown, args: unknown, { authorizer }: View): Steps<Seen> {
  const keep = permission(name).filter?.keep;
  if (typeof keep !== 'function') throw new Error(`${name} says nothing of what callers see`);
  const sieve = new Sieve(authorizer);
  const kept =
    Array.isArray(value) || value instanceof LazyList
      ? yield* inPieces(value, (piece) => keep(piece, sieve, args) as unknown[])
      : keep(value, sieve, args);
  return { value: kept, isFiltered: sieve.hasDropped };
}

/** What a caller sees of the result of its write. */
export function seenResult(name: string, result: unknown, { authorizer }: Caller): unknown {
  const { keep } = permission(name);
  return keep === undefined ? result : keep(result, new Sieve(authorizer));
}
