/** Validates binding rules and computes the policies, roles and identities that a login grants. */

import { messageOf, refused } from '../../../shared/errors.ts';
import type { AclToken, BindingRule, TemplatedPolicy } from '../../../shared/model/acl.ts';
import { IDENTITY_NAME, templateProblem } from '../../acl/templates.ts';
import { compileFilter } from '../../lib/filter/apply.ts';
import { splitTemplate } from '../../lib/interpolation.ts';
import { POLICIES, ROLES, rulesOfMethod, withName } from '../../state/acl.ts';
import type { Tables } from '../../state/tables.ts';
import { POLICY_NAME, ROLE_NAME, storedTemplates } from '../access/acl-grants.ts';
import type { Identity, Validator } from './validator.ts';

const MAX_VALUE_LENGTH = 1024;

/** The valid bind names of each bind type. */
const BIND_TYPES: ReadonlyMap<string, RegExp> = new Map([
  ['service', IDENTITY_NAME],
  ['node', IDENTITY_NAME],
  ['role', ROLE_NAME],
  ['policy', POLICY_NAME],
  ['templated-policy', POLICY_NAME],
]);

/** @throws ConsulError 500 with Consul's message if the rule is invalid */
export function checkRule(
  {
    BindName,
    BindType,
    BindVars,
    Selector,
  }: Pick<BindingRule, 'BindName' | 'BindType' | 'BindVars' | 'Selector'>,
  { selectable, variables }: Validator,
): void {
  try {
    compileFilter(selectable, Selector);
  } catch (error) {
    throw refused(
      `invalid Binding Rule: Selector is invalid: ${messageOf(error).replace(/^Failed to [^:]+: /, '')}`,
    );
  }
  const invalid = (reason: string) => refused(`Invalid Binding Rule: ${reason}`);
  if (BindType === '') throw invalid('no BindType is set');
  if (BindName === '') throw invalid('no BindName is set');
  const pattern = BIND_TYPES.get(BindType);
  if (pattern === undefined) throw invalid(`unknown BindType ${JSON.stringify(BindType)}`);
  const example = (field: string, text: string): string => {
    try {
      return interpolate(text, Object.fromEntries(variables.map((name) => [name, 'fake'])));
    } catch (error) {
      throw invalid(`invalid ${field}: ${messageOf(error)}`);
    }
  };
  if (!pattern.test(example('BindName', BindName))) throw invalid('invalid BindName');
  if (BindType === 'templated-policy') {
    const problem = templateProblem(templated(BindName, example('BindVars', BindVars?.name ?? '')));
    if (problem !== undefined) throw invalid(problem);
  } else if (BindVars?.name !== undefined) throw invalid('BindVars requires the BindType templated-policy');
}

type Bindings = Required<
  Pick<AclToken, 'NodeIdentities' | 'Policies' | 'Roles' | 'ServiceIdentities' | 'TemplatedPolicies'>
>;

/** @throws ConsulError 500 if a rule produces an invalid name */
export function bindingsOf(
  tables: Tables,
  method: string,
  { selectable }: Validator,
  identity: Identity,
  datacenter: string,
): Bindings {
  const bindings: Bindings = {
    ServiceIdentities: [],
    NodeIdentities: [],
    Roles: [],
    Policies: [],
    TemplatedPolicies: [],
  };
  for (const { BindName, BindType, BindVars, Selector } of rulesOfMethod(tables, method)) {
    if (!compileFilter(selectable, Selector)(identity.selectable)) continue;
    const name = interpolate(BindName, identity.variables);
    if (BIND_TYPES.get(BindType)?.test(name) !== true)
      throw refused(
        `computed ${JSON.stringify(BindType)} bind name for bind target is invalid: ${JSON.stringify(name)}`,
      );
    if (BindType === 'service') bindings.ServiceIdentities.push({ ServiceName: name });
    else if (BindType === 'node') bindings.NodeIdentities.push({ NodeName: name, Datacenter: datacenter });
    else if (BindType === 'templated-policy')
      bindings.TemplatedPolicies.push(templated(name, interpolate(BindVars?.name ?? '', identity.variables)));
    else if (BindType === 'policy') {
      const policy = withName(tables, POLICIES, name);
      if (policy !== undefined) bindings.Policies.push({ ID: policy.ID, Name: '' });
    } else {
      const role = withName(tables, ROLES, name);
      if (role !== undefined) bindings.Roles.push({ ID: role.ID, Name: '' });
    }
  }
  return { ...bindings, TemplatedPolicies: storedTemplates(bindings.TemplatedPolicies, 'token') };
}

function templated(TemplateName: string, name: string): TemplatedPolicy {
  return { TemplateName, ...(name !== '' && { TemplateVariables: { name } }) };
}

/**
 * Interpolates variables in lower case.
 *
 * @throws Error for an unknown variable
 */
function interpolate(text: string, variables: Readonly<Record<string, string>>): string {
  const parts = splitTemplate(text).map((piece) => {
    if (typeof piece === 'string') return piece;
    const value = Object.hasOwn(variables, piece.code) ? variables[piece.code] : undefined;
    if (value === undefined) throw new Error(`unknown variable accessed: ${piece.code}`);
    // A claim can take megabytes, and no longer name is valid.
    return value.slice(0, MAX_VALUE_LENGTH).toLowerCase();
  });
  return parts.join('');
}
