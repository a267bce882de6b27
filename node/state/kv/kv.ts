/** KV writes (set, lock and delete), following Consul's rules for indexes and sessions. */

import { HISTORY_DETAIL_LEVEL } from '../../../shared/model/history.ts';
import type { Uint64 } from '../../../shared/model/schema.ts';
import { MAX_LOCK_DELAY_MS } from '../../../shared/model/session.ts';
import type { Steps } from '../../lib/steps.ts';
import type { Change } from '../change.ts';
import { BULK_THRESHOLD, BULK_TOUCH_THRESHOLD, Refusal } from '../change.ts';
import { clusterLevel } from '../cluster-level.ts';
import { byteText, compoundKey, fromByteText, keysFrom, keysUnder } from '../collections/byte-text.ts';
import { intern } from '../collections/interning.ts';
import { ALL, type KeyRange, type MapSnapshot } from '../collections/ordered-map.ts';
import type { PackedBytes } from '../collections/packed-bytes.ts';
import { isSamePacked } from '../collections/packed-bytes.ts';
import { RECURSIVE_DELETE, record } from '../history/history.ts';
import type { KvRecord } from '../records.ts';
import { raiseReaped, raiseTable } from '../table-indexes.ts';
import type { Tables } from '../tables.ts';
import { topic } from '../topics.ts';
import { captureKey, captureTree } from '../undo/capture.ts';
import { undoState } from '../undo/revisions.ts';
import { isHeldInConsul, requireHome, requireHomeOfTree } from './key-homes.ts';
import { overlapping, retainTree, retainValue } from './kv-versions.ts';

/** The caller-supplied fields of a write. The lock holder and indexes come from the state. */
export interface KvWrite {
  readonly key: string;
  readonly value: PackedBytes;
  readonly flags: Uint64;
}

/**
 * Sets a key. As in Consul, the lock holder is preserved and LockIndex is reset. An identical write is a
 * no-op.
 */
export function setKey(change: Change, write: KvWrite): true {
  requireHome(change.tables, write.key);
  const key = byteText(write.key);
  const existing = change.tables.kv.get(key);
  put(change, key, existing, write, existing?.session ?? '', 0);
  return true;
}

/** Check-and-set on ModifyIndex. 0 requires that the key does not exist. */
export function setKeyIfUnchanged(change: Change, write: KvWrite, modifyIndex: number): boolean {
  requireHome(change.tables, write.key);
  const key = byteText(write.key);
  const existing = change.tables.kv.get(key);
  if ((existing?.modifyIndex ?? 0) !== modifyIndex) return false;
  put(change, key, existing, write, existing?.session ?? '', 0);
  return true;
}

/**
 * Sets a key and locks it for a session, unless another holds it or its lock delay is not over.
 *
 * @throws Refusal when the session is missing or unknown
 */
export function lockKey(change: Change, write: KvWrite, session: string): boolean {
  const { tables, nowMs } = change;
  requireHome(tables, write.key);
  const key = byteText(write.key);
  if (isLockDelayed(tables, key, nowMs)) return false;
  if (session === '') throw new Refusal('missing session');
  const holder = tables.sessions.get(session.toLowerCase());
  if (holder === undefined) throw new Refusal(`invalid session ${JSON.stringify(session)}`);
  const existing = tables.kv.get(key);
  if (existing?.session !== holder.ID && isHeldInConsul(tables, write.key)) return false;
  if (existing === undefined) {
    put(change, key, existing, write, holder.ID, 1);
    return true;
  }
  if (existing.session !== holder.ID && existing.session !== '') return false;
  const lockIndex = existing.session === holder.ID ? existing.lockIndex : existing.lockIndex + 1;
  put({ ...change, isLockOperation: true }, key, existing, write, holder.ID, lockIndex);
  return true;
}

/** Whether the key can't be locked yet because a session that held it has just ended. */
export function hasLockDelay(tables: Tables, key: string, nowMs: number): boolean {
  return isLockDelayed(tables, byteText(key), nowMs);
}

/**
 * Sets a key and releases its lock, if the session holds it.
 *
 * @throws Refusal if no session is given
 */
