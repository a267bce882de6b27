/** Describes what restoring an object changes, without secrets. */

import { differences, outline } from '../apply/plan.ts';
import type { UndoValue } from '../model/undo.ts';
import {
  addedChecks,
  checksToRestore,
  contentOf,
  definitionOf,
  normalJson,
  withoutAddedChecks,
} from './values.ts';

/** Omits a key's value and a policy's rules, which the caller shows as text. @param from undefined if it is missing */
export function fieldChanges(from: UndoValue | undefined, to: UndoValue): string[] {
  if (to.Key)
    return from?.Key && from.Key.Flags !== to.Key.Flags
      ? [`flags: ${from.Key.Flags} -> ${to.Key.Flags}`]
      : [];
  const [old, next] = [from && definitionOf(withoutAddedChecks(to, from)), definitionOf(to)];
  if (next === undefined) return from === undefined ? [] : changedProperties(from, to);
  const checks = to.Entry ? checksToRestore(to.Entry, from?.Entry) : [];
  const [oldHost, nextHost] = [from?.Entry?.Node.Address, to.Entry?.Node.Address];
  return [
    ...(old ? differences(old, next) : outline(next, [])),
    ...(old && oldHost !== nextHost ? [`node address: ${oldHost} -> ${nextHost}`] : []),
    ...checks.map(({ CheckID }) => `check ${CheckID}`),
    ...(from ? addedChecks(to, from) : []).map(
      (id) => `${to.Entry ? 'keeps the added' : 'removes'} check ${id}`,
    ),
    ...(!old && to.Instance?.Maintenance ? ['in maintenance'] : []),
  ];
}

function changedProperties(from: UndoValue, to: UndoValue): string[] {
  const [old, next] = [contentOf(from), contentOf(to)];
  return Object.keys({ ...old, ...next }).flatMap((name) => {
    const [before, after] = [normalJson(old[name]), normalJson(next[name])];
    if (before === after || name === 'Rules') return [];
    return name === 'Token' ? 'Token: (hidden)' : `${name}: ${before} -> ${after}`;
  });
}
