/** `/v1/acl/*` routes for tokens, policies and roles. All return 401 while ACLs are disabled. */

import { catchMaybe } from '../../../shared/async/maybe-promise.ts';
import { badRequest, ConsulError } from '../../../shared/errors.ts';
import { FINGERPRINT_HEADER } from '../../../shared/http/permission-epoch.ts';
import {
  AclPolicyRequest,
  AclRoleRequest,
  type AclToken,
  AclTokenRequest,
  BootstrapRequest,
} from '../../../shared/model/acl.ts';
import { ACL_OPERATIONS } from '../../../shared/model/api/acl-operations.ts';
import type { Caller } from '../../acl/caller.ts';
import { syntheticPolicies } from '../../acl/identities.ts';
import { emptyJson } from '../../lib/go-json.ts';
import { parseRfc3339 } from '../../lib/rfc-3339.ts';
import type { ReadEndpoint } from '../../rpc/endpoint.ts';
import {
  aclBootstrap,
  aclPolicyDelete,
  aclPolicyList,
  aclPolicyRead,
  aclPolicySet,
  aclReplicationStatus,
  aclRoleDelete,
  aclRoleList,
  aclRoleRead,
  aclRoleSet,
  aclTokenClone,
  aclTokenDelete,
  aclTokenExpanded,
  aclTokenList,
  aclTokenRead,
  aclTokenSelf,
  aclTokenSet,
} from '../../rpc/endpoints.ts';
import { NO_META, PLAIN_READ, serveRead, serveValue } from '../read.ts';
import { readOptions } from '../read-options.ts';
import {
  booleanReply,
  errorReply,
  FAILED_META_HEADERS,
  jsonReply,
  metaHeaders,
  type Reply,
} from '../reply.ts';
import type { HttpRequest } from '../request.ts';
import type { Handlers } from '../router.ts';
import { aclAuthorizeHandlers } from './acl-authorize.ts';
import { aclLoginHandlers, type LoginOperation } from './acl-logins.ts';
import { aclDisabled, bodyOf, requiringAcls, sameId, serveOne } from './acl-parts.ts';
import { aclTemplateHandlers, asPolicy } from './acl-templates.ts';
import {
  conditionalUpdate,
  decodeBytes,
  forAll,
  requiredPathParameter,
  withoutNamespaces,
  write,
} from './parts.ts';

const objectHandlers: Handlers<
  Exclude<
    keyof typeof ACL_OPERATIONS,
    LoginOperation | keyof typeof aclAuthorizeHandlers | keyof typeof aclTemplateHandlers
  >
