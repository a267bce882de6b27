/** The ACL filter for previous values. Each needs the permissions that it needed while it was current. */

import type { UndoItem, UndoQuery, UndoValue } from '../../shared/model/undo.ts';
import { isSelected } from '../../shared/undo/selection.ts';
import type { AclFilter } from '../acl/caller.ts';
import { isNamed, visibleDefinitions, visibleEntries, withoutToken } from './visible.ts';

export function visibleUndoItems(items: UndoItem[], filter: AclFilter, query: UndoQuery): UndoItem[] {
  return filter
    .list(items, (item) => canReadObject(item, filter) && canSeeMatch(item, filter, query))
    .map(({ Accessor, By, Before: before, After: after, ...item }) => {
      const [Before, After] = [before, after].map((value) => value && visibleValue(value, filter));
      const author = filter.canRead('acl', '') && { ...(Accessor && { Accessor }), ...(By && { By }) };
      return { ...item, ...author, ...(Before && { Before }), ...(After && { After }) };
    });
}

/** Selectors also match a floating service's node and an object's new name, which the caller may not be allowed to learn. */
function canSeeMatch(item: UndoItem, filter: AclFilter, query: UndoQuery): boolean {
  if (query.node !== '' && !filter.canRead('node', query.node)) return false;
  return (
    isSelected(item, { ...query, node: '' }) || (item.After && visibleValue(item.After, filter)) !== undefined
  );
}

function canReadObject({ Kind, Name, Node, Service = '' }: UndoItem, filter: AclFilter): boolean {
  switch (Kind) {
    case 'key':
      return filter.canRead('key', Name);
    case 'query':
      return filter.canRead('query', Name);
    case 'service':
      return filter.canRead('service', Service) && (Node === undefined || filter.canRead('node', Node));
    case 'policy':
    case 'role':
      return filter.canRead('acl', '');
    default:
      return Kind satisfies never;
  }
}

/** An overwrite may have given an instance or a query a name that the caller cannot read. */
function visibleValue(value: UndoValue, filter: AclFilter): UndoValue | undefined {
  const { Entry, Instance, Query } = value;
  if (Entry) return visibleEntries([Entry], filter).length > 0 ? value : undefined;
  if (Instance) return visibleDefinitions([Instance], filter).map((visible) => ({ Instance: visible }))[0];
  if (Query === undefined || filter.canReadSecrets) return value;
  return isNamed(Query) && filter.canRead('query', Query.Name) ? { Query: withoutToken(Query) } : undefined;
}
