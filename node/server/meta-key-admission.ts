/** The leader's decision about new extended Meta keys. Applying the log depends on the decision, never on the setting. */

import {
  type AdmitsKey,
  ANY_KEY,
  extendedKeys,
  hasNewKey,
  keysHeldBy,
} from '../../shared/catalog/meta-keys.ts';
import type { Service } from '../../shared/model/catalog.ts';
import { compoundKey, nameKey } from '../state/collections/byte-text.ts';
import type { Tables } from '../state/tables.ts';
import { OBJECT_TYPES, type ObjectType } from '../state/undo/records.ts';
import type { HandlerContext } from './handlers.ts';

type Instance = Pick<Service, 'ID'> & Partial<Pick<Service, 'Meta'>>;

/** @returns the field that lets a log entry add extended keys to catalog entries */
export function entryAdmission(
  context: HandlerContext,
  tables: Tables,
  writes: readonly { readonly node: string; readonly service: Instance; readonly isCas?: boolean }[],
): { readonly admitsMetaKeys?: true } {
  const extended = writes.filter(({ service }) => extendedKeys(service.Meta).length > 0);
  if (extended.length === 0) return {};
  const isAdmitted =
    context.extendedMetaKeys ||
    extended.every(({ node, service, isCas }) => {
      const key = compoundKey(nameKey(node), nameKey(service.ID));
      const earlier = isCas ? undoableMeta(tables, 'entry', key) : [];
      return !hasNewKey(service.Meta, keysHeldBy(tables.instances.get(key)?.service.Meta, ...earlier));
    });
  return isAdmitted ? { admitsMetaKeys: true } : {};
}

/** The extended keys that a floating service and its sidecar may have after a write. */
export function floatingAdmission(
  context: HandlerContext,
  tables: Tables,
  { id, isCas }: { id: string; isCas: boolean },
): AdmitsKey {
  if (context.extendedMetaKeys) return ANY_KEY;
  const present = tables.floatingByService.get(nameKey(id))?.parts.map(({ service }) => service.Meta) ?? [];
  return keysHeldBy(...present, ...(isCas ? undoableMeta(tables, 'floating', nameKey(id)) : []));
}

/** Undo restores a previous value with an ordinary check-and-set write. */
export function undoableMeta(tables: Tables, type: ObjectType, key: string): Instance['Meta'][] {
  return (tables.undo.get(OBJECT_TYPES[type] + key) ?? []).flatMap(({ value }) => {
    if (value === null) return [];
    if ('floating' in value) return value.floating.parts.map(({ service }) => service.Meta);
    if ('query' in value) return [value.query.Service.ServiceMeta];
    return 'entry' in value ? [value.entry.Service.Meta] : [];
  });
}
