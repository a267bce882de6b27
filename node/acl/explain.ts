/** Explains authorization decisions: whether access is granted and which rule decides. */

import { badRequest } from '../../shared/errors.ts';
import type { AuthorizationExplanation, AuthorizationRequest } from '../../shared/model/acl.ts';
import { type AclPermission, type Caller, has } from './caller.ts';
import { isResource, isSingle, type Rule } from './rules.ts';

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

export function explainPermission(
  caller: Caller,
  permission: AclPermission,
): Pick<AuthorizationExplanation, 'Allow' | 'Missing' | 'Policies' | 'Rule'> {
  const { access, name, resource } = permission;
  const Allow = has(caller, permission);
  const { authorizer } = caller;
  const rule = access === 'tree' ? authorizer.ruleForTree(name) : authorizer.ruleFor(resource, name);
  return {
    Allow,
    Rule: rule === undefined ? '' : ruleText(rule),
    Policies: [...(rule?.policies ?? [])],
    Missing: Allow ? '' : missingRule(permission, rule),
  };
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
  return isOverridden ? '' : ruleText(wanted);
}

function ruleText({ isPrefix, level, name, resource }: Rule): string {
  if (isSingle(resource)) return `${resource} = "${level}"`;
  const isIntention = resource === 'intention';
  const word = (isIntention ? 'service' : resource) + (isPrefix ? '_prefix' : '');
  // Access to the service itself is explained by a separate check.
  const levels = isIntention ? `policy = "read" intentions = "${level}"` : `policy = "${level}"`;
  return `${word} ${JSON.stringify(name)} { ${levels} }`;
}
