/** Wire schemas for ACL tokens, policies, roles, auth methods and binding rules. */

import { INDEXES } from './catalog.ts';
import {
  anything,
  bool,
  duration,
  int,
  listOf,
  mapOf,
  needed,
  optional,
  orNull,
  type Static,
  struct,
  text,
} from './shape.ts';

const uuid = text('', { format: 'uuid' });
const hash = text('Changes with the content.', { format: 'base64' });

/** A link to a policy or role. Servers store only the ID and fill in the current name on reads. */
export const AclLink = struct('A policy or role.', { ID: text(), Name: text() }, { name: 'AclLink' });
export type AclLink = Static<typeof AclLink>;

export const ServiceIdentity = struct(
  'The rights of an instance of a service.',
  {
    ServiceName: needed(text()),
    Datacenters: optional(listOf(text(), 'Where it holds; without any, everywhere.')),
  },
  { name: 'ServiceIdentity' },
);
export type ServiceIdentity = Static<typeof ServiceIdentity>;

export const NodeIdentity = struct(
  'The rights of an agent.',
  { NodeName: needed(text()), Datacenter: needed(text('Where it holds.')) },
  { name: 'NodeIdentity' },
);
export type NodeIdentity = Static<typeof NodeIdentity>;

const identities = {
  ServiceIdentities: optional(listOf(ServiceIdentity)),
  NodeIdentities: optional(listOf(NodeIdentity)),
};

/** The fields that grant permissions to a token. */
const grants = { Policies: optional(listOf(AclLink)), Roles: optional(listOf(AclLink)), ...identities };

const tokenFields = {
  ...grants,
  Local: bool('Holds only in its own datacenter.'),
  AuthMethod: optional(text('By which it was made.')),
  ExpirationTime: optional(text('RFC 3339, UTC.', { format: 'date-time' })),
  CreateTime: text('RFC 3339, UTC.', { format: 'date-time' }),
  Hash: hash,
  ...INDEXES,
};

export const AclToken = struct(
  'A token: who sends its secret may do what it links to.',
  { AccessorID: uuid, SecretID: text(), Description: text(), ...tokenFields },
  { name: 'Token' },
);
export type AclToken = Static<typeof AclToken>;

const drops = ['Hash', ...Object.keys(INDEXES)];

export const AclTokenRequest = struct(
  'A token to be made, or what becomes of one: what is left out, it loses.',
  {
    AccessorID: text('', { format: 'uuid' }),
    SecretID: text('', { format: 'uuid' }),
    Description: text(),
    Policies: listOf(AclLink),
    Roles: listOf(AclLink),
    ServiceIdentities: listOf(ServiceIdentity),
    NodeIdentities: listOf(NodeIdentity),
    Local: tokenFields.Local,
    AuthMethod: text(),
    ExpirationTime: text('RFC 3339.', { format: 'date-time' }),
    ExpirationTTL: duration('In place of `ExpirationTime`.'),
  },
  { name: 'TokenRequest', drops: ['CreateTime', ...drops] },
);
export type AclTokenRequest = Static<typeof AclTokenRequest>;

/** `PUT /v1/acl/bootstrap`. */
export const BootstrapRequest = struct(
  'How the first management token is to be.',
  { BootstrapSecret: text('Its secret; any if not given.', { format: 'uuid' }) },
  { name: 'BootstrapRequest' },
);
export const BootstrapToken = struct(
  'The first management token.',
  { ID: text('Its secret.'), ...AclToken.fields },
  { name: 'BootstrapToken' },
);

const policyHead = { ID: uuid, Name: text(), Description: text() };

export const AclPolicy = struct(
  'Named rules.',
  {
    ...policyHead,
    Rules: text('HCL or JSON.'),
    Datacenters: optional(listOf(text(), 'Where they hold; without any, everywhere.')),
    Hash: hash,
    ...INDEXES,
  },
  { name: 'Policy' },
);
export type AclPolicy = Static<typeof AclPolicy>;

