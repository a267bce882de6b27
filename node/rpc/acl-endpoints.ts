/** The `ACL.*` endpoint definitions. */

import {
  AclPolicy,
  AclPolicyListItem,
  AclPolicyRequest,
  AclRole,
  AclRoleRequest,
  AclToken,
  AclTokenRequest,
  AuthMethod,
  AuthMethodListItem,
  AuthMethodRequest,
  BindingRule,
  BindingRuleRequest,
  OidcMethod,
  ReplicationStatus,
} from '../../shared/model/acl.ts';
import {
  bool,
  choice,
  int,
  listOf,
  mapOf,
  optional,
  orNull,
  struct,
  text,
} from '../../shared/model/schema.ts';
import { essential, readEndpoint, writeEndpoint } from './endpoint.ts';

const cas = optional(int('The `ModifyIndex` that an update expects.'));
const isNew = bool('Whether to create the object. If false, it must exist.');
/** By ID, or by name where the ID is ''. */
const idOrName = { id: text(), name: text() };

/** At most one filter may be set. */
export const aclTokenList = readEndpoint(
  'ACL.TokenList',
  {
    policy: text('ID of a policy that it links to.'),
    role: text('ID of a role that it links to.'),
    serviceName: text('Name of a service identity that it has.'),
    authMethod: text('The auth method that created it.'),
  },
  listOf(AclToken),
);
/** Returns null if the token does not exist. */
export const aclTokenRead = essential(readEndpoint('ACL.TokenRead', { accessor: text() }, orNull(AclToken)));
/** Reads a token by its secret, which is sufficient authorization. Returns null if it does not exist. */
export const aclTokenSelf = essential(readEndpoint('ACL.TokenSelf', { secret: text() }, orNull(AclToken)));
/** Reads a token with its policies, roles and role policies. Returns null if it does not exist. */
export const aclTokenExpanded = readEndpoint(
  'ACL.TokenExpanded',
  { accessor: text() },
  orNull(struct('', { token: AclToken, policies: listOf(AclPolicy), roles: listOf(AclRole) })),
);
export const aclTokenSet = essential(
  writeEndpoint('ACL.TokenSet', { token: AclTokenRequest, isNew, cas: optional(int(cas.doc)) }, AclToken),
);
/** An empty `description` keeps the original's. */
export const aclTokenClone = writeEndpoint(
  'ACL.TokenClone',
  { accessor: text(), description: text() },
  AclToken,
);
export const aclTokenDelete = essential(
  writeEndpoint(
    'ACL.TokenDelete',
    { accessor: text(), requester: text('The secret of the caller, which cannot delete its own token.') },
    bool(),
  ),
);

export const aclPolicyList = readEndpoint('ACL.PolicyList', {}, listOf(AclPolicyListItem));
/** Returns null if the policy does not exist. */
export const aclPolicyRead = essential(readEndpoint('ACL.PolicyRead', idOrName, orNull(AclPolicy)));
export const aclPolicySet = essential(
  writeEndpoint('ACL.PolicySet', { policy: AclPolicyRequest, isNew, cas }, AclPolicy),
);
export const aclPolicyDelete = essential(writeEndpoint('ACL.PolicyDelete', { id: text() }, bool()));

export const aclRoleList = readEndpoint(
  'ACL.RoleList',
  { policy: text('ID of a linked policy. Empty lists all roles.') },
  listOf(AclRole),
);
/** Returns null if the role does not exist. */
export const aclRoleRead = essential(readEndpoint('ACL.RoleRead', idOrName, orNull(AclRole)));
export const aclRoleSet = essential(
  writeEndpoint('ACL.RoleSet', { role: AclRoleRequest, isNew, cas }, AclRole),
);
export const aclRoleDelete = essential(writeEndpoint('ACL.RoleDelete', { id: text() }, bool()));

/** Creates the initial management token. An empty `secret` generates one. */
export const aclBootstrap = writeEndpoint('ACL.BootstrapTokens', { secret: text() }, AclToken);

export const aclAuthMethodList = readEndpoint('ACL.AuthMethodList', {}, listOf(AuthMethodListItem));
/** Returns null if the method does not exist. */
export const aclAuthMethodRead = readEndpoint('ACL.AuthMethodRead', { name: text() }, orNull(AuthMethod));
/** Probes the method's identity provider before storing it. */
export const aclAuthMethodSet = writeEndpoint('ACL.AuthMethodSet', { method: AuthMethodRequest }, AuthMethod);
export const aclAuthMethodDelete = writeEndpoint('ACL.AuthMethodDelete', { name: text() }, bool());

export const aclBindingRuleList = readEndpoint(
  'ACL.BindingRuleList',
  { authMethod: text('Empty lists the rules of all methods.') },
  listOf(BindingRule),
);
/** Returns null if the rule does not exist. */
export const aclBindingRuleRead = readEndpoint('ACL.BindingRuleRead', { id: text() }, orNull(BindingRule));
export const aclBindingRuleSet = writeEndpoint(
  'ACL.BindingRuleSet',
  { rule: BindingRuleRequest, isNew },
  BindingRule,
);
export const aclBindingRuleDelete = writeEndpoint('ACL.BindingRuleDelete', { id: text() }, bool());

export const aclLogin = writeEndpoint(
  'ACL.Login',
  { method: text(), credential: text(), meta: mapOf(text()) },
  AclToken,
);
const oidcLogin = { method: text(), clientNonce: text(), meta: mapOf(text()) };
/** Returns the provider's URL, and stores nothing. */
export const aclOidcAuthUrl = writeEndpoint('ACL.OIDCAuthURL', { ...oidcLogin, redirectUri: text() }, text());
export const aclOidcCallback = writeEndpoint(
  'ACL.OIDCCallback',
  { ...oidcLogin, state: text(), code: text() },
  AclToken,
);
export const aclOidcMethodList = readEndpoint('ACL.OIDCMethodList', {}, listOf(OidcMethod));
/** Deletes the login token with this secret. */
export const aclLogout = writeEndpoint('ACL.Logout', { secret: text() }, bool());

/** The replication status of the requested datacenter. */
export const aclReplicationStatus = readEndpoint('ACL.ReplicationStatus', {}, ReplicationStatus);

/** The configuration with which the servers of the requested datacenter authorize requests. */
export const aclSettings = readEndpoint(
  'ACL.Settings',
  {},
  struct('', {
    defaultPolicy: choice('', 'allow', 'deny'),
    enableKeyListPolicy: bool(),
    storesTokens: bool('If false, token reads return those of the primary datacenter.'),
  }),
);
