/**
 * Renames the source's policies and roles whose names the target uses for different ones of its own. Tokens link
 * by name, and would otherwise get other permissions.
 */

import { RESERVED_PREFIX } from '../../../shared/model/acl.ts';
import { type Contents, type Fields, list } from '../sources/contents.ts';
import type { Origins } from './origins.ts';

/** @returns the contents, and a line for each new name */
export function withFreeNames(
  source: Contents,
  target: Contents,
  origins: Origins,
  overwrite = false,
): { readonly contents: Contents; readonly renamed: readonly string[] } {
  const renamed: string[] = [];
  const renamerOf = (kind: 'policies' | 'roles', isSame: (a: Fields, b: Fields) => boolean) => {
    const sourceIds = new Set(source[kind].map(({ ID }) => ID));
    const byId = new Map(target[kind].map((item) => [item.ID, item]));
    const others = target[kind].filter((shown) => {
      const name = String(shown.Name);
      const isReplaceable =
        overwrite || origins.of(kind, { name, shown }) === 'copy' || origins.isOverwritten(kind, name);
      return !sourceIds.has(shown.ID) && !isReplaceable;
    });
    const own = new Map(others.map((item) => [folded(item.Name), item]));
    const taken = new Set([...own.keys(), ...source[kind].map(({ Name }) => folded(Name))]);
    const names = new Map<unknown, unknown>();
    for (const item of source[kind]) {
      const [other, copy] = [own.get(folded(item.Name)), byId.get(item.ID)];
      // Built-in policies are not copied, but can be renamed.
      if (String(item.ID).startsWith(RESERVED_PREFIX)) names.set(item.Name, copy?.Name);
      else if (
        other !== undefined &&
        (copy !== undefined || other.Name !== item.Name || !isSame(item, other))
      ) {
        let name = `${item.Name}-imported`;
        while (taken.has(folded(name))) name += '-imported';
        names.set(item.Name, name);
        renamed.push(`${kind}: ${item.Name}: exists in this cluster; imported as ${name}`);
      }
    }
    return (name: unknown) => names.get(name) ?? name;
  };
  const policyName = renamerOf(
    'policies',
    (a, b) => a.Rules === b.Rules && `${a.Datacenters ?? ''}` === `${b.Datacenters ?? ''}`,
  );
  const roleName = renamerOf('roles', (a, b) => grantsOf(a, policyName) === grantsOf(b, (name) => name));
  const named = (items: unknown, nameOf: (name: unknown) => unknown) =>
    list(items).map((item) => ({ ...item, Name: nameOf(item.Name) }));
  const relinked = (item: Fields) => ({
    ...item,
    Policies: named(item.Policies, policyName),
    ...(item.Roles !== undefined && { Roles: named(item.Roles, roleName) }),
  });
  const rebound = (rule: Fields) => {
    const nameOf = rule.BindType === 'role' ? roleName : rule.BindType === 'policy' ? policyName : undefined;
    return nameOf === undefined ? rule : { ...rule, BindName: nameOf(rule.BindName) };
  };
  const contents = {
    ...source,
    policies: named(source.policies, policyName),
    roles: named(source.roles, roleName).map(relinked),
    tokens: source.tokens.map(relinked),
    bindingRules: source.bindingRules.map(rebound),
  };
  return { contents, renamed };
}

/** Names are case-insensitive. */
const folded = (name: unknown) => String(name).toLowerCase();

function grantsOf(role: Fields, policyName: (name: unknown) => unknown): string {
  const policies = list(role.Policies).map(({ Name }) => policyName(Name));
  return JSON.stringify([
    policies,
    ...[role.ServiceIdentities, role.NodeIdentities, role.TemplatedPolicies].map(list),
  ]);
}