export const AclPolicyRequest = struct(
  'A policy to be made, or what becomes of one.',
  {
    ID: text(),
    Name: needed(text()),
    Description: text(),
    Rules: text('HCL or JSON.'),
    Datacenters: listOf(text()),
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
  'A token, and what all of its links lead to.',
  {
    ...AclToken.fields,
    ExpandedPolicies: optional(
      orNull(listOf(AclPolicy, 'Its own, those of its roles, and those of all identities.')),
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
  'A role to be made, or what becomes of one.',
  {
    ID: text(),
    Name: needed(text()),
    Description: text(),
    Policies: listOf(AclLink),
    ServiceIdentities: listOf(ServiceIdentity),
    NodeIdentities: listOf(NodeIdentity),
  },
  { name: 'RoleRequest', drops },
);
export type AclRoleRequest = Static<typeof AclRoleRequest>;

const methodHead = {
  MaxTokenTTL: optional(text('How long its tokens hold, `1h`.')),
  Name: text(),
  Type: text(),
  DisplayName: optional(text()),
  Description: optional(text()),
  TokenLocality: optional(text('`local` unless it is `global`.')),
};

export const AuthMethodListItem = struct(
  'An auth method without its configuration.',
  { ...methodHead, ...INDEXES },
  { name: 'AuthMethodListItem' },
);
export type AuthMethodListItem = Static<typeof AuthMethodListItem>;

export const AuthMethod = struct(
  'Who vouches for others, and how that is checked.',
  { ...methodHead, Config: mapOf(anything(), 'As the type wants it.'), ...INDEXES },
  { name: 'AuthMethod' },
);
export type AuthMethod = Static<typeof AuthMethod>;

export const AuthMethodRequest = struct(
  'An auth method to be made, or what becomes of one.',
  {
    MaxTokenTTL: duration(methodHead.MaxTokenTTL.doc),
    Name: needed(text()),
    Type: needed(text()),
    DisplayName: text(),
    Description: text(),
    TokenLocality: text(methodHead.TokenLocality.doc),
    Config: mapOf(anything(), 'As the type wants it.'),
  },
  { name: 'AuthMethodRequest', drops: Object.keys(INDEXES) },
);
export type AuthMethodRequest = Static<typeof AuthMethodRequest>;

const ruleFields = {
  ID: uuid,
  Description: text(),
  AuthMethod: text(),
  Selector: text('A filter expression over what the method says; empty: everybody.'),
  BindType: text('`service`, `node` or `role`.'),
  BindName: text('Variables in braces stand for what the method says.'),
};

export const BindingRuleRequest = struct('A binding rule to be made, or what becomes of one.', ruleFields, {
  name: 'BindingRuleRequest',
  drops: Object.keys(INDEXES),
});
export type BindingRuleRequest = Static<typeof BindingRuleRequest>;

export const BindingRule = struct(
  'What a login gives.',
  { ...ruleFields, ...INDEXES },
  { name: 'BindingRule' },
);
export type BindingRule = Static<typeof BindingRule>;

export const LoginRequest = struct(
  'A credential, and for whom.',
  {
    AuthMethod: needed(text()),
    BearerToken: needed(text()),
    Meta: orNull(mapOf(text(), 'Kept in the description of the token.')),
  },
  { name: 'LoginRequest' },
);

const question = {
  Resource: needed(text('`key`, `service` …')),
  Segment: text('A name or, for `write-prefix`, the beginning of names.'),
  Access: needed(text('`read`, `write`, of keys `list` and `write-prefix` too.')),
};
export const AuthorizationQuestion = struct('Something that a token might do.', question, {
  name: 'AuthorizationQuestion',
});
export type AuthorizationQuestion = Static<typeof AuthorizationQuestion>;
export const AuthorizationAnswer = struct(
  'Whether it may.',
  { ...question, Allow: bool() },
  {
    name: 'AuthorizationAnswer',
  },
);

export const AuthorizationExplanation = struct(
  'Why a token may do something or not.',
  {
    ...AuthorizationAnswer.fields,
    Rule: text('The rule that decides. Empty: none does, and the default policy counts.'),
    Policies: listOf(text(), 'Names of the policies that have it.'),
    Missing: text(
      'The smallest rule that would allow it. Empty when it is allowed, and when the rule that decides must go: nothing outweighs a `deny` for the same name.',
    ),
  },
  { name: 'AuthorizationExplanation' },
);
export type AuthorizationExplanation = Static<typeof AuthorizationExplanation>;

const time = text('RFC 3339; the year 1 stands for never.', { format: 'date-time' });
/** `GET /v1/acl/replication`. */
export const ReplicationStatus = struct(
  'How far a datacenter is with copying from the primary one.',
  {
    Enabled: bool(),
    Running: bool(),
    SourceDatacenter: text(),
    ReplicationType: text('`policies` or `tokens`.'),
    ReplicatedIndex: int('Of policies.'),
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
