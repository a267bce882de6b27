/** The stored form of the previous values that undo keeps. */

import type { StoredService } from '../../../shared/instances/stored-definition.ts';
import type { AclPolicy, AclRole } from '../../../shared/model/acl.ts';
import type { HealthEntry } from '../../../shared/model/catalog.ts';
import type { PreparedQuery } from '../../../shared/model/prepared-query.ts';
import type { KvRecord, Origin } from '../records.ts';

/** The leader's settings, which travel in the log so that all servers keep the same values. */
export interface UndoSettings {
  /** False after `undo_window` was removed. Values from before then expire as usual. */
  readonly isEnabled: boolean;
  readonly windowMs: number;
  readonly maxBytes: number;
  readonly excluded: readonly string[];
}

export interface UndoState extends UndoSettings {
  /** The time of the latest change that may have left no record. */
  readonly incompleteUntilMs: number;
}

/** A floating service without its tokens and health. */
export interface FloatingValue {
  readonly node: string;
  readonly generation: number;
  readonly parts: readonly StoredService[];
  /** The reason for maintenance mode, or ''. */
  readonly maintenance: string;
  readonly maintenanceEnd?: string;
  /** Set if it shared an ID with other hosts. */
  readonly origin?: Pick<Origin, 'caller' | 'sharedIds'>;
}

/** Shares its memory with the record that it was. */
export type PreviousValue =
  | KvRecord
  | { readonly floating: FloatingValue }
  | { readonly entry: HealthEntry }
  | { readonly query: PreparedQuery }
  | { readonly policy: AclPolicy }
  | { readonly role: AclRole };

/** A write with the value that it replaced, or a *gap*: consecutive writes whose previous values are not kept. */
export interface Revision {
  /** Of a gap's last write, like `timeMs`. */
  readonly index: number;
  readonly timeMs: number;
  readonly firstTimeMs: number;
  readonly count: number;
  /** Null for a gap with several authors. */
  readonly accessor: string | null;
  readonly by: string;
  /** Whether one of the writes was a deletion. */
  readonly isDeleted: boolean;
  readonly bytes: number;
  readonly value: PreviousValue | null;
}

/** An object's entry in the table and its list. */
const OBJECT_BYTES = 96;

export function revisionsSize(revisions: readonly Revision[], objectKey: string): number {
  let total = OBJECT_BYTES + objectKey.length;
  for (const { bytes } of revisions) total += bytes;
  return total;
}

/** The first character of an object's key in the table. The rest is its key in its own table. */
export const OBJECT_TYPES = {
  key: 'k',
  floating: 'f',
  entry: 'e',
  query: 'q',
  policy: 'p',
  role: 'r',
} as const;
export type ObjectType = keyof typeof OBJECT_TYPES;

/** The index at which the value was written. */
export function writtenIndex(value: PreviousValue): number {
  if ('key' in value) return value.modifyIndex;
  if ('floating' in value) return value.floating.generation;
  if ('entry' in value) return value.entry.Service.ModifyIndex;
  if ('query' in value) return value.query.ModifyIndex;
  return ('policy' in value ? value.policy : value.role).ModifyIndex;
}