> = {
  aclBootstrap: bootstrap,
  aclReplication: (request) => serveRead(request, aclReplicationStatus, {}, NO_META),

  aclTokens: (request) => {
    const { query } = request;
    const args = {
      policy: query.text('policy'),
      role: query.text('role'),
      serviceName: query.text('servicename'),
      authMethod: query.text('authmethod'),
    };
    return serveValue(request, aclTokenList, args, PLAIN_READ, (tokens, headers) =>
      jsonReply(tokens.filter(isLiveFor(request)), request.isPretty, headers),
    );
  },
  aclTokenCreate: async (request) => {
    const token = await tokenIn(request);
    return jsonReply(await write(request, aclTokenSet, { token, isNew: true }), request.isPretty);
  },
  aclTokenSelf: serveOwnToken,
  aclToken: (request) => {
    const accessor = requiredPathParameter(request, MISSING_ACCESSOR);
    if (request.rawQuery !== '' && request.query.has('expanded')) return expanded(request, accessor);
    return serveToken(request, aclTokenRead, { accessor });
  },
  aclTokenUpdate: changeToken,
  aclTokenClone: changeToken,
  aclTokenDelete: async (request) => {
    const args = { accessor: requiredPathParameter(request, MISSING_ACCESSOR), requester: request.token() };
    return booleanReply(await write(request, aclTokenDelete, args), request.isPretty);
  },

  aclPolicies: (request) => serveRead(request, aclPolicyList, {}, PLAIN_READ),
  aclPolicyCreate: async (request) => {
    const policy = await bodyOf(request, AclPolicyRequest, 'Policy');
    if (policy.ID !== '' && !request.query.has('keep-id'))
      throw badRequest('Cannot specify the ID when creating a new policy');
    return jsonReply(await write(request, aclPolicySet, { policy, isNew: true }), request.isPretty);
  },
  aclPolicy: (request) =>
    serveOne(
      request,
      aclPolicyRead,
      { id: requiredPathParameter(request, 'Missing policy ID'), name: '' },
      'policy',
    ),
  aclPolicyByName: (request) =>
    serveOne(
      request,
      aclPolicyRead,
      { id: '', name: requiredPathParameter(request, 'Missing policy Name') },
      'policy',
    ),
  aclPolicyUpdate: async (request) => {
    const id = requiredPathParameter(request, 'Missing policy ID');
    const given = await bodyOf(request, AclPolicyRequest, 'Policy');
    const policy = { ...given, ID: sameId(given.ID, id, 'Policy ID') };
    const stored = await conditionalUpdate(request, (condition) =>
      write(request, aclPolicySet, { policy, isNew: false, ...condition }),
    );
    return jsonReply(stored, request.isPretty);
  },
  aclPolicyDelete: async (request) => {
    const id = requiredPathParameter(request, 'Missing policy ID');
    return booleanReply(await write(request, aclPolicyDelete, { id }), request.isPretty);
  },

  aclRoles: (request) =>
    serveRead(request, aclRoleList, { policy: request.query.text('policy') }, PLAIN_READ),
  aclRoleCreate: async (request) => {
    const role = await bodyOf(request, AclRoleRequest, 'Role');
    if (role.ID !== '' && !request.query.has('keep-id'))
      throw badRequest('Cannot specify the ID when creating a new role');
    return jsonReply(await write(request, aclRoleSet, { role, isNew: true }), request.isPretty);
  },
  aclRole: (request) =>
    serveOne(
      request,
      aclRoleRead,
      { id: requiredPathParameter(request, 'Missing role ID'), name: '' },
      'role',
    ),
  aclRoleByName: (request) =>
    serveOne(
      request,
      aclRoleRead,
      { id: '', name: requiredPathParameter(request, 'Missing role Name') },
      'role',
    ),
  aclRoleUpdate: async (request) => {
    const id = requiredPathParameter(request, 'Missing role ID');
    const given = await bodyOf(request, AclRoleRequest, 'Role');
    const role = { ...given, ID: sameId(given.ID, id, 'Role ID') };
    const stored = await conditionalUpdate(request, (condition) =>
      write(request, aclRoleSet, { role, isNew: false, ...condition }),
    );
    return jsonReply(stored, request.isPretty);
  },
  aclRoleDelete: async (request) => {
    const id = requiredPathParameter(request, 'Missing role ID');
    return booleanReply(await write(request, aclRoleDelete, { id }), request.isPretty);
  },
};

export const aclHandlers = withoutNamespaces(
  requiringAcls<keyof typeof ACL_OPERATIONS>({
    ...forAll(ACL_OPERATIONS, aclDisabled),
    ...objectHandlers,
    ...aclLoginHandlers,
    ...aclAuthorizeHandlers,
    ...aclTemplateHandlers,
  }),
);

const MISSING_ACCESSOR = 'Missing token AccessorID';

async function bootstrap(request: HttpRequest): Promise<Reply> {
  const body = await request.jsonBody();
  const given =
    body.length === 0
      ? emptyJson(BootstrapRequest)
      : decodeBytes(body, BootstrapRequest, 'Request decoding failed: ');
  const token = await write(request, aclBootstrap, { secret: given.BootstrapSecret });
  return jsonReply({ ID: token.SecretID, ...token }, request.isPretty);
}

/** Clients in Go and .NET write an unset time as the start of year 1. */
const ZERO_TIME_MS = Date.parse('0001-01-01T00:00:00Z');

async function tokenIn(request: HttpRequest): Promise<AclTokenRequest> {
  const token = await bodyOf(request, AclTokenRequest, 'Token');
  const { ExpirationTime: end } = token;
  if (end === '') return token;
  const endMs = parseRfc3339(end);
  if (endMs !== undefined) return endMs === ZERO_TIME_MS ? { ...token, ExpirationTime: '' } : token;
  const quoted = JSON.stringify(end);
  throw badRequest(
    `Token decoding failed: parsing time ${quoted} as "2006-01-02T15:04:05Z07:00": cannot parse ${quoted} as "2006"`,
  );
}