export function unlockKey(change: Change, write: KvWrite, session: string): boolean {
  requireHome(change.tables, write.key);
  if (session === '') throw new Refusal('missing session');
  const key = byteText(write.key);
  const existing = change.tables.kv.get(key);
  if (existing === undefined || existing.session !== session.toLowerCase()) return false;
  put({ ...change, isLockOperation: true }, key, existing, write, '', existing.lockIndex);
  return true;
}

/** Releases a lock whose session was invalidated. */
export function releaseKey(change: Change, record: KvRecord): void {
  put(change, byteText(record.key), record, record, '', record.lockIndex);
}

export function deleteKey(change: Change, key: string): true {
  requireHome(change.tables, key);
  copyKey(change, key, undefined);
  return true;
}

/** Sets a key, or deletes it if `write` is undefined, wherever its home is. */
export function copyKey(change: Change, key: string, write: KvWrite | undefined): void {
  const bytes = byteText(key);
  const existing = change.tables.kv.get(bytes);
  if (write !== undefined) put(change, bytes, existing, write, existing?.session ?? '', 0);
  else if (existing !== undefined) {
    retainValue(change, bytes, existing, true);
    captureKey(change, bytes, existing, true);
    remove(change, bytes, existing);
    const Session = clusterLevel(change.tables) >= HISTORY_DETAIL_LEVEL ? existing.session : '';
    record(change, 'key', 'deleted', { Key: existing.key, Session }, existing.modifyIndex);
    addTombstone(change, bytes);
  }
}

/** @returns false when the key has another ModifyIndex; a missing key counts as deleted */
export function deleteKeyIfUnchanged(change: Change, key: string, modifyIndex: number): boolean {
  const existing = change.tables.kv.get(byteText(key));
  if (existing !== undefined && existing.modifyIndex !== modifyIndex) return false;
  return deleteKey(change, key);
}

/** Whether deleting the prefix has to retain so many values that it should run in steps. */
export function isLongTreeDelete(tables: Tables, prefix: string): boolean {
  const bytes = byteText(prefix);
  if (overlapping(tables, bytes).length > 0) return tables.kv.hasMoreThan(BULK_THRESHOLD, keysFrom(bytes));
  return undoState(tables) !== undefined && tables.kv.hasMoreThan(BULK_TOUCH_THRESHOLD, keysFrom(bytes));
}

/** Deletes all keys with the prefix. '' deletes every key. */
export function* deleteTree(change: Change, prefix: string): Steps<true> {
  const { tables, watches, index } = change;
  requireHomeOfTree(tables, prefix);
  const bytes = byteText(prefix);
  yield* retainTree(change, bytes);
  yield* captureTree(change, bytes);
  const tree = keysFrom(bytes);
  const before = tables.kv.snapshot();
  const Count = tables.kv.deleteRange(tree);
  if (Count === 0) return true;
  forgetHolders(tables, bytes, before, Count);
  raiseTable(tables, 'kvs', index);
  watches.touchRange(tree, before, Count, 'changed');
  record(change, 'key', 'deleted', { Key: intern(prefix), Detail: RECURSIVE_DELETE, Count });
  // The entry also appears in the history of keys under the prefix that did not exist.
  watches.touch(topic.history);
  // One tombstone covers the tree. Older ones under it must be removed: a list that found only such a
  // tombstone would report its index and go backwards, whereas an empty list reports the table index.
  removeTombstones(change, tree);
  if (prefix !== '') addTombstone(change, bytes);
  return true;
}

/** Removes deleted keys from the session index, iterating over the smaller of the two sets. */
function forgetHolders(
  { kvBySession }: Tables,
  prefix: string,
  deleted: MapSnapshot<KvRecord>,
  count: number,
): void {
  const forget = (key: string, { session }: KvRecord) => {
    if (session !== '') kvBySession.delete(compoundKey(session, key));
  };
  if (count < kvBySession.size) deleted.scanPrefix(prefix, (record, key) => forget(key, record));
  else
    for (const record of kvBySession.values()) {
      const key = byteText(record.key);
      if (key.startsWith(prefix)) forget(key, record);
    }
}

/** All keys that a session holds, ascending. */
export function lockedKeys(tables: Tables, session: string): KvRecord[] {
  return tables.kvBySession.values(keysUnder(session.toLowerCase()));
}

