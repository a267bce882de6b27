/** Deregistrations that an absent agent carries out when it returns. */

export const FINAL_REMOVAL_LEVEL = 10;

/** Set by a gateway on the catalog deregistration that stands in for an agent's. The response repeats it if the removal is recorded. */
export const FINAL_HEADER = 'x-proconsul-final';

/** Followed by the item's key. */
export const DEREGISTERED = 'deregistered while its agent was absent: ';

export type ItemKind = 'service' | 'check';

/** Names one of an agent's services or checks. */
export function itemKey(kind: ItemKind, id: string): string {
  return `${kind} ${id}`;
}