/** `PUT /v1/acl/token/:accessor` and `PUT /v1/acl/token/:accessor/clone`. */
async function changeToken(request: HttpRequest): Promise<Reply> {
  const rest = requiredPathParameter(request, MISSING_ACCESSOR);
  const accessor = rest.replace(/\/clone$/, '');
  const given = await tokenIn(request);
  const respond = (token: AclToken) => jsonReply(token, request.isPretty);
  if (accessor !== rest) {
    if (request.query.text('cas') !== '')
      throw badRequest('Invalid query parameter: "cas" has no effect on this endpoint');
    return respond(await write(request, aclTokenClone, { accessor, description: given.Description }));
  }
  const token = { ...given, AccessorID: sameId(given.AccessorID, accessor, 'Token Accessor ID') };
  return respond(
    await conditionalUpdate(request, (condition) =>
      write(request, aclTokenSet, { token, isNew: false, ...condition }),
    ),
  );
}

const NO_SUCH_TOKEN = new ConsulError('permission-denied', 403, 'token does not exist: ACL not found');
const TOKEN_EXPIRED = new ConsulError('permission-denied', 403, 'token has expired: ACL not found');

function serveToken<Args>(
  request: HttpRequest,
  endpoint: ReadEndpoint<Args, AclToken | null>,
  args: Args,
): Promise<Reply> {
  return serveValue(request, endpoint, args, PLAIN_READ, (token, headers) => {
    if (token === null) return errorReply(NO_SUCH_TOKEN, FAILED_META_HEADERS);
    if (!isLiveFor(request)(token)) return errorReply(TOKEN_EXPIRED, FAILED_META_HEADERS);
    return jsonReply(token, request.isPretty, headers);
  });
}

/** Serves a token with its resolved policies and roles, and this agent's default and down policies. */
function expanded(request: HttpRequest, accessor: string): Promise<Reply> {
  const { acl, nodeName } = request.context.config;
  return serveValue(request, aclTokenExpanded, { accessor }, PLAIN_READ, (found, headers) => {
    if (found === null || !isLiveFor(request)(found.token))
      return errorReply(NO_SUCH_TOKEN, FAILED_META_HEADERS);
    const { policies, roles, token } = found;
    const value = {
      ...token,
      ExpandedPolicies: [...policies, ...syntheticPolicies([token, ...roles]).map(asPolicy)],
      ExpandedRoles: roles.length === 0 ? null : roles,
      NamespaceDefaultPolicyIDs: null,
      NamespaceDefaultRoleIDs: null,
      AgentACLDefaultPolicy: acl.defaultPolicy,
      AgentACLDownPolicy: acl.downPolicy,
      ResolvedByAgent: nodeName,
    };
    return jsonReply(value, request.isPretty, headers);
  });
}

/** Hides expired tokens that the leader has not reaped yet. */
function isLiveFor(request: HttpRequest): (token: AclToken) => boolean {
  const nowMs = request.context.dependencies.env.clock.nowMs();
  return ({ ExpirationTime: end }) => end === undefined || Date.parse(end) > nowMs;
}

/** Returns the request's token, with the fingerprint by which gateways notice policy and role changes. */
async function serveOwnToken(request: HttpRequest): Promise<Reply> {
  const { config, dependencies } = request.context;
  const secret = request.token();
  const local = await serveToken(request, aclTokenSelf, { secret });
  const { datacenter } = readOptions(request, { neverBlocks: true }).options;
  const isLocalRead = datacenter === '' || datacenter === config.datacenter;
  if (secret === '' || !isLocalRead || (local.status !== 200 && local.status !== 403)) return local;
  // If the token does not resolve, the server's response is used unchanged.
  const fingerprint = (
    await catchMaybe<Caller | undefined>(
      () => dependencies.callers(secret),
      () => undefined,
    )
  )?.fingerprint;
  if (fingerprint === undefined) return local;
  const mayAwaitReplication = local.status === 403 && config.datacenter !== config.primaryDatacenter;
  const reply = (mayAwaitReplication ? await tokenFromPrimary(request, secret) : undefined) ?? local;
  return reply.status === 200
    ? { ...reply, headers: [...reply.headers, FINGERPRINT_HEADER, fingerprint] }
    : reply;
}

async function tokenFromPrimary(request: HttpRequest, secret: string): Promise<Reply | undefined> {
  const { config, dependencies } = request.context;
  const options = { datacenter: config.primaryDatacenter, token: secret, consistency: 'default' } as const;
  const { meta, value } = await dependencies.backend.read(aclTokenSelf, { secret }, options);
  // The primary's index means nothing here: 1 makes a blocking query that uses it return immediately.
  return value === null
    ? undefined
    : jsonReply(value, request.isPretty, metaHeaders({ ...meta, index: 1 }, undefined));
}