export function delayLock({ index, nowMs, onLockDelay, tables }: Change, key: string, delayMs: number): void {
  tables.lockDelays.set(byteText(key), { untilMs: nowMs + delayMs });
  onLockDelay?.(key, delayMs, index);
}

/** A remaining delay above the maximum means that the clock was set back, and is ignored. */
function isLockDelayed(tables: Tables, key: string, nowMs: number): boolean {
  const delay = tables.lockDelays.get(key);
  if (delay === undefined) return false;
  const leftMs = delay.untilMs - nowMs;
  return leftMs > 0 && leftMs <= MAX_LOCK_DELAY_MS;
}

/** Removes tombstones up to an index, and expired lock delays. */
export function reapTombstones(change: Change, upToIndex: number): void {
  const { tables, nowMs } = change;
  let newest = 0;
  let from: string | undefined;
  const removeUpTo = (to: string | undefined) => {
    if (from !== undefined) removeTombstones(change, { from, to });
    from = undefined;
  };
  tables.tombstones.snapshot().scan(ALL, (deletedAt, key) => {
    if (deletedAt > upToIndex) removeUpTo(key);
    else {
      from ??= key;
      newest = Math.max(newest, deletedAt);
    }
  });
  removeUpTo(undefined);
  if (newest > 0) raiseReaped(tables, newest);
  for (const [key, { untilMs }] of tables.lockDelays.snapshot().entries())
    if (untilMs <= nowMs || untilMs - nowMs > MAX_LOCK_DELAY_MS) tables.lockDelays.delete(key);
}

/** Puts a record into its table and index. */
export function storeKey(tables: Tables, key: string, record: KvRecord): void {
  tables.kv.set(key, record);
  if (record.session !== '') tables.kvBySession.set(compoundKey(record.session, key), record);
}

function put(
  change: Change,
  key: string,
  existing: KvRecord | undefined,
  write: KvWrite,
  session: string,
  lockIndex: number,
): void {
  const { tables, watches, index } = change;
  if (existing !== undefined && isSameWrite(existing, write, session, lockIndex)) return;
  if (existing !== undefined && existing.session !== '' && existing.session !== session) {
    tables.kvBySession.delete(compoundKey(existing.session, key));
  }
  if (existing !== undefined && !isSameValue(existing, write)) {
    retainValue(change, key, existing, false);
    captureKey(change, key, existing, false);
  }
  const Key = existing?.key ?? fromByteText(key);
  storeKey(tables, key, {
    key: Key,
    value: write.value,
    flags: write.flags,
    lockIndex,
    session,
    createIndex: existing?.createIndex ?? index,
    modifyIndex: index,
  });
  raiseTable(tables, 'kvs', index);
  const heldBefore = existing?.session ?? '';
  const Detail = session === heldBefore ? '' : session === '' ? 'unlocked' : 'locked';
  const action = existing === undefined ? 'created' : 'changed';
  record(change, 'key', action, { Key, Session: session, Detail }, existing?.modifyIndex);
  watches.touchKey(key);
}

function isSameWrite(existing: KvRecord, write: KvWrite, session: string, lockIndex: number): boolean {
  return existing.lockIndex === lockIndex && existing.session === session && isSameValue(existing, write);
}

function isSameValue(existing: KvRecord, write: KvWrite): boolean {
  return existing.flags === write.flags && isSamePacked(existing.value, write.value);
}

function remove({ tables, watches, index }: Change, key: string, record: KvRecord): void {
  tables.kv.delete(key);
  if (record.session !== '') tables.kvBySession.delete(compoundKey(record.session, key));
  raiseTable(tables, 'kvs', index);
  watches.touchKey(key);
}

/** Removes tombstones and invalidates cached lists, whose index must equal that of a fresh read. */
function removeTombstones({ tables, watches }: Change, range: KeyRange): void {
  const before = tables.tombstones.snapshot();
  const count = tables.tombstones.deleteRange(range);
  watches.touchRange(range, before, count, 'forgotten');
}

function addTombstone({ tables, index }: Change, key: string): void {
  tables.tombstones.set(key, index);
}
