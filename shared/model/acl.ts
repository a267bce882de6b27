/** Wire schemas for ACL tokens, policies, roles, auth methods and binding rules. */

import { INDEXES } from './catalog.ts';
import {
  anything,
  bool,
  duration,
  int,
  listOf,
  mapOf,
  optional,
  orNull,
  required,
  type Static,
  struct,
  text,
} from './schema.ts';

const uuid = text('', { format: 'uuid' });
const hash = text('A hash of the content.', { format: 'base64' });

/** A link to a policy or role. Servers store only the ID and fill in the current name on reads. */
export const AclLink = struct(
  'A link to a policy or role.',
  { ID: text('The ID of the policy or role.'), Name: text('Its name, as an alternative to `ID`.') },
  { name: 'AclLink' },
);
export type AclLink = Static<typeof AclLink>;

export const ServiceIdentity = struct(
  'Grants the permissions that a service instance needs.',
  {
    ServiceName: required(text('The service that the token may register.')),
    Datacenters: optional(listOf(text(), 'The datacenters in which the identity applies. Empty means all.')),
  },
  { name: 'ServiceIdentity' },
);
export type ServiceIdentity = Static<typeof ServiceIdentity>;

export const NodeIdentity = struct(
  'Grants the permissions that an agent needs.',
  {
    NodeName: required(text('The node that the token may register.')),
    Datacenter: required(text('The datacenter in which the identity applies.')),
  },
  { name: 'NodeIdentity' },
);
export type NodeIdentity = Static<typeof NodeIdentity>;

export const TemplateVariables = struct(
  'The variables of a policy template.',
  { name: optional(text('The name of the service, node or API gateway.')) },
  { name: 'TemplateVariables' },
);
export type TemplateVariables = Static<typeof TemplateVariables>;

export const TemplatedPolicy = struct(
  'Grants the permissions of a built-in policy template.',
  {
    TemplateName: required(text('For example, `builtin/dns`.')),
    TemplateVariables: optional(TemplateVariables),
    Datacenters: optional(listOf(text(), 'The datacenters in which the policy applies. Empty means all.')),
  },
  { name: 'TemplatedPolicy', drops: ['TemplateID'] },
);
export type TemplatedPolicy = Static<typeof TemplatedPolicy>;

export const PolicyTemplate = struct(
  'A built-in policy template.',
  {
    TemplateName: text(),
    Schema: text('The JSON Schema of the variables. Empty if there are none.'),
    Template: text('The rules, with `{{.Name}}` in place of the variable.'),
    Description: text(),
  },
  { name: 'PolicyTemplate' },
);
export type PolicyTemplate = Static<typeof PolicyTemplate>;

const TemplatedPolicies = optional(listOf(TemplatedPolicy, 'The policy templates that apply.'));

const identities = {
  ServiceIdentities: optional(listOf(ServiceIdentity)),
  NodeIdentities: optional(listOf(NodeIdentity)),
  TemplatedPolicies,
};

/** The fields that grant permissions to a token. */
const grants = { Policies: optional(listOf(AclLink)), Roles: optional(listOf(AclLink)), ...identities };

const tokenFields = {
  ...grants,
  Local: bool('Whether the token is valid only in its own datacenter.'),
  AuthMethod: optional(text('The auth method that created the token.')),
  User: optional(text('The person who signed in, for a token of an `oidc` auth method.')),
  Subject: optional(
    text(
      'Only in the response to an OIDC callback: a digest of the `iss` and `sub` claims, which identifies the person.',
    ),
  ),
  ExpirationTime: optional(text('RFC 3339, UTC.', { format: 'date-time' })),
  CreateTime: text('RFC 3339, UTC.', { format: 'date-time' }),
  Hash: hash,
  ...INDEXES,
};

export const AclToken = struct(
  'An ACL token. Its secret grants the permissions of the linked policies, roles and identities.',
  { AccessorID: uuid, SecretID: text(), Description: text(), ...tokenFields },
  { name: 'Token' },
);
export type AclToken = Static<typeof AclToken>;

const drops = ['Hash', ...Object.keys(INDEXES)];

export const AclTokenRequest = struct(
  'A token to create or update. An update removes omitted links.',
  {
    AccessorID: text('The public ID of the token. Generated if omitted.', { format: 'uuid' }),
    SecretID: text('The secret that requests carry. Generated if omitted.', { format: 'uuid' }),
    Description: text('Free text for operators.'),
    Policies: listOf(AclLink, 'The policies whose rules apply.'),
    Roles: listOf(AclLink, 'The roles whose policies and identities apply.'),
    ServiceIdentities: listOf(ServiceIdentity, 'Services whose standard permissions apply.'),
    NodeIdentities: listOf(NodeIdentity, 'Nodes whose standard permissions apply.'),
    TemplatedPolicies,
    Local: tokenFields.Local,
    AuthMethod: text('Set by a login. It cannot be changed.'),
    ExpirationTime: text('RFC 3339.', { format: 'date-time' }),
    ExpirationTTL: duration("The token's lifetime, as an alternative to `ExpirationTime`."),
  },
  { name: 'TokenRequest', drops: ['CreateTime', 'Subject', 'User', ...drops] },
);
export type AclTokenRequest = Static<typeof AclTokenRequest>;

