/** `/v1/internal/acl/*`: checks and explains a token's permissions. */

import { badRequest } from '../../../shared/errors.ts';
import { AuthorizationRequest } from '../../../shared/model/acl.ts';
import { listOf } from '../../../shared/model/schema.ts';
import { AuthorizerCache, resolvedToken } from '../../acl/authorizer-cache.ts';
import { type Caller, has } from '../../acl/caller.ts';
import { aclNotFound } from '../../acl/caller-resolver.ts';
import { explainPermission, parsePermission } from '../../acl/explain.ts';
import { aclTokenExpanded } from '../../rpc/endpoints.ts';
import { readOptions } from '../read-options.ts';
import { jsonReply, type Reply } from '../reply.ts';
import type { HttpRequest } from '../request.ts';
import { decodeBytes } from './parts.ts';

const MAX_AUTHORIZATIONS = 64;
const Authorizations = listOf(AuthorizationRequest);

export const aclAuthorizeHandlers = {
  aclAuthorize: async (request: HttpRequest): Promise<Reply> => {
    const authorizations = await readAuthorizations(request);
    const caller = await request.context.dependencies.callers(request.token());
    const results = authorizations.map((authorization) => ({
      ...shown(authorization),
      Allow: isAllowed(caller, authorization),
    }));
    return jsonReply(results, request.isPretty);
  },
  aclExplain: async (request: HttpRequest): Promise<Reply> => {
    const authorizations = await readAuthorizations(request);
    const caller = await targetCaller(request, request.query.text('accessor'));
    const results = authorizations.map((authorization) => ({
      ...shown(authorization),
      ...explainPermission(caller, parsePermission(authorization)),
    }));
    return jsonReply(results, request.isPretty);
  },
};

/** `read-any` and `write-any` ask whether the access is granted for at least one name. */
function isAllowed(caller: Caller, authorization: AuthorizationRequest): boolean {
  const [, Access] = /^(read|write)-any$/.exec(authorization.Access) ?? [];
  if (Access !== 'read' && Access !== 'write') return has(caller, parsePermission(authorization));
  const { resource } = parsePermission({ ...authorization, Access });
  return caller.authorizer.visibilityKey(resource, Access) !== 'none';
}

/** @throws ConsulError 400 */
async function readAuthorizations(request: HttpRequest): Promise<readonly AuthorizationRequest[]> {
  const authorizations = decodeBytes(
    await request.jsonBody(),
    Authorizations,
    'Failed to decode request body: ',
  );
  if (authorizations.length <= MAX_AUTHORIZATIONS) return authorizations;
  throw badRequest(`Refusing to process more than ${MAX_AUTHORIZATIONS} authorizations at once`);
}

function shown({ Access, Resource, Segment }: AuthorizationRequest) {
  return { Resource, ...(Segment !== '' && { Segment }), Access };
}

/**
 * Resolves the token with this accessor, which the servers authorize the requester to read. Defaults to the
 * requester.
 */
async function targetCaller(request: HttpRequest, accessor: string): Promise<Caller> {
  const { config, dependencies } = request.context;
  if (accessor === '') return dependencies.callers(request.token());
  const { options } = readOptions(request, { neverBlocks: true });
  const { value: found } = await dependencies.backend.read(aclTokenExpanded, { accessor }, options);
  if (found === null) throw aclNotFound();
  const links = {
    policy: (id: string) => found.policies.find(({ ID }) => ID === id),
    role: (id: string) => found.roles.find(({ ID }) => ID === id),
  };
  return new AuthorizerCache(config.datacenter, config.acl.defaultPolicy).callerOf(
    resolvedToken(found.token, links),
  );
}
