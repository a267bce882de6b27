/** Limits how many of an owner's entries one run of `apply` removes. */

import type { Step } from '../../../../shared/apply/plan.ts';

/** The default limit allows a net loss of this many entries, however few the owner has. */
const SMALL_LOSS = 10;

export interface RemovalLimit {
  readonly amount: number;
  readonly isPercent: boolean;
}

/** Instances and keys are counted apart, so that many of one kind do not hide the loss of the other. */
export interface Removals {
  /** `instances of owner "web"` */
  readonly what: string;
  readonly owned: number;
  readonly removed: number;
  readonly gained: number;
}

/** @returns undefined for '' @throws Error for an invalid value of `-max-remove` */
export function parseRemovalLimit(text: string): RemovalLimit | undefined {
  if (text === '') return undefined;
  if (!/^(\d+|(\d\d?|100)%)$/.test(text))
    throw new Error('-max-remove must be a whole number such as 20, or a share from 0% to 100%.');
  return { amount: Number.parseInt(text, 10), isPercent: text.endsWith('%') };
}

export function removalsOf(steps: readonly Step[], owned: number, what: string): Removals {
  const count = (...actions: string[]): number =>
    steps.filter(({ action }) => actions.includes(action)).length;
  return { what, owned, removed: count('remove'), gained: count('add', 'adopt') };
}

export interface RemovalPolicy {
  readonly limit: RemovalLimit | undefined;
  readonly isUnattended: boolean;
  readonly isRecurring: boolean;
  readonly allowsEmpty: boolean;
  /** Why the input may be incomplete, in which case the default allows no net loss. */
  readonly doubt: string | undefined;
}

/**
 * An explicit limit counts every removal. The default counts the net loss, because an edited row may get a new ID.
 *
 * @returns why the run must stop, with the value that would allow it, or undefined
 */
export function excessiveRemoval(kinds: readonly Removals[], policy: RemovalPolicy): string | undefined {
  const { limit, isUnattended, isRecurring, allowsEmpty, doubt } = policy;
  const amountOf = ({ removed, owned }: Removals): number =>
    limit?.isPercent && removed > 0 ? Math.ceil((100 * removed) / owned) : removed;
  const needed = `${Math.max(...kinds.map(amountOf))}${limit?.isPercent ? '%' : ''}`;
  const refusal = (kind: Removals | undefined, reason: string, value = needed): string | undefined =>
    kind &&
    `${removalText(kind)}, ${reason}. Check that the input is complete. To proceed, use -max-remove ${value}.`;
  // An error page can be read as a list of hosts or settings, but not as one that is registered.
  const isEmptied = allowsEmpty && kinds.every(({ gained }) => gained === 0);
  const replaced = kinds.find(({ owned, removed }) => owned > 1 && removed === owned && !isEmptied);
  const keepsNone = 'so the input may be an error page';
  // A standing number is meant for ordinary edits, and may exceed a small inventory.
  if (replaced && isRecurring && !(limit?.isPercent && limit.amount === 100))
    return refusal(replaced, keepsNone, '100%');
  if (limit)
    return refusal(
      kinds.find((kind) => amountOf(kind) > limit.amount),
      'more than -max-remove allows',
    );
  if (!isUnattended) return undefined;
  const shrunk = kinds.find(
    ({ removed, gained, owned }) =>
      !allowsEmpty && removed - gained > (doubt ? 0 : Math.max(SMALL_LOSS, owned / 2)),
  );
  return (
    refusal(shrunk, doubt ? `but ${doubt}` : 'more than an unattended run allows') ??
    refusal(replaced, keepsNone)
  );
}

export function removalWarning(kind: Removals): string[] {
  return kind.removed > kind.owned / 2 ? [`${removalText(kind)}; check that the input is complete`] : [];
}

function removalText({ removed, owned, what }: Removals): string {
  return `-prune removes ${removed} of the ${owned} ${what}`;
}