/** `PUT /v1/acl/bootstrap`. */
export const BootstrapRequest = struct(
  'Options for the initial management token.',
  { BootstrapSecret: text("The token's secret ID. Generated if omitted.", { format: 'uuid' }) },
  { name: 'BootstrapRequest' },
);
export const BootstrapToken = struct(
  'The initial management token.',
  { ID: text('The secret ID.'), ...AclToken.fields },
  { name: 'BootstrapToken' },
);

const policyHead = { ID: uuid, Name: text(), Description: text() };

export const AclPolicy = struct(
  'A named set of ACL rules.',
  {
    ...policyHead,
    Rules: text('HCL or JSON.'),
    Datacenters: optional(listOf(text(), 'The datacenters in which the policy applies. Empty means all.')),
    Hash: hash,
    ...INDEXES,
  },
  { name: 'Policy' },
);
export type AclPolicy = Static<typeof AclPolicy>;

export const AclPolicyRequest = struct(
  'A policy to create or update.',
  {
    ID: text('Generated by the servers.'),
    Name: required(text('A unique name.')),
    Description: text('Free text for operators.'),
    Rules: text('HCL or JSON.'),
    Datacenters: listOf(text(), AclPolicy.fields.Datacenters.doc),
  },
  { name: 'PolicyRequest', drops },
);
export type AclPolicyRequest = Static<typeof AclPolicyRequest>;

export const AclPolicyListItem = struct(
  'A policy without its rules.',
  { ...policyHead, Datacenters: orNull(listOf(text())), Hash: hash, ...INDEXES },
  { name: 'PolicyListItem' },
);
export type AclPolicyListItem = Static<typeof AclPolicyListItem>;

export const AclRole = struct(
  'A bundle of policies and identities.',
  { ...policyHead, Policies: grants.Policies, ...identities, Hash: hash, ...INDEXES },
  { name: 'Role' },
);
export type AclRole = Static<typeof AclRole>;

/** The response of `GET /v1/acl/token/…`. The extra fields are present only with `?expanded`. */
export const ExpandedToken = struct(
  'A token with its linked policies and roles resolved.',
  {
    ...AclToken.fields,
    ExpandedPolicies: optional(
      orNull(listOf(AclPolicy, 'The policies of the token, its roles and all identities.')),
    ),
    ExpandedRoles: optional(orNull(listOf(AclRole))),
    NamespaceDefaultPolicyIDs: optional(orNull(listOf(text()))),
    NamespaceDefaultRoleIDs: optional(orNull(listOf(text()))),
    AgentACLDefaultPolicy: optional(text()),
    AgentACLDownPolicy: optional(text()),
    ResolvedByAgent: optional(text('Name of a node.')),
  },
  { name: 'ExpandedToken' },
);

export const AclRoleRequest = struct(
  'A role to create or update.',
  {
    ID: text('Generated by the servers.'),
    Name: required(text('A unique name.')),
    Description: text('Free text for operators.'),
    Policies: listOf(AclLink, AclTokenRequest.fields.Policies.doc),
    ServiceIdentities: listOf(ServiceIdentity, AclTokenRequest.fields.ServiceIdentities.doc),
    NodeIdentities: listOf(NodeIdentity, AclTokenRequest.fields.NodeIdentities.doc),
    TemplatedPolicies,
  },
  { name: 'RoleRequest', drops },
);
export type AclRoleRequest = Static<typeof AclRoleRequest>;

const methodHead = {
  MaxTokenTTL: optional(text('The lifetime of issued tokens, such as `1h`.')),
  Name: text(),
  Type: text(),
  DisplayName: optional(text()),
  Description: optional(text()),
  TokenLocality: optional(text('`local` (default) or `global`.')),
};

export const AuthMethodListItem = struct(
  'An auth method without its configuration.',
  { ...methodHead, ...INDEXES },
  { name: 'AuthMethodListItem' },
);
export type AuthMethodListItem = Static<typeof AuthMethodListItem>;

export const AuthMethod = struct(
  'An external identity provider and the settings to verify its credentials.',
  { ...methodHead, Config: mapOf(anything(), "Settings specific to the auth method's type."), ...INDEXES },
  { name: 'AuthMethod' },
);
export type AuthMethod = Static<typeof AuthMethod>;

export const AuthMethodRequest = struct(
  'An auth method to create or update.',
  {
    MaxTokenTTL: duration(methodHead.MaxTokenTTL.doc),
    Name: required(text('A unique name.')),
    Type: required(text('`jwt`, `oidc` or `kubernetes`.')),
    DisplayName: text('A name for display.'),
    Description: text('Free text for operators.'),
    TokenLocality: text(methodHead.TokenLocality.doc),
    Config: mapOf(anything(), "Settings specific to the auth method's type."),
  },
  { name: 'AuthMethodRequest', drops: Object.keys(INDEXES) },
);
export type AuthMethodRequest = Static<typeof AuthMethodRequest>;

