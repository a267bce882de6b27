/** `/v1/internal/acl/*`: checks and explains a token's permissions. */

import { badRequest } from '../../../shared/errors.ts';
import { ANONYMOUS_SECRET, AuthorizationRequest } from '../../../shared/model/acl.ts';
import { listOf } from '../../../shared/model/schema.ts';
import { AuthorizerCache, type ResolvedToken, resolvedToken } from '../../acl/authorizer-cache.ts';
import { type AclPermission, type Caller, has, naming } from '../../acl/caller.ts';
import { aclNotFound } from '../../acl/caller-resolver.ts';
import {
  type AclSettings,
  type Explanation,
  explainLookup,
  explainPermission,
  parsePermission,
  type StoredName,
} from '../../acl/explain.ts';
import { readableName } from '../../acl/identities.ts';
import {
  aclSettings,
  aclTokenExpanded,
  catalogNodeServices,
  catalogServiceNodes,
  NO_MODIFIERS,
} from '../../rpc/endpoints.ts';
import { listing } from '../../rpc/required-permissions.ts';
import { tokenLookup } from '../../rpc/token-lookup.ts';
import { readOptions } from '../read-options.ts';
import { jsonReply, type Reply } from '../reply.ts';
import type { HttpRequest } from '../request.ts';
import { cleanPath } from '../url-path.ts';
import { decodeBytes } from './parts.ts';

const MAX_AUTHORIZATIONS = 64;
const Authorizations = listOf(AuthorizationRequest);

export const aclAuthorizeHandlers = {
  aclAuthorize: async (request: HttpRequest): Promise<Reply> => {
    const authorizations = await readAuthorizations(request);
    const caller = isRemote(request)
      ? (await targetOf(request, '')).caller
      : await request.context.dependencies.callers(request.token());
    const results = authorizations.map((authorization) => ({
      ...shown(authorization),
      Allow: isAllowed(caller, authorization),
    }));
    return jsonReply(results, request.isPretty);
  },
  aclExplain: async (request: HttpRequest): Promise<Reply> => {
    const authorizations = await readAuthorizations(request);
    const { caller, settings } = await targetOf(request, request.query.text('accessor'));
    const results = [];
    for (const authorization of authorizations) {
      const asked = parsePermission(authorization);
      const isLookup =
        asked.access === 'read' && asked.name !== '' && ['node', 'service'].includes(asked.resource);
      const explanation = isLookup
        ? explainLookup(caller, asked, await lookUp(request, asked))
        : explainRequest(caller, asked, settings);
      results.push({ ...shown(authorization), ...explanation });
    }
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

/** Explains the request that a permission stands for, which does not always check that very permission. */
function explainRequest(caller: Caller, asked: AclPermission, settings: AclSettings): Explanation {
  const { access, name, resource } = asked;
  if (access === 'write' && ['node', 'query', 'service'].includes(resource))
    return explainPermission(caller, naming(resource, name));
  if (resource === 'acl' && settings.defaultPolicy === 'allow' && !caller.authorizer.ruleFor(resource))
    return {
      ...explainPermission(caller, asked),
      Note: 'No rule matches, and the default policy never grants acl.',
    };
  if (resource !== 'key') return explainPermission(caller, asked);
  if (access === 'list' && listing(name, settings).length === 0) {
    const Note =
      'Without enable_key_list_policy, a listing needs no permission. It omits the keys that the token cannot read.';
    return { Allow: true, Rule: '', Policies: [], Missing: '', Note };
  }
  const key = cleanPath(`/${name}`).slice(1);
  const explanation = explainPermission(caller, { ...asked, name: key });
  return key === name
    ? explanation
    : { ...explanation, Note: `In a URL, this is the key ${JSON.stringify(key)}.` };
}

/** Reads with the requester's token, so that an explanation discloses no other names. */
async function lookUp(request: HttpRequest, { name, resource }: AclPermission): Promise<StoredName[]> {
  const { backend } = request.context.dependencies;
  const { options } = readOptions(request, { neverBlocks: true });
  if (resource === 'node') {
    const { value } = await backend.read(catalogNodeServices, { node: name, filter: '' }, options);
    const stored = value?.Node.Node;
    // The lookup also finds a node by its ID.
    return stored?.toLowerCase() === name.toLowerCase() ? [{ name: stored }] : [];
  }
  const args = { ...NO_MODIFIERS, service: name, tags: [], kind: 'service' as const };
  const { value } = await backend.read(catalogServiceNodes, args, options);
  return value.map(({ Node, ServiceName }) => ({ name: ServiceName, node: Node }));
}

function isRemote({ context, query }: HttpRequest): boolean {
  return !['', context.config.datacenter].includes(query.text('dc'));
}

/**
 * A token as the servers of the request's datacenter see it.
 *
 * @param accessor of a token that the requester may read, or '' for the requester's own
 */
async function targetOf(
  request: HttpRequest,
  accessor: string,
): Promise<{ caller: Caller; settings: AclSettings }> {
  const { config, dependencies } = request.context;
  const { backend, callers, log } = dependencies;
  const { options } = readOptions(request, { neverBlocks: true });
  const datacenter = options.datacenter || config.datacenter;
  const { value: settings } = await backend.read(aclSettings, {}, options);
  const ownToken = () =>
    tokenLookup(
      {
        read: (endpoint, args, given) =>
          backend.read(endpoint, args, { ...given, datacenter: given.datacenter || datacenter }),
      },
      { ...config, datacenter, log },
    )(request.token() || ANONYMOUS_SECRET);
  const otherToken = async (): Promise<ResolvedToken | null> => {
    const { value: found } = await backend.read(aclTokenExpanded, { accessor }, options);
    if (found === null || (found.token.Local && !settings.storesTokens)) return null;
    return resolvedToken(found.token, {
      policy: (id) => found.policies.find(({ ID }) => ID === id),
      role: (id) => found.roles.find(({ ID }) => ID === id),
    });
  };
  const token = await (accessor === '' ? ownToken() : otherToken());
  if (token === null || (token.endsMs ?? Number.POSITIVE_INFINITY) <= dependencies.env.clock.nowMs()) {
    if (accessor !== '' || isRemote(request)) throw aclNotFound();
    // Only this agent knows its recovery token.
    return { caller: await callers(request.token()), settings };
  }
  const grants = token.grants.map((grant) => ({ ...grant, Name: readableName(grant) }));
  return {
    caller: new AuthorizerCache(datacenter, settings.defaultPolicy).callerOf({ ...token, grants }),
    settings,
  };
}
