/** Validates binding rules and computes the roles and identities that a login grants. */

import { messageOf, refused } from '../../../shared/errors.ts';
import { compileFilter } from '../../../shared/filter/apply.ts';
import { piecesOf } from '../../../shared/interpolation.ts';
import type { AclToken, BindingRule } from '../../../shared/model/acl.ts';
import { ROLES, rulesOfMethod, withName } from '../../state/acl.ts';
import type { Tables } from '../../state/tables.ts';
import { IDENTITY_NAME, ROLE_NAME } from '../endpoints/acl-grants.ts';
import type { Identity, Validator } from './validator.ts';

const BIND_TYPES: Readonly<Record<string, RegExp>> = {
  service: IDENTITY_NAME,
  node: IDENTITY_NAME,
  role: ROLE_NAME,
};

/** @throws ConsulError 500 with Consul's message if the rule is invalid */
export function checkRule(
  { BindName, BindType, Selector }: Pick<BindingRule, 'BindName' | 'BindType' | 'Selector'>,
  { selectable, variables }: Validator,
): void {
  try {
    compileFilter(selectable, Selector);
  } catch (error) {
    throw refused(
      `invalid Binding Rule: Selector is invalid: ${messageOf(error).replace(/^Failed to [^:]+: /, '')}`,
    );
  }
  const invalid = (why: string) => refused(`Invalid Binding Rule: ${why}`);
  if (BindType === '') throw invalid('no BindType is set');
  if (BindName === '') throw invalid('no BindName is set');
  const fits = BIND_TYPES[BindType];
  if (fits === undefined) throw invalid(`unknown BindType ${JSON.stringify(BindType)}`);
  let example: string;
  try {
    example = filledIn(BindName, Object.fromEntries(variables.map((name) => [name, 'fake'])));
  } catch (error) {
    throw invalid(`invalid BindName: ${messageOf(error)}`);
  }
  if (!fits.test(example)) throw invalid('invalid BindName');
}

type Bindings = Required<Pick<AclToken, 'NodeIdentities' | 'Roles' | 'ServiceIdentities'>>;

/** @throws ConsulError 500 if a rule produces an invalid name */
export function bindingsOf(
  tables: Tables,
  method: string,
  { selectable }: Validator,
  identity: Identity,
  datacenter: string,
): Bindings {
  const bindings: Bindings = { ServiceIdentities: [], NodeIdentities: [], Roles: [] };
  for (const { BindName, BindType, Selector } of rulesOfMethod(tables, method)) {
    if (!compileFilter(selectable, Selector)(identity.selectable)) continue;
    const name = filledIn(BindName, identity.variables);
    if (BIND_TYPES[BindType]?.test(name) !== true)
      throw refused(
        `computed ${JSON.stringify(BindType)} bind name for bind target is invalid: ${JSON.stringify(name)}`,
      );
    if (BindType === 'service') bindings.ServiceIdentities.push({ ServiceName: name });
    else if (BindType === 'node') bindings.NodeIdentities.push({ NodeName: name, Datacenter: datacenter });
    else {
      const role = withName(tables, ROLES, name);
      if (role !== undefined) bindings.Roles.push({ ID: role.ID, Name: '' });
    }
  }
  return bindings;
}

/**
 * Interpolates variables in lower case.
 *
 * @throws Error for an unknown variable
 */
function filledIn(text: string, variables: Readonly<Record<string, string>>): string {
  const parts = piecesOf(text).map((piece) => {
    if (typeof piece === 'string') return piece;
    const value = Object.hasOwn(variables, piece.code) ? variables[piece.code] : undefined;
    if (value === undefined) throw new Error(`unknown variable accessed: ${piece.code}`);
    return value.toLowerCase();
  });
  return parts.join('');
}