const ruleFields = {
  ID: text('Generated by the servers.', { format: 'uuid' }),
  Description: text('Free text for operators.'),
  AuthMethod: text('The auth method to whose logins the rule applies.'),
  Selector: text("A filter expression on the identity's attributes. Empty matches every identity."),
  BindType: text('`service`, `node`, `role`, `policy` or `templated-policy`.'),
  BindName: text("The name to bind. It can interpolate the identity's attributes."),
  BindVars: optional(TemplateVariables),
};

export const BindingRuleRequest = struct('A binding rule to create or update.', ruleFields, {
  name: 'BindingRuleRequest',
  drops: Object.keys(INDEXES),
});
export type BindingRuleRequest = Static<typeof BindingRuleRequest>;

export const BindingRule = struct(
  'A rule that grants a role, policy or identity to matching logins.',
  { ...ruleFields, ...INDEXES },
  { name: 'BindingRule' },
);
export type BindingRule = Static<typeof BindingRule>;

export const LoginRequest = struct(
  'A credential and the auth method that verifies it.',
  {
    AuthMethod: required(text('The name of the auth method.')),
    BearerToken: required(text('The credential, such as a JWT.')),
    Meta: orNull(mapOf(text(), "Metadata stored in the token's description.")),
  },
  { name: 'LoginRequest' },
);

const oidcFields = {
  AuthMethod: required(text('The name of an `oidc` auth method.')),
  ClientNonce: text('A secret of the caller. Both calls of a login must have the same.'),
  Meta: orNull(mapOf(text(), "Metadata stored in the token's description. At most 512 bytes as JSON.")),
};

export const OidcAuthUrlRequest = struct(
  'The start of an OIDC login.',
  { ...oidcFields, RedirectURI: required(text("One of the auth method's `AllowedRedirectURIs`.")) },
  { name: 'OidcAuthUrlRequest' },
);

export const OidcAuthUrl = struct(
  "The identity provider's sign-in page.",
  { AuthURL: text('Valid for ten minutes.') },
  { name: 'OidcAuthUrl' },
);

export const OidcCallbackRequest = struct(
  'The parameters that the identity provider added to the redirect URI.',
  {
    ...oidcFields,
    State: required(text('The `state` parameter.')),
    Code: required(text('The `code` parameter.')),
  },
  { name: 'OidcCallbackRequest' },
);

export const OidcMethod = struct(
  'An auth method that the sign-in page offers.',
  { Name: methodHead.Name, DisplayName: methodHead.DisplayName },
  { name: 'OidcMethod' },
);
export type OidcMethod = Static<typeof OidcMethod>;

const permissionFields = {
  Resource: required(text('The resource type, such as `key` or `service`.')),
  Segment: text('The resource name, or a prefix for `write-prefix`.'),
  Access: required(
    text(
      '`read` or `write`. Keys also support `list` and `write-prefix`. `authorize` also takes `read-any` and `write-any`, for at least one name.',
    ),
  ),
};
export const AuthorizationRequest = struct('A permission to check.', permissionFields, {
  name: 'AuthorizationQuestion',
});
export type AuthorizationRequest = Static<typeof AuthorizationRequest>;
export const AuthorizationResponse = struct(
  'The result of a permission check.',
  { ...permissionFields, Allow: bool() },
  {
    name: 'AuthorizationAnswer',
  },
);

export const AuthorizationExplanation = struct(
  'The reason why a permission is granted or denied.',
  {
    ...AuthorizationResponse.fields,
    Rule: text('The deciding rule. Empty if the default policy applies.'),
    Policies: listOf(text(), 'Names of the policies that contain the rule.'),
    Missing: text(
      'The narrowest rule that would grant the permission. Empty if it is granted, or if a `deny` rule for the same name must be removed first.',
    ),
    Note: optional(text('How a real request differs from the question as it was asked.')),
  },
  { name: 'AuthorizationExplanation' },
);
export type AuthorizationExplanation = Static<typeof AuthorizationExplanation>;

const time = text('RFC 3339. The year 1 means never.', { format: 'date-time' });
/** `GET /v1/acl/replication`. */
export const ReplicationStatus = struct(
  'The status of ACL replication from the primary datacenter.',
  {
    Enabled: bool(),
    Running: bool(),
    SourceDatacenter: text(),
    ReplicationType: text('`policies` or `tokens`.'),
    ReplicatedIndex: int('The last replicated policy index.'),
    ReplicatedRoleIndex: int(),
    ReplicatedTokenIndex: int(),
    LastSuccess: time,
    LastError: time,
    LastErrorMessage: text(),
  },
  { name: 'ReplicationStatus' },
);
export type ReplicationStatus = Static<typeof ReplicationStatus>;

/** IDs of the built-in tokens and policies. */
export const ANONYMOUS_ACCESSOR = '00000000-0000-0000-0000-000000000002';
export const ANONYMOUS_SECRET = 'anonymous';
export const MANAGEMENT_POLICY = '00000000-0000-0000-0000-000000000001';
export const READ_ONLY_POLICY = '00000000-0000-0000-0000-000000000002';
export const RESERVED_PREFIX = '00000000-0000-0000-0000-0000000000';
