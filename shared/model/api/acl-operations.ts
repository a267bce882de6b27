/** The ACL operations: `/v1/acl/*` and related endpoints. They respond with 401 if ACLs are disabled. */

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
  AuthorizationExplanation,
  AuthorizationRequest,
  AuthorizationResponse,
  BindingRule,
  BindingRuleRequest,
  BootstrapRequest,
  BootstrapToken,
  ExpandedToken,
  LoginRequest,
  PolicyTemplate,
  ReplicationStatus,
  TemplateVariables,
} from '../acl.ts';
import { bool, listOf, mapOf } from '../schema.ts';
import { ACLS_DISABLED, get, post, put, READ, remove } from './operation.ts';

const otherwise = { ...ACLS_DISABLED, 403: 'The token is invalid or lacks the permission.' };
const ACL_ERRORS_WITH_404 = { otherwise: { ...otherwise, 404: 'Not found.' } };
const ACL_ERRORS = { otherwise };
const DONE = bool('True.');
const DC = ['dc'] as const;

export const ACL_OPERATIONS = {
  aclBootstrap: put('/v1/acl/bootstrap', 'Creates the initial management token.', BootstrapToken, DC, {
    body: BootstrapRequest,
    otherwise,
  }),
  aclReplication: get('/v1/acl/replication', 'The ACL replication status.', ReplicationStatus, DC, {
    otherwise: ACLS_DISABLED,
  }),

  aclTokens: get(
    '/v1/acl/tokens',
    'All tokens.',
    listOf(AclToken),
    [...READ, 'policy', 'role', 'authmethod', 'servicename'],
    ACL_ERRORS,
  ),
  aclTokenCreate: put('/v1/acl/token', 'Creates a token.', AclToken, DC, {
    body: AclTokenRequest,
    otherwise,
  }),
  aclTokenSelf: get('/v1/acl/token/self', "The request's own token.", AclToken, READ, ACL_ERRORS),
  aclToken: get('/v1/acl/token/{accessor}', 'One token.', ExpandedToken, [...READ, 'expanded'], ACL_ERRORS),
  aclTokenUpdate: put('/v1/acl/token/{accessor}', 'Updates a token.', AclToken, DC, {
    body: AclTokenRequest,
    otherwise,
  }),
  aclTokenClone: put('/v1/acl/token/{accessor}/clone', 'Clones a token.', AclToken, DC, {
    body: AclTokenRequest,
    otherwise,
  }),
  aclTokenDelete: remove('/v1/acl/token/{accessor}', 'Deletes a token.', DONE, DC, ACL_ERRORS_WITH_404),

  aclTemplatedPolicies: get(
    '/v1/acl/templated-policies',
    'All policy templates, by name.',
    mapOf(PolicyTemplate),
    [],
    ACL_ERRORS,
  ),
  aclTemplatedPolicy: get(
    '/v1/acl/templated-policy/name/{name}',
    'One policy template.',
    PolicyTemplate,
    [],
    ACL_ERRORS,
  ),
  aclTemplatedPolicyPreview: post(
    '/v1/acl/templated-policy/preview/{name}',
    'Renders a policy template.',
    AclPolicy,
    [],
    { body: TemplateVariables, otherwise },
  ),

  aclPolicies: get('/v1/acl/policies', 'All policies.', listOf(AclPolicyListItem), READ, ACL_ERRORS),
  aclPolicyCreate: put('/v1/acl/policy', 'Creates a policy.', AclPolicy, [...DC, 'keep-id'], {
    body: AclPolicyRequest,
    otherwise,
  }),
  aclPolicyByName: get(
    '/v1/acl/policy/name/{name}',
    'One policy by name.',
    AclPolicy,
    READ,
    ACL_ERRORS_WITH_404,
  ),
  aclPolicy: get('/v1/acl/policy/{id}', 'One policy.', AclPolicy, READ, ACL_ERRORS_WITH_404),
  aclPolicyUpdate: put('/v1/acl/policy/{id}', 'Updates a policy.', AclPolicy, DC, {
    body: AclPolicyRequest,
    otherwise,
  }),
  aclPolicyDelete: remove('/v1/acl/policy/{id}', 'Deletes a policy.', DONE, DC, ACL_ERRORS_WITH_404),

  aclRoles: get('/v1/acl/roles', 'All roles.', listOf(AclRole), [...READ, 'policy'], ACL_ERRORS),
  aclRoleCreate: put('/v1/acl/role', 'Creates a role.', AclRole, [...DC, 'keep-id'], {
    body: AclRoleRequest,
    otherwise,
  }),
  aclRoleByName: get('/v1/acl/role/name/{name}', 'One role by name.', AclRole, READ, ACL_ERRORS_WITH_404),
  aclRole: get('/v1/acl/role/{id}', 'One role.', AclRole, READ, ACL_ERRORS_WITH_404),
  aclRoleUpdate: put('/v1/acl/role/{id}', 'Updates a role.', AclRole, DC, {
    body: AclRoleRequest,
    otherwise,
  }),
  aclRoleDelete: remove('/v1/acl/role/{id}', 'Deletes a role.', DONE, DC, ACL_ERRORS_WITH_404),

  aclAuthMethods: get(
    '/v1/acl/auth-methods',
    'All auth methods.',
    listOf(AuthMethodListItem),
    READ,
    ACL_ERRORS,
  ),
  aclAuthMethodCreate: put('/v1/acl/auth-method', 'Creates an auth method.', AuthMethod, DC, {
    body: AuthMethodRequest,
    otherwise,
  }),
  aclAuthMethod: get('/v1/acl/auth-method/{name}', 'One auth method.', AuthMethod, READ, ACL_ERRORS_WITH_404),
  aclAuthMethodUpdate: put('/v1/acl/auth-method/{name}', 'Updates an auth method.', AuthMethod, DC, {
    body: AuthMethodRequest,
    otherwise,
  }),
  aclAuthMethodDelete: remove(
    '/v1/acl/auth-method/{name}',
    'Deletes an auth method, its binding rules and its tokens.',
    DONE,
    DC,
    ACL_ERRORS_WITH_404,
  ),
  aclBindingRules: get(
    '/v1/acl/binding-rules',
    'All binding rules.',
    listOf(BindingRule),
    [...READ, 'authmethod'],
    ACL_ERRORS,
  ),
  aclBindingRuleCreate: put(
    '/v1/acl/binding-rule',
    'Creates a binding rule.',
    BindingRule,
    [...DC, 'keep-id'],
    {
      body: BindingRuleRequest,
      otherwise,
    },
  ),
  aclBindingRule: get(
    '/v1/acl/binding-rule/{id}',
    'One binding rule.',
    BindingRule,
    READ,
    ACL_ERRORS_WITH_404,
  ),
  aclBindingRuleUpdate: put('/v1/acl/binding-rule/{id}', 'Updates a binding rule.', BindingRule, DC, {
    body: BindingRuleRequest,
    otherwise,
  }),
  aclBindingRuleDelete: remove(
    '/v1/acl/binding-rule/{id}',
    'Deletes a binding rule.',
    DONE,
    DC,
    ACL_ERRORS_WITH_404,
  ),

  aclLogin: post('/v1/acl/login', 'Exchanges a credential for a token.', AclToken, DC, {
    body: LoginRequest,
    otherwise,
  }),
  aclLogout: post('/v1/acl/logout', 'Revokes a token created by a login.', DONE, DC, ACL_ERRORS),
  aclAuthorize: post(
    '/v1/internal/acl/authorize',
    "Checks the permissions of the request's token.",
    listOf(AuthorizationResponse),
    DC,
    { body: listOf(AuthorizationRequest), otherwise },
  ),
  aclExplain: post(
    '/v1/internal/acl/explain',
    "Explains which rules grant or deny a token's permissions.",
    listOf(AuthorizationExplanation),
    [...DC, 'accessor'],
    { body: listOf(AuthorizationRequest), otherwise },
  ),
};
