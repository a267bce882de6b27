/** Compares an object's values, ignoring indexes and health. */

import { isEmptyJson } from '../formats/json.ts';
import { canonical, identifiedChecks } from '../instances/canonical-definition.ts';
import { storedDefinition } from '../instances/stored-definition.ts';
import type { HealthCheck, HealthEntry, Node } from '../model/catalog.ts';
import type { ServiceDefinition } from '../model/definitions.ts';
import { isMaintenanceCheck } from '../model/instance-state.ts';
import { isPlainObject } from '../model/schema.ts';
import type { UndoValue } from '../model/undo.ts';

/** Whether `current` has all of `wanted`. Adding a check creates something, which undo does not revert. */
export function isRestored(wanted: UndoValue, current: UndoValue | undefined): boolean {
  if (current === undefined) return false;
  if (wanted.Key) return wanted.Key.Value === current.Key?.Value && wanted.Key.Flags === current.Key.Flags;
  if (wanted.Entry && checksToRestore(wanted.Entry, current.Entry).length > 0) return false;
  return normalJson(contentOf(wanted)) === normalJson(contentOf(withoutAddedChecks(wanted, current)));
}

/** The IDs of the instance's checks that `wanted` does not have. */
export function addedChecks(wanted: UndoValue, current: UndoValue): string[] {
  const idsOf = ({ Entry, Instance }: UndoValue): string[] => {
    const own = Entry?.Checks.filter((check) => check.ServiceID !== '' && !isMaintenanceCheck(check)) ?? [];
    return (Instance ? identifiedChecks(Instance.Definition) : own).map(({ CheckID }) => CheckID);
  };
  const known = idsOf(wanted);
  return idsOf(current).filter((id) => !known.includes(id));
}

/** Changes only a floating service, since the definition of an `Entry` has no checks. */
export function withoutAddedChecks(wanted: UndoValue, current: UndoValue): UndoValue {
  const [{ Instance }, added] = [current, addedChecks(wanted, current)];
  if (Instance === undefined || added.length === 0) return current;
  const Checks = identifiedChecks(Instance.Definition).filter(({ CheckID }) => !added.includes(CheckID));
  return { Instance: { ...Instance, Definition: canonical({ ...Instance.Definition, Checks }) } };
}

/** The instance's checks that are missing or defined differently. Maintenance mode returns only with a deleted instance. */
export function checksToRestore(wanted: HealthEntry, current: HealthEntry | undefined): HealthCheck[] {
  const definitionOf = ({ CheckID, Name, Notes, Definition }: HealthCheck): string =>
    normalJson({ CheckID, Name, Notes, Definition });
  const present = new Set(current?.Checks.map(definitionOf));
  return wanted.Checks.filter(
    (check) =>
      check.ServiceID !== '' && !(current && isMaintenanceCheck(check)) && !present.has(definitionOf(check)),
  );
}

/** An instance's definition. That of an `Entry` has no checks, and its node's address if it has none of its own. */
export function definitionOf({ Instance, Entry }: UndoValue): ServiceDefinition | undefined {
  if (Entry === undefined) return Instance?.Definition;
  const service = { ...Entry.Service, Address: Entry.Service.Address || Entry.Node.Address };
  return storedDefinition({ service, checks: [] });
}

/** The fields that a user has written, for any object but a key. */
export function contentOf(value: UndoValue): Readonly<Record<string, unknown>> {
  const { Entry, Policy, Query, Role } = value;
  const named = Policy ?? Query ?? (Role && { ...Role, Policies: Role.Policies?.map(({ ID }) => ID).sort() });
  if (named === undefined) return { ...definitionOf(value), NodeAddress: Entry?.Node.Address };
  return { ...named, CreateIndex: undefined, ModifyIndex: undefined, Hash: undefined };
}

/** JSON with sorted property names, in which a missing, null and empty collection are equal. */
export function normalJson(value: unknown): string {
  return JSON.stringify(value ?? null, (_, inner: unknown) =>
    isPlainObject(inner)
      ? Object.fromEntries(
          Object.entries(inner)
            .filter(([, field]) => field !== null && !isEmptyJson(field))
            .sort(([a], [b]) => (a < b ? -1 : 1)),
        )
      : inner,
  );
}

/** Whether an instance without an address of its own would return under another one than it had. */
export function hasOtherHost({ Node: former, Service }: HealthEntry, node: Node | undefined): boolean {
  return node !== undefined && Service.Address === '' && node.Address !== former.Address;
}
