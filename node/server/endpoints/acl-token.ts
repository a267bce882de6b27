/** `ACL.Token*`, with Consul's error messages and validation order. */

import { notFound, refused } from '../../../shared/errors.ts';
import { type AclToken, type AclTokenRequest, ANONYMOUS_ACCESSOR } from '../../../shared/model/acl.ts';
import {
  aclTokenClone,
  aclTokenDelete,
  aclTokenExpanded,
  aclTokenList,
  aclTokenRead,
  aclTokenSelf,
  aclTokenSet,
} from '../../rpc/acl-endpoints.ts';
import {
  hasExpired,
  linked,
  POLICIES,
  ROLES,
  tokenByAccessor,
  tokenBySecret,
  type Unindexed,
  withResolvedLinks,
} from '../../state/acl.ts';
import { type QueryResult, resultFrom } from '../../state/query-result.ts';
import type { Tables } from '../../state/tables.ts';
import { topic } from '../../state/topics.ts';
import {
  checkedId,
  storedLinks,
  storedNodes,
  storedServices,
  storedTemplates,
} from '../access/acl-grants.ts';
import { type Content, expirationOf, type Immutable, tokenOf } from '../access/token-fields.ts';
import { ACL_COMMANDS, deleteObjects, setTokenObject } from '../commands/acl-commands.ts';
import type { Command } from '../commands/commands.ts';
import type { HandlerContext } from '../handlers.ts';
import { readFromTables, writeByCommand } from './define.ts';
import { freeId, UUID } from './free-id.ts';

export const aclTokenHandlers = [
  readFromTables(aclTokenList, (tables, args) =>
    tokenResult(tables.aclTokens.values().filter(filterOf(args)), tables),
  ),
  readFromTables(aclTokenRead, (tables, { accessor }) =>
    tokenResult(tokenByAccessor(tables, checkedId(accessor, '', 'token')), tables),
  ),
  readFromTables(aclTokenSelf, (tables, { secret }) => tokenResult(tokenBySecret(tables, secret), tables)),
  readFromTables(aclTokenExpanded, (tables, { accessor }) => {
    const token = tokenByAccessor(tables, checkedId(accessor, '', 'token'));
    return resultFrom(TABLES, TABLES.map(topic.acl), token === undefined ? null : expanded(tables, token));
  }),
  writeByCommand(aclTokenSet, ACL_COMMANDS, ({ token, isNew, cas }, context, tables) =>
    setTokenObject((isNew ? created : changed)(token, context, tables), cas),
  ),
  writeByCommand(aclTokenClone, ACL_COMMANDS, cloned),
  writeByCommand(aclTokenDelete, ACL_COMMANDS, deleted),
];

function expanded(tables: Tables, token: AclToken) {
  const roles = linked(tables, ROLES, token.Roles);
  const links = [token, ...roles].flatMap(({ Policies = [] }) => Policies);
  return {
    token: withResolvedLinks(tables, token),
    policies: [...new Set(linked(tables, POLICIES, links))],
    roles: roles.map((role) => withResolvedLinks(tables, role)),
  };
}

/** Token responses include the current names of linked policies and roles. */
const TABLES = ['acl-tokens', 'acl-policies', 'acl-roles'] as const;

function tokenResult(tokens: AclToken[], tables: Tables): QueryResult<AclToken[]>;
function tokenResult(token: AclToken | undefined, tables: Tables): QueryResult<AclToken | null>;
function tokenResult(
  found: AclToken | AclToken[] | undefined,
  tables: Tables,
): QueryResult<AclToken | AclToken[] | null> {
  const value = Array.isArray(found)
    ? found.map((token) => withResolvedLinks(tables, token))
    : found === undefined
      ? null
      : withResolvedLinks(tables, found);
  return resultFrom(TABLES, TABLES.map(topic.acl), value);
}

/** @throws ConsulError 500 for several filters at once */
function filterOf(filters: {
  readonly authMethod: string;
  readonly policy: string;
  readonly role: string;
  readonly serviceName: string;
}): (token: AclToken) => boolean {
  const given = Object.values(filters).filter((value) => value !== '');
  if (given.length > 1)
    throw refused('can only filter by one of policy, role, serviceName, or methodName at a time');
  const wanted = given[0]?.toLowerCase();
  if (wanted === undefined) return () => true;
  if (filters.authMethod !== '') return ({ AuthMethod }) => AuthMethod?.toLowerCase() === wanted;
  if (filters.serviceName !== '')
    return ({ ServiceIdentities = [], TemplatedPolicies = [] }) =>
      ServiceIdentities.some(({ ServiceName }) => ServiceName === wanted) ||
      TemplatedPolicies.some(
        ({ TemplateName, TemplateVariables }) =>
          TemplateName === 'builtin/service' && TemplateVariables?.name === wanted,
      );
  const field = filters.policy === '' ? 'Roles' : 'Policies';
  return (token) => (token[field] ?? []).some(({ ID }) => ID.toLowerCase() === wanted);
}

