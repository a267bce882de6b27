/** Finds the services that a change leaves without an instance. */

import type { InstanceDefinition } from '../model/instance-definition.ts';

/**
 * @param all the instances of at least the services that lose one
 * @param removed some of them
 * @param added the service names of the instances that are registered in the same change
 */
export function emptiedServices(
  all: readonly InstanceDefinition[],
  removed: readonly InstanceDefinition[],
  added: readonly string[] = [],
): string[] {
  const byName = (instances: readonly InstanceDefinition[]) =>
    Map.groupBy(instances, ({ Definition }) => Definition.Name.toLowerCase());
  const registered = byName(all);
  const kept = new Set(added.map((name) => name.toLowerCase()));
  return [...byName(removed)].flatMap(([name, gone]) =>
    kept.has(name) || gone.length < (registered.get(name)?.length ?? 0)
      ? []
      : (gone[0]?.Definition.Name ?? []),
  );
}
