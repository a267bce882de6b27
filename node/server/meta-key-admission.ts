/** The leader's decision about new extended Meta keys. Applying the log depends on the decision, never on the setting. */

import {
  type AdmitsKey,
  ANY_KEY,
  extendedKeys,
  hasNewKey,
  keysHeldBy,
  META_KEYS_FEATURE,
  META_KEYS_LEVEL,
  outdatedAgentsText,
} from '../../shared/catalog/meta-keys.ts';
import { refused } from '../../shared/errors.ts';
import type { Service } from '../../shared/model/catalog.ts';
import { UPGRADE_REQUIRED } from '../../shared/wire/protocol-level.ts';
import { upgradeRequired } from '../rpc/call-level.ts';
import { DRAIN_TAG, isServerMember, namesBelowLevel } from '../rpc/server-members.ts';
import { clusterLevel } from '../state/cluster-level.ts';
import { compoundKey, nameKey } from '../state/collections/byte-text.ts';
import type { Tables } from '../state/tables.ts';
import { OBJECT_TYPES, type ObjectType } from '../state/undo/records.ts';
import { mayHost } from './floating-hosts.ts';
import type { HandlerContext } from './handlers.ts';
import { isHost } from './leader/floating/hosts.ts';

type Instance = Pick<Service, 'ID'> & Partial<Pick<Service, 'Meta'>>;

/** @returns the field that lets a log entry add extended keys to catalog entries @throws ConsulError during an upgrade */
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
  if (!isAdmitted) return {};
  requireKeyLevel(context, tables);
  return { admitsMetaKeys: true };
}

/**
 * @param wanted the Meta of a floating service, and of its sidecar
 * @throws ConsulError if a key is new while an agent that could get the service runs an earlier release
 */
export function floatingAdmission(
  context: HandlerContext,
  tables: Tables,
  { id, wanted, isCas }: { id: string; wanted: readonly Instance['Meta'][]; isCas: boolean },
): AdmitsKey {
  const present = tables.floatingByService.get(nameKey(id))?.parts.map(({ service }) => service.Meta) ?? [];
  const isHeld = keysHeldBy(...present, ...(isCas ? undoableMeta(tables, 'floating', nameKey(id)) : []));
  if (!context.extendedMetaKeys || !wanted.some((meta) => hasNewKey(meta, isHeld))) return isHeld;
  requireKeyLevel(context, tables);
  const hosts = (context.members?.() ?? []).filter(
    (member) =>
      isHost(member, context.datacenter) && mayHost(context, member.name) && !(DRAIN_TAG in member.tags),
  );
  const outdated = namesBelowLevel(hosts, META_KEYS_LEVEL);
  if (outdated.length === 0) return ANY_KEY;
  throw refused(UPGRADE_REQUIRED + outdatedAgentsText(outdated));
}

/** @throws ConsulError naming the servers to upgrade */
export function requireKeyLevel({ members }: HandlerContext, tables: Tables): void {
  if (clusterLevel(tables) >= META_KEYS_LEVEL) return;
  const outdated = namesBelowLevel((members?.() ?? []).filter(isServerMember), META_KEYS_LEVEL);
  throw upgradeRequired(META_KEYS_FEATURE, META_KEYS_LEVEL, outdated);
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
