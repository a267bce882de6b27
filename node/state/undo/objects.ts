/** Reads current objects in the form of previous values, and converts that form to the API's. */

import { storedDefinition } from '../../../shared/instances/stored-definition.ts';
import type { AclRole } from '../../../shared/model/acl.ts';
import type { UndoValue } from '../../../shared/model/undo.ts';
import { isSelected, type ObjectName, type ObjectSelectors } from '../../../shared/undo/selection.ts';
import { nameKey } from '../collections/byte-text.ts';
import { packedToBase64 } from '../collections/packed-bytes.ts';
import type { Tables } from '../tables.ts';
import { entryValue, floatingValue, isLockKey } from './capture.ts';
import { OBJECT_TYPES, type PreviousValue } from './records.ts';

interface ObjectTable {
  get(key: string): PreviousValue | undefined;
  values(): PreviousValue[];
}

/** The tables of the objects that undo restores, by the first character of their keys. */
export function objectTables(tables: Tables): Readonly<Record<string, ObjectTable>> {
  const view = <T>(
    table: { get(key: string): T | undefined; values(): T[] },
    convert: (record: T) => PreviousValue | undefined,
  ): ObjectTable => ({
    get(key) {
      const record = table.get(key);
      return record === undefined ? undefined : convert(record);
    },
    values: () => table.values().flatMap((record) => convert(record) ?? []),
  });
  return {
    [OBJECT_TYPES.key]: tables.kv,
    [OBJECT_TYPES.floating]: view(tables.floating, (record) => ({ floating: floatingValue(tables, record) })),
    [OBJECT_TYPES.entry]: view(tables.instances, (record) => {
      const entry = entryValue(tables, record);
      return entry && { entry };
    }),
    [OBJECT_TYPES.query]: view(tables.preparedQueries, ({ query }) => ({ query })),
    [OBJECT_TYPES.policy]: view(tables.aclPolicies, (policy) => ({ policy })),
    [OBJECT_TYPES.role]: view(tables.aclRoles, (role) => ({ role })),
  };
}

/** The selected objects of a snapshot, without those of locks and sessions. */
export function selectedObjects(
  tables: Tables,
  selectors: ObjectSelectors,
): (ObjectName & { Before: UndoValue })[] {
  return Object.values(objectTables(tables))
    .flatMap((table) => table.values())
    .filter((value) => !('key' in value && isLockKey(value)) && !('query' in value && value.query.Session))
    .filter((value) => isValueSelected(value, selectors))
    .map((value) => ({ ...nameOf(value), Before: apiValue(tables, value) }));
}

export function isValueSelected(value: PreviousValue, selectors: ObjectSelectors): boolean {
  const name = nameOf(value);
  return isSelected('floating' in value ? { ...name, Node: value.floating.node } : name, selectors);
}

export function nameOf(value: PreviousValue): ObjectName {
  if ('key' in value) return { Kind: 'key', Name: value.key };
  if ('query' in value) return { Kind: 'query', Name: value.query.Name };
  if ('policy' in value) return { Kind: 'policy', Name: value.policy.Name };
  if ('role' in value) return { Kind: 'role', Name: value.role.Name };
  const service = 'entry' in value ? value.entry.Service : value.floating.parts[0]?.service;
  const node = 'entry' in value && { Node: value.entry.Node.Node };
  return { Kind: 'service', Name: service?.ID ?? '', Service: service?.Service ?? '', ...node };
}

/** Whether another object has the unique name that the value would need. */
export function isNameTaken(tables: Tables, value: PreviousValue): boolean {
  const name = nameKey(nameOf(value).Name);
  const isOther = (own: { ID: string }, holder = own): boolean => holder.ID !== own.ID;
  if ('query' in value) return isOther(value.query, tables.preparedQueriesByName.get(name)?.query);
  if ('policy' in value) return isOther(value.policy, tables.aclPoliciesByName.get(name));
  return 'role' in value && isOther(value.role, tables.aclRolesByName.get(name));
}

export function apiValue(tables: Tables, value: PreviousValue): UndoValue {
  if ('entry' in value) return { Entry: value.entry };
  if ('query' in value) return { Query: value.query };
  if ('policy' in value) return { Policy: value.policy };
  if ('role' in value) return { Role: withRestorableLinks(tables, value.role) };
  if ('key' in value)
    return {
      Key: {
        LockIndex: value.lockIndex,
        Key: value.key,
        Flags: value.flags,
        // A list can cover the whole state, so each value is encoded only while it is rendered.
        get Value() {
          return packedToBase64(value.value) || null;
        },
        ...(value.session && { Session: value.session }),
        CreateIndex: value.createIndex,
        ModifyIndex: value.modifyIndex,
      },
    };
  const { node: Node, generation: Version, maintenance: Maintenance, maintenanceEnd, parts } = value.floating;
  const [main, sidecar] = parts;
  if (main === undefined) throw new Error('state: a floating service without parts');
  const Definition = storedDefinition(main, sidecar);
  return {
    Instance: {
      Node,
      Source: 'floating',
      Version,
      Status: '',
      Maintenance,
      ...(maintenanceEnd && { MaintenanceEnd: maintenanceEnd }),
      IsRedacted: false,
      Definition,
    },
  };
}

/** Omits the links to policies that neither exist nor can return, with which the role would be refused. */
function withRestorableLinks({ aclPolicies, undo }: Tables, role: AclRole): AclRole {
  const Policies = role.Policies?.filter(
    ({ ID }) => aclPolicies.get(ID.toLowerCase()) ?? undo.get(OBJECT_TYPES.policy + ID.toLowerCase()),
  );
  return Policies === undefined ? role : { ...role, Policies };
}
