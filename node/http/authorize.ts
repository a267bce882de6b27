/** Authorizes the requests that the agent handles locally. See `permissions.ts`. */

import { REQUEST_ID_HEADER } from '../../shared/http/request-id.ts';
import { AclFilter, authorizationError, type Caller, type RequiredPermission } from '../acl/caller.ts';
import type { AgentCaller } from './agent-api.ts';
import { HTTP_PERMISSIONS, type WithPart } from './permissions.ts';
import { filteredHeaders } from './reply.ts';
import type { HttpRequest } from './request.ts';

type Subject<Id extends WithPart<'about'>> = Parameters<(typeof HTTP_PERMISSIONS)[Id]['about']>[0];
type Item<Id extends WithPart<'shows'>> = Parameters<(typeof HTTP_PERMISSIONS)[Id]['shows']>[1];

/**
 * Checks permissions, synchronously if the token needs no lookup. @throws ConsulError 403, possibly as a
 * rejection
 */
export function requirePermissions(
  request: HttpRequest,
  required: readonly RequiredPermission[],
): Promise<void> | undefined {
  const caller = callerOf(request);
  if (caller instanceof Promise) return caller.then((known) => check(known, required));
  check(caller, required);
  return undefined;
}

/** Authorizes an operation whose permissions depend on its target. Rejects with ConsulError 403. */
export async function permit<Id extends WithPart<'about'>>(
  request: HttpRequest,
  id: Id,
  subject: Subject<Id>,
): Promise<void> {
  const { about } = HTTP_PERMISSIONS[id];
  // The signature guarantees that `subject` matches this operation.
  await requirePermissions(request, about(subject as never, request.context.config.nodeName));
}

/**
 * Authorizes a write to the agent's services or checks.
 *
 * @param subject evaluated after the token is resolved, because the agent's state may change meanwhile
 * @throws ConsulError 403, as a rejection
 */
export async function permitWrite<Id extends WithPart<'about'>>(
  request: HttpRequest,
  id: Id,
  subject: () => Subject<Id>,
): Promise<AgentCaller> {
  const caller = await agentCaller(request);
  check(caller, HTTP_PERMISSIONS[id].about(subject() as never, request.context.config.nodeName));
  return caller;
}

/** @throws ConsulError 403 for an unknown token, as a rejection */
export async function agentCaller(request: HttpRequest): Promise<AgentCaller> {
  return {
    ...(await callerOf(request)),
    token: request.token(),
    address: request.callerAddress,
    requestId: request.header(REQUEST_ID_HEADER),
  };
}

export interface FilteredList<T> {
  readonly items: readonly T[];
  /** Headers that mark the result as filtered by ACLs. */
  readonly headers: readonly string[];
}

/** Filters a list by the caller's permissions. Rejects with ConsulError 403 for an unknown token. */
export async function filterByAcl<Id extends WithPart<'shows'>, T extends Item<Id>>(
  request: HttpRequest,
  id: Id,
  items: Iterable<T>,
): Promise<FilteredList<T>> {
  const aclFilter = new AclFilter((await callerOf(request)).authorizer);
  const { shows } = HTTP_PERMISSIONS[id];
  const { nodeName } = request.context.config;
  const seen = aclFilter.list([...items], (item) => shows(aclFilter, item as never, nodeName));
  return { items: seen, headers: filteredHeaders({ isFiltered: aclFilter.hasDropped }, request.token()) };
}

function callerOf(request: HttpRequest): Caller | Promise<Caller> {
  return request.context.dependencies.callers(request.token());
}

function check(caller: Caller, required: readonly RequiredPermission[]): void {
  const refusal = authorizationError(caller, required);
  if (refusal !== undefined) throw refusal;
}
