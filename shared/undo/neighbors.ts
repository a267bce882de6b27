/** Finds the other instances that move when undo restores an external node's address. */

import type { Service } from '../model/catalog.ts';
import type { UndoItem } from '../model/undo.ts';

type Item = Pick<UndoItem, 'After' | 'Before' | 'Name' | 'Node' | 'State'> & { readonly Index?: number };

export interface Neighbors {
  /** An instance that was registered at the node's new address after the change. It must not move. */
  readonly laterNeighbor?: string | undefined;
  /** Names the instances that would move too. */
  readonly neighborWarning?: string | undefined;
}

export async function withNeighbors<T extends Item>(
  items: readonly T[],
  servicesOn: (node: string) => Promise<readonly Service[]>,
): Promise<(T & Neighbors)[]> {
  const byNode = new Map<string, Neighbors>();
  for (const [node, moved] of Map.groupBy(items.filter(movesNode), ({ Node = '' }) => Node)) {
    const ids = new Set(moved.map(({ Name }) => Name));
    const others = (await servicesOn(node)).filter(({ Address, ID }) => Address === '' && !ids.has(ID));
    if (others.length === 0) continue;
    const isLater = ({ ModifyIndex }: Service): boolean =>
      moved.every(({ Index }) => Index !== undefined && Index < ModifyIndex);
    byNode.set(node, {
      laterNeighbor: others.find(isLater)?.ID,
      neighborWarning: `Restoring the address of node ${node} also moves ${others.map(({ ID }) => ID).join(', ')} to ${moved[0]?.Before?.Entry?.Node.Address}.`,
    });
  }
  return items.map((item) => ({ ...item, ...(movesNode(item) && byNode.get(item.Node ?? '')) }));
}

function movesNode({ After, Before, State }: Item): boolean {
  const [from, to] = [After?.Entry?.Node.Address, Before?.Entry?.Node.Address];
  return State === 'restorable' && from !== undefined && to !== undefined && from !== to;
}
