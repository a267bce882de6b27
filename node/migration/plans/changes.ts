/** Computes the writes that bring the keys and catalog of the target cluster in line with the source. */

import { printableLine } from '../../cli-runtime/table.ts';
import { type Item, type Items, KINDS, type Kind, leftoverText } from '../sources/contents.ts';

/**
 * Kinds for which the source always wins. A migrated agent owns its node, which is then excluded from the
 * comparison.
 */
const MIRRORED: ReadonlySet<Kind> = new Set(['nodes', 'services']);

/** A deletion if `wanted` is undefined, a creation if `present` is undefined. */
export interface Change {
  readonly kind: Kind;
  /** The key in `Items`. May be a secret. */
  readonly key: string;
  readonly name: string;
  readonly wanted: Item | undefined;
  readonly present: Item | undefined;
}

/**
 * Returns the changes in write order: referenced objects first, deletions last.
 *
 * @param before the previous state of the source. If given, only changes since then are replicated, including
 * deletions. Items that also changed in the target are kept, because writes by migrated clients take
 * precedence.
 */
export function changesOf(old: Items, present: Items, before?: Items): Change[] {
  const written: Change[] = [];
  const removed: Change[] = [];
  for (const kind of KINDS) {
    const olds = old.of.get(kind);
    const presents = present.of.get(kind);
    const previousItems = before?.of.get(kind);
    for (const [key, wanted] of olds ?? []) {
      const existing = presents?.get(key);
      const last = previousItems?.get(key);
      const isChangedInSource = last?.text !== wanted.text;
      const isChangedInTarget = before !== undefined && !MIRRORED.has(kind) && existing?.text !== last?.text;
      if (isChangedInSource && !isChangedInTarget && existing?.text !== wanted.text)
        written.push({ kind, key, name: wanted.name, wanted, present: existing });
    }
    for (const [key, { name, text }] of previousItems ?? []) {
      const existing = presents?.get(key);
      if (olds?.has(key) !== true && existing?.text === text)
        removed.unshift({ kind, key, name, wanted: undefined, present: existing });
    }
  }
  // Deleting a node also deletes its services. Separate deletes could hit an agent that has just joined with
  // them.
  const goneNodes = new Set(removed.filter(({ kind }) => kind === 'nodes').map(({ name }) => name));
  const isCovered = ({ kind, present: existing }: Change) =>
    kind === 'services' && goneNodes.has(String(existing?.value.Node));
  return [...written, ...removed.filter((change) => !isCovered(change))];
}

/** Returns the replicated part of `now`. Rejected changes revert to `before`, so that they are retried. */
export function replicatedItems(now: Items, before: Items | undefined, refused: readonly Change[]): Items {
  if (refused.length === 0) return now;
  const of = new Map([...now.of].map(([kind, own]) => [kind, new Map(own)]));
  for (const { key, kind } of refused) {
    const last = before?.of.get(kind)?.get(key);
    if (last === undefined) of.get(kind)?.delete(key);
    else of.get(kind)?.set(key, last);
  }
  return { ...now, of };
}

/** Adds the unconfirmed writes that the target has applied, which would otherwise look like those of a migrated client. */
export function withApplied(before: Items, present: Items, unconfirmed: readonly Change[]): Items {
  const applied = unconfirmed.filter(
    ({ key, kind, wanted }) => kind === 'keys' && present.of.get(kind)?.get(key)?.text === wanted?.text,
  );
  return replicatedItems(before, present, applied);
}

/** One line for each unsupported item or field that `baseline` does not have too. */
export function newlyUnsupported({ leftovers }: Items, baseline: Items): string[] {
  const known = new Set(baseline.leftovers.map(leftoverText));
  return leftovers
    .filter(({ isUnsupported }) => isUnsupported)
    .map(leftoverText)
    .filter((line) => !known.has(line));
}

export function changeLines(changes: readonly Change[]): string {
  const signOf = ({ present, wanted }: Change) =>
    wanted === undefined ? '-' : present === undefined ? '+' : '~';
  return changes.map((change) => printableLine(`${signOf(change)} ${change.kind}: ${change.name}`)).join('');
}
