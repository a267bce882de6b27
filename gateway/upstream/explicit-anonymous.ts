/** Keeps agents from lending their default token to a gateway's callers. */

import { ANONYMOUS_SECRET } from '../../shared/model/acl.ts';
import { OPERATIONS } from '../../shared/model/api/operations.ts';
import { tokenOf } from '../http/caller.ts';
import { derivedHeaders } from '../http/headers.ts';
import { credentials, type HeaderList, headerOf, withoutHeaders } from '../http/message.ts';
import type { Attempt, Upstream } from './attempt.ts';
import { tokenInBody } from './caller-tokens.ts';
import type { Layer } from './request.ts';

/** Reading one's own token fails without one, and would succeed with the anonymous token. */
const UNKNOWN_TOKEN = '00000000-0000-0000-0000-000000000000';
const TOKEN_HEADER: ReadonlySet<string> = new Set(['x-consul-token']);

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
    // Level 0 is Consul, which would store the token with a service, and fail to sync it once ACLs are enabled.
    if (node.level === 0 && isOpenCluster()) return next(request);
    const token = kind.operation === OPERATIONS.aclTokenSelf ? UNKNOWN_TOKEN : tokenInBody(request);
    return next({ ...request, headers: token === '' ? asAnonymous(headers) : withToken(headers, token) });
  };
}

/** Removes an empty `X-Consul-Token`, because agents read only the first one. */
function withToken(headers: HeaderList, token: string): HeaderList {
  return [...credentials(token), ...withoutHeaders(headers, TOKEN_HEADER)];
}
