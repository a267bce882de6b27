/** The `Hash` field of tokens, policies and roles: a content hash that matches Consul's. */

import { blake2b } from '@noble/hashes/blake2.js';
import type { AclPolicy, AclRole, AclToken } from '../../shared/model/acl.ts';
import { TEMPLATES } from './templates.ts';

type Grants = Pick<
  AclToken,
  'NodeIdentities' | 'Policies' | 'Roles' | 'ServiceIdentities' | 'TemplatedPolicies'
>;

export function tokenHash({
  Description,
  Local,
  ...grants
}: Grants & Pick<AclToken, 'Description' | 'Local'>) {
  return hashOf(Description, Local ? 'local' : 'global', ...grantTexts(grants));
}

export function policyHash({
  Name,
  Description,
  Rules,
  Datacenters = [],
}: Pick<AclPolicy, 'Datacenters' | 'Description' | 'Name' | 'Rules'>) {
  return hashOf(Name, Description, Rules, ...Datacenters);
}

export function roleHash({ Name, Description, ...grants }: Grants & Pick<AclRole, 'Description' | 'Name'>) {
  return hashOf(Name, Description, ...grantTexts(grants));
}

function grantTexts({
  Policies = [],
  Roles = [],
  ServiceIdentities = [],
  NodeIdentities = [],
  TemplatedPolicies = [],
}: Grants) {
  return [
    ...[...Policies, ...Roles].map(({ ID }) => ID),
    ...ServiceIdentities.flatMap(({ ServiceName, Datacenters = [] }) => [ServiceName, ...Datacenters]),
    ...NodeIdentities.flatMap(({ NodeName, Datacenter }) => [NodeName, Datacenter]),
    ...TemplatedPolicies.flatMap(({ TemplateName, TemplateVariables, Datacenters = [] }) => [
      TEMPLATES.get(TemplateName)?.id ?? '',
      TemplateName,
      TemplateVariables?.name ?? '',
      ...Datacenters,
    ]),
  ];
}

function hashOf(...texts: readonly string[]): string {
  return Buffer.from(blake2b(Buffer.from(texts.join('')), { dkLen: 32 })).toString('base64');
}
