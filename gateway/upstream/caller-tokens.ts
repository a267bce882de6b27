/** Keeps agents from lending their default token to a gateway's callers, and callers' tokens from reaching every agent. */

import { ANONYMOUS_SECRET } from '../../shared/model/acl.ts';
import { OPERATIONS } from '../../shared/model/api/operations.ts';
import { hasToken, tokenOf } from '../http/caller.ts';
import { derivedHeaders } from '../http/headers.ts';
import {
  credentials,
  type HeaderList,
  headerOf,
  isRecord,
  parseJson,
  withoutHeaders,
} from '../http/message.ts';
import type { Attempt, Upstream } from './attempt.ts';
import { ANY_AGENT, type Audience } from './node-pool.ts';
import type { Layer, PoolRequest } from './request.ts';

/** Reading one's own token fails without one, and would succeed with the anonymous token. */
const UNKNOWN_TOKEN = '00000000-0000-0000-0000-000000000000';
const TRUSTED_AGENTS: Audience = { isConfidential: true, minLevel: 0 };
const TOKEN_HEADER: ReadonlySet<string> = new Set(['x-consul-token']);

/** Which agents may receive a request that names none. Logins and registrations can have a credential in their body. */
export function audienceOf(request: PoolRequest): Audience {
  const { isOwn, isRead, minLevel } = request.kind;
  if (minLevel !== undefined) return { isConfidential: true, minLevel };
  const isSecret =
    hasToken(request) || (!isRead && request.target.startsWith('/v1/acl/')) || tokenInBody(request) !== '';
  return isSecret && !isOwn ? TRUSTED_AGENTS : ANY_AGENT;
}

/**
 * Names the anonymous token in a request that has none. This lies below the caches and limits, which treat such callers
 * differently.
 *
 * @param aclsEnabled undefined until an agent has responded
 */
export function explicitAnonymous(
  { poller }: Pick<Upstream, 'poller'>,
  aclsEnabled: () => boolean | undefined,
): Layer<Attempt> {
  const asAnonymous = derivedHeaders((headers) => withToken(headers, ANONYMOUS_SECRET));
  const isOpenCluster = () =>
    aclsEnabled() === false && headerOf(poller.commonHeaders(), 'x-consul-default-acl-policy') !== 'deny';
  return (next) => (request) => {
    const { headers, kind, node, target } = request;
    if (kind.isOwn || tokenOf(target, headers) !== '') return next(request);
    // Consul would store the token with a service, and fail to sync it once ACLs are enabled.
    if (node.level === 0 && isOpenCluster()) return next(request);
    const token = kind.operation === OPERATIONS.aclTokenSelf ? UNKNOWN_TOKEN : tokenInBody(request);
    return next({ ...request, headers: token === '' ? asAnonymous(headers) : withToken(headers, token) });
  };
}

/** Agents read the first such header, so an empty one has to go. */
function withToken(headers: HeaderList, token: string): HeaderList {
  return [...credentials(token), ...withoutHeaders(headers, TOKEN_HEADER)];
}

/** The catalog's writes also take a token from the body, unless a header has one. */
function tokenInBody({ body, kind: { operation } }: PoolRequest): string {
  if (operation !== OPERATIONS.catalogRegister && operation !== OPERATIONS.catalogDeregister) return '';
  const text = body.kind === 'bytes' ? new TextDecoder().decode(body.bytes) : '';
  const json = /"token"/i.test(text) ? parseJson(text) : undefined;
  const token = isRecord(json) ? Object.entries(json).findLast(([name]) => /^token$/i.test(name))?.[1] : '';
  return typeof token === 'string' && /^[!-~]*$/.test(token) ? token : '';
}
