/** Explains authorization decisions: whether access is granted and which rule decides. */

import { badRequest } from '../../shared/errors.ts';
import type { AuthorizationExplanation, AuthorizationRequest } from '../../shared/model/acl.ts';
import type { DefaultPolicy } from './authorizer.ts';
import { type AclPermission, type Caller, evadedPermission, has, reading } from './caller.ts';
import { isResource, isSingle, type Rule } from './rules.ts';

/** The part of a datacenter's configuration that affects its decisions. */
export interface AclSettings {
  readonly defaultPolicy: DefaultPolicy;
  readonly enableKeyListPolicy: boolean;
  readonly storesTokens: boolean;
}

export function aclSettingsOf({
  acl,
  datacenter,
  primaryDatacenter,
}: {
  readonly acl: Omit<AclSettings, 'storesTokens'> & { readonly enableTokenReplication: boolean };
  readonly datacenter: string;
  readonly primaryDatacenter: string;
}): AclSettings {
  const { defaultPolicy, enableKeyListPolicy, enableTokenReplication } = acl;
  return {
    defaultPolicy,
    enableKeyListPolicy,
    storesTokens: enableTokenReplication || datacenter === primaryDatacenter,
  };
}

/** @throws ConsulError 400 with Consul's message */
export function parsePermission({
  Access,
  Resource: resource,
  Segment: name,
}: AuthorizationRequest): AclPermission {
  if (!isResource(resource)) throw badRequest(`Invalid ACL resource requested: ${JSON.stringify(resource)}`);
  const access = Access.toLowerCase();
  if (access === 'read' || access === 'write') return { resource, access, name };
  if (resource === 'key' && access === 'list') return { resource, access, name };
  if (resource === 'key' && access === 'write-prefix') return { resource, access: 'tree', name };
  throw badRequest(`Invalid access level for ${resource} resource: ${Access}`);
}

export type Explanation = Pick<AuthorizationExplanation, 'Allow' | 'Missing' | 'Note' | 'Policies' | 'Rule'>;

export function explainPermission(caller: Caller, asked: AclPermission): Explanation {
  const evaded = has(caller, asked) ? evadedPermission(caller, asked) : undefined;
  const permission = evaded ?? asked;
  const { access, name, resource } = permission;
  const Allow = has(caller, permission);
  const { authorizer } = caller;
  const deciding = access === 'tree' ? authorizer.ruleForTree(name) : authorizer.ruleFor(resource, name);
  const rule = deciding?.impliedBy ?? deciding;
  return {
    Allow,
    Rule: rule === undefined ? '' : ruleText(rule),
    Policies: [...(rule?.policies ?? [])],
    Missing: Allow ? '' : missingRule(permission, rule),
    ...(evaded && { Note: `Lookups ignore case, so the narrower rule for ${JSON.stringify(name)} applies.` }),
  };
}

/** An instance or node as it is stored. A node has no service. */
export interface StoredName {
  readonly name: string;
  readonly node?: string;
}

/**
 * Explains a lookup of a service or node. It ignores case, and its result is filtered by the stored names.
 *
 * @param stored what the lookup returns to whoever asks for the explanation
 */
export function explainLookup(
  caller: Caller,
  asked: AclPermission,
  stored: readonly StoredName[],
): Explanation {
  const canRead = (name: string) => has(caller, { ...asked, name });
  const readable = stored.filter(({ name }) => canRead(name));
  const name = (readable[0] ?? stored[0])?.name;
  // A name that the requester cannot see is most likely stored in lower case.
  const explanation = explainPermission(
    caller,
    name === undefined ? { ...asked, ignoresCase: true } : { ...asked, name },
  );
  const hidden = readable.filter(
    ({ node }) => node !== undefined && !has(caller, reading('node', node)),
  ).length;
  const mayHide = asked.resource === 'service' && caller.authorizer.visibilityKey('node') !== 'all';
  const Note = [
    explanation.Note,
    name !== undefined &&
      name !== asked.name &&
      `Lookups ignore case, and it is registered as ${JSON.stringify(name)}.`,
    name === undefined &&
      explanation.Allow &&
      asked.name !== asked.name.toLowerCase() &&
      'This holds only if it is registered with this spelling.',
    hidden > 0 &&
      `Lookups omit what is on unreadable nodes: the token cannot read the nodes of ${hidden} of its ${readable.length} instances.`,
    hidden === 0 &&
      mayHide &&
      explanation.Allow &&
      'Lookups omit any instance whose node the token cannot read.',
  ]
    .filter(Boolean)
    .join(' ');
  return { ...explanation, ...(Note && { Note }) };
}

/** A more specific rule overrides a broader one, but a rule for the same name cannot override a deny. */
function missingRule({ access, name, resource }: AclPermission, deciding: Rule | undefined): string {
  const isTree = access === 'tree';
  const level = access === 'tree' || access === 'some' ? 'write' : access;
  // A restrictive rule inside the tree must be raised itself.
  const isWithin = isTree && deciding !== undefined && deciding.name.length > name.length;
  const wanted: Rule = isWithin
    ? { ...deciding, level }
    : { resource, name, isPrefix: isTree || isSingle(resource), level };
  const isOverridden =
    deciding?.level === 'deny' &&
    deciding.resource === wanted.resource &&
    deciding.name === wanted.name &&
    deciding.isPrefix === wanted.isPrefix;
  // A service rule is invalid without `policy`.
  return isOverridden ? '' : ruleText(wanted, 'policy = "read" ');
}

function ruleText({ isPrefix, level, name, resource }: Rule, besideIntentions = ''): string {
  if (isSingle(resource)) return `${resource} = "${level}"`;
  const isIntention = resource === 'intention';
  const word = (isIntention ? 'service' : resource) + (isPrefix ? '_prefix' : '');
  const levels = isIntention ? `${besideIntentions}intentions = "${level}"` : `policy = "${level}"`;
  return `${word} ${JSON.stringify(name)} { ${levels} }`;
}
