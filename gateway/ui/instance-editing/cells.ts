/** The values in the columns of the instance list, and the order that they give. */

import { defaultPort } from '../../../shared/catalog/service-ports.ts';
import { idOf, ownerOf } from '../../../shared/instances/canonical-definition.ts';
import type { InstanceDefinition } from '../../../shared/model/instance-definition.ts';
import { compareStates, type InstanceState } from '../../../shared/model/instance-state.ts';
import { checkStatus } from '../components/parts.tsx';
import type { Sorting } from '../components/table.tsx';
import { byName, hostPort } from '../format.ts';
import { useScope } from '../scope.ts';
import { weightOf } from './edits.ts';
import { metaValue } from './meta-columns.tsx';

/** Servers of earlier releases report no state. */
export function stateOf({ Maintenance, State, Status }: InstanceDefinition): InstanceState {
  return State ?? (Maintenance !== '' ? 'maintenance' : Status === '' ? 'unchecked' : checkStatus(Status));
}

/** The reason for the maintenance of the instance or else its node, or ''. */
export function maintenanceOf({ Maintenance, NodeMaintenance = '' }: InstanceDefinition): string {
  return Maintenance || NodeMaintenance;
}

/** The time at which that maintenance ends by itself. */
export function endOfMaintenance(instance: InstanceDefinition): string | undefined {
  return instance.Maintenance === '' ? instance.NodeMaintenanceEnd : instance.MaintenanceEnd;
}

export function addressOf({ Definition, Node }: InstanceDefinition): string {
  return hostPort(Definition.Address ?? Node, defaultPort(Definition));
}

/** Where the instance is defined, and its owner. */
export function originOf({ Definition, Node, Source }: InstanceDefinition): string {
  const owner = ownerOf(Definition);
  const origin = {
    floating: '',
    api: `Agent ${Node}`,
    file: `Read-only: file on ${Node}`,
    agent: `Read-only: agent ${Node}`,
    catalog: `Read-only: external node ${Node}`,
  }[Source];
  return [origin, owner && `Owner ${owner}`].filter(Boolean).join(' · ');
}

const SORT_TEXTS = new Map<string, (instance: InstanceDefinition) => string>([
  ['instance', ({ Definition }) => idOf(Definition)],
  ['service', ({ Definition }) => Definition.Name],
  ['address', addressOf],
  ['weight', ({ Definition }) => String(weightOf(Definition))],
  ['tags', ({ Definition }) => Definition.Tags?.join(' ') ?? ''],
  ['notes', originOf],
]);

/** The order in the URL: `sort=address`, or `sort=-address` for the reverse. The default is worst first. */
export function useSorting(): Sorting {
  const { narrow, query } = useScope();
  const sort = query.get('sort') || 'state';
  return {
    name: sort.replace(/^-/, ''),
    isDescending: sort.startsWith('-'),
    change: (name, isDescending) => narrow({ sort: (isDescending ? '-' : '') + name }),
  };
}

/** Ties keep their order. */
export function sortInstances<T extends InstanceDefinition>(
  instances: readonly T[],
  { name, isDescending }: Sorting,
): T[] {
  const sign = isDescending ? -1 : 1;
  const textOf = name.startsWith('meta.')
    ? (instance: T) => metaValue(instance, name.slice('meta.'.length))
    : SORT_TEXTS.get(name);
  if (textOf === undefined) return instances.toSorted((a, b) => sign * compareStates(stateOf(a), stateOf(b)));
  return instances
    .map((instance) => ({ instance, text: textOf(instance) }))
    .sort((a, b) => sign * byName(a.text, b.text))
    .map(({ instance }) => instance);
}
