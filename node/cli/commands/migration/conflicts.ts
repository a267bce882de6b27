/** Protects the objects that the target cluster created itself from an import of the same names. */

import { ANONYMOUS_ACCESSOR, RESERVED_PREFIX } from '../../../../shared/model/acl.ts';
import { type LedgerEntry, PLACEHOLDER_CHECK } from '../../../../shared/model/migration.ts';
import type { Change } from './changes.ts';
import { type Contents, type Fields, type Item, type Items, type Kind, list } from './contents.ts';
import type { Ledger } from './ledger.ts';

/** The field that an imported object keeps, and that therefore shows where it was created. */
const ID_FIELDS: Partial<Record<Kind, string>> = {
  policies: 'ID',
  roles: 'ID',
  'binding rules': 'ID',
  tokens: 'AccessorID',
  'prepared queries': 'ID',
};

export const IMPORTED = 'imported';

export const ledgerName = ({ kind, name }: Pick<Change, 'kind' | 'name'>) => `${kind}/${name}`;

/**
 * Whether the change would replace or delete an object of the target's own. Keys follow another rule.
 *
 * @param source the object in the source, or its last state if it was deleted
 */
export function touchesOwn(change: Change, source: Item | undefined, target: Items, ledger: Ledger): boolean {
  const { kind, present } = change;
  if (present === undefined || kind === 'keys' || ledger.get(ledgerName(change)) !== undefined) return false;
  // Every cluster starts with these.
  if (kind === 'autopilot settings' || change.name === ANONYMOUS_ACCESSOR)
    return present.shown.CreateIndex !== present.shown.ModifyIndex;
  const id = ID_FIELDS[kind];
  if (id !== undefined) return present.shown[id] !== source?.shown[id];
  const node = target.of.get('nodes')?.get(String(present.value.Node));
  return !list(node?.value.Checks).some(({ CheckID }) => CheckID === PLACEHOLDER_CHECK);
}

/** The ledger entries for the written objects that their ID will not identify as imported. */
export function importRecords(changes: readonly Change[], Value: string): LedgerEntry[] {
  const needsRecord = ({ kind, name, present, wanted }: Change) => {
    const id = ID_FIELDS[kind];
    if (id === undefined) return kind !== 'keys';
    return name === ANONYMOUS_ACCESSOR || (present !== undefined && present.shown[id] !== wanted?.shown[id]);
  };
  return changes.filter(needsRecord).map((change) => ({ Name: ledgerName(change), Value }));
}

/**
 * Renames the source's policies and roles whose names the target uses for different ones of its own. Tokens link
 * by name, and would otherwise get other permissions.
 *
 * @returns the contents, and a line for each new name
 */
export function withFreeNames(
  source: Contents,
  target: Contents,
  ledger: Ledger,
): { readonly contents: Contents; readonly renamed: readonly string[] } {
  const renamed: string[] = [];
  const renamerOf = (kind: 'policies' | 'roles', isSame: (a: Fields, b: Fields) => boolean) => {
    const own = new Map(target[kind].map((item) => [item.Name, item]));
    const taken = source[kind].filter((item) => {
      const other = own.get(item.Name);
      if (other === undefined || other.ID === item.ID || String(item.ID).startsWith(RESERVED_PREFIX))
        return false;
      return ledger.get(ledgerName({ kind, name: String(item.Name) })) === undefined && !isSame(item, other);
    });
    const names = new Map(taken.map(({ Name }) => [Name, `${Name}-imported`]));
    for (const [from, to] of names)
      renamed.push(`${kind}: ${from}: exists in this cluster; imported as ${to}`);
    return (name: unknown) => names.get(name) ?? name;
  };
  const policyName = renamerOf(
    'policies',
    (a, b) => a.Rules === b.Rules && `${a.Datacenters}` === `${b.Datacenters}`,
  );
  const roleName = renamerOf('roles', (a, b) => grantsOf(a, policyName) === grantsOf(b, (name) => name));
  const named = (items: unknown, nameOf: (name: unknown) => unknown) =>
    list(items).map((item) => ({ ...item, Name: nameOf(item.Name) }));
  const relinked = (item: Fields) => ({
    ...item,
    Policies: named(item.Policies, policyName),
    ...(item.Roles !== undefined && { Roles: named(item.Roles, roleName) }),
  });
  const contents = {
    ...source,
    policies: named(source.policies, policyName),
    roles: named(source.roles, roleName).map(relinked),
    tokens: source.tokens.map(relinked),
    bindingRules: source.bindingRules.map((rule) =>
      rule.BindType === 'role' ? { ...rule, BindName: roleName(rule.BindName) } : rule,
    ),
  };
  return { contents, renamed };
}

function grantsOf(role: Fields, policyName: (name: unknown) => unknown): string {
  const policies = list(role.Policies).map(({ Name }) => policyName(Name));
  return JSON.stringify([
    policies,
    ...[role.ServiceIdentities, role.NodeIdentities, role.TemplatedPolicies].map(list),
  ]);
}