function created(given: AclTokenRequest, { env }: HandlerContext, tables: Tables): Unindexed<AclToken> {
  const AccessorID = freeId(given.AccessorID, 'Token: AccessorID', isTaken(tables), env.random);
  const SecretID = freeId(given.SecretID, 'Token: SecretID', isTaken(tables), env.random);
  const nowMs = env.clock.nowMs();
  const ExpirationTime = expirationOf(given, nowMs);
  if (given.AuthMethod !== '') throw refused('AuthMethod field is disallowed outside of login');
  return storedToken(given, tables, {
    AccessorID,
    SecretID,
    ...(ExpirationTime !== undefined && { ExpirationTime }),
    CreateTime: new Date(nowMs).toISOString(),
  });
}

const isTaken = (tables: Tables) => (id: string) =>
  tokenByAccessor(tables, id) !== undefined || tokenBySecret(tables, id) !== undefined;

function changed(given: AclTokenRequest, { env }: HandlerContext, tables: Tables): Unindexed<AclToken> {
  const { AccessorID: accessor } = given;
  if (!UUID.test(accessor)) throw refused('AccessorID is not a valid UUID');
  const before = tokenByAccessor(tables, accessor);
  if (before === undefined || hasExpired(before, env.clock.nowMs()))
    throw refused(`Cannot find token ${JSON.stringify(accessor)}`);
  const { AccessorID, AuthMethod, CreateTime, ExpirationTime, Local, SecretID, User } = before;
  if (given.SecretID !== '' && given.SecretID !== SecretID)
    throw refused("Changing a token's SecretID is not permitted");
  if (given.Local !== Local) throw refused(`Cannot toggle local mode of ${accessor}`);
  if (given.AuthMethod !== '' && given.AuthMethod !== AuthMethod)
    throw refused(`Cannot change AuthMethod of ${accessor}`);
  const isSameExpiration =
    given.ExpirationTime === '' || Date.parse(given.ExpirationTime) === Date.parse(ExpirationTime ?? '');
  if (given.ExpirationTTL !== 0 || !isSameExpiration)
    throw refused(`Cannot change expiration time of ${accessor}`);
  return storedToken(given, tables, {
    AccessorID,
    SecretID,
    ...(AuthMethod !== undefined && { AuthMethod }),
    ...(User !== undefined && { User }),
    ...(ExpirationTime !== undefined && { ExpirationTime }),
    CreateTime,
  });
}

/** @throws ConsulError 500 on a dangling link or an invalid identity */
function storedToken(
  { Description, Local, ...given }: Content,
  tables: Tables,
  fixed: Immutable,
): Unindexed<AclToken> {
  const Roles = storedLinks(tables, ROLES, given.Roles);
  const Policies = storedLinks(tables, POLICIES, given.Policies);
  const ServiceIdentities = storedServices(given.ServiceIdentities, 'token', Local);
  const NodeIdentities = storedNodes(given.NodeIdentities, 'token');
  const TemplatedPolicies = storedTemplates(given.TemplatedPolicies ?? [], 'token');
  return tokenOf(
    { Description, Local, Policies, Roles, ServiceIdentities, NodeIdentities, TemplatedPolicies },
    fixed,
  );
}

function cloned(
  { accessor, description }: { readonly accessor: string; readonly description: string },
  { env }: HandlerContext,
  tables: Tables,
): Command<AclToken> {
  const original = tokenByAccessor(tables, checkedId(accessor, '', 'token'));
  const nowMs = env.clock.nowMs();
  if (original === undefined || hasExpired(original, nowMs)) throw noSuchToken();
  if (original.AuthMethod !== undefined) throw refused('Cannot clone a token created from an auth method');
  const {
    ExpirationTime,
    Local,
    NodeIdentities = [],
    Policies = [],
    Roles = [],
    ServiceIdentities = [],
    TemplatedPolicies = [],
  } = original;
  const Description = description || original.Description;
  const content = {
    Description,
    Local,
    Policies,
    Roles,
    ServiceIdentities,
    NodeIdentities,
    TemplatedPolicies,
  };
  const token = tokenOf(content, {
    AccessorID: freeId('', 'Token: AccessorID', isTaken(tables), env.random),
    SecretID: freeId('', 'Token: SecretID', isTaken(tables), env.random),
    ...(ExpirationTime !== undefined && { ExpirationTime }),
    CreateTime: new Date(nowMs).toISOString(),
  });
  return setTokenObject(token);
}

export const noSuchToken = () => refused('token does not exist: ACL not found');

function deleted(
  { accessor, requester }: { readonly accessor: string; readonly requester: string },
  _: HandlerContext,
  tables: Tables,
): Command<true> {
  if (!UUID.test(accessor)) throw refused('Accessor ID is missing or an invalid UUID');
  if (accessor === ANONYMOUS_ACCESSOR) throw refused('Delete operation not permitted on the anonymous token');
  const token = tokenByAccessor(tables, accessor);
  if (token === undefined) throw notFound('Cannot find token to delete');
  if (token.SecretID === requester)
    throw refused("Deletion of the request's authorization token is not permitted");
  return deleteObjects('acl-tokens', accessor);
}
