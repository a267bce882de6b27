/** Looks up the instance that a row has already been registered as. */

import { idOf, ownerOf } from '../instances/canonical-definition.ts';
import type { ServiceDefinition } from '../model/definitions.ts';
import { type Row, rowId } from './row.ts';

export interface Registered {
  /** The instance with the row's ID and address, whatever its owner. */
  find(row: Row): ServiceDefinition | undefined;
  /** Like `find`, among the owner's instances. */
  owned(row: Row): ServiceDefinition | undefined;
  readonly allOwned: readonly ServiceDefinition[];
}

/** @param owner without one, every instance counts as owned */
export function registeredOf(definitions: readonly ServiceDefinition[], owner?: string): Registered {
  const byId = Map.groupBy(definitions, (definition) => idOf(definition).toLowerCase());
  const matches = (row: Row): ServiceDefinition[] =>
    byId.get(rowId(row).toLowerCase())?.filter(({ Address = '' }) => Address === row.address) ?? [];
  const isOwned = (definition: ServiceDefinition): boolean =>
    owner === undefined || ownerOf(definition) === owner;
  return {
    find: (row) => matches(row)[0],
    owned: (row) => matches(row).find(isOwned),
    allOwned: definitions.filter(isOwned),
  };
}
