/** Matches objects against the selectors that `undo` shares with `history`. */

import { badRequest } from '../errors.ts';
import { UNDO_KINDS, type UndoItem, type UndoKind, type UndoQuery } from '../model/undo.ts';

export type ObjectName = Pick<UndoItem, 'Kind' | 'Name' | 'Service' | 'Node'>;
export type ObjectSelectors = Pick<UndoQuery, 'service' | 'node' | 'key' | 'kinds'>;

/** Also accepts the history's `acl` and `config`. @throws ConsulError 400 */
export function parseKinds(words: readonly string[]): UndoKind[] {
  return words.flatMap((word): UndoKind[] => {
    if (word === 'acl') return ['policy', 'role'];
    const kind = word === 'config' ? 'query' : UNDO_KINDS.find((each) => each === word);
    if (kind === undefined) throw badRequest(`kind must be one of ${UNDO_KINDS.join(', ')}, acl, config`);
    return [kind];
  });
}

/** The object's `Key` in the history. */
export function historyKey({ Kind, Name }: ObjectName): string | undefined {
  if (Kind === 'service') return undefined;
  return Kind === 'key' ? Name : `${Kind === 'query' ? 'prepared-query' : Kind}/${Name}`;
}

export function isSelected(object: ObjectName, { service, node, key, kinds }: ObjectSelectors): boolean {
  const matches = (wanted: string, name = ''): boolean =>
    wanted === '' || (wanted.length === name.length && wanted.toLowerCase() === name.toLowerCase());
  const own = historyKey(object);
  return (
    (kinds.length === 0 || kinds.includes(object.Kind)) &&
    matches(service, object.Service) &&
    matches(node, object.Node) &&
    (key === '' || own === key || (key.endsWith('/') && own?.startsWith(key) === true))
  );
}
