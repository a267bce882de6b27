/** KV reads and their blocking-query indexes. */

import type { KvEntry } from '../../../shared/model/kv.ts';
import type { Lock } from '../../../shared/model/ui.ts';
import { LazyList } from '../../lib/lazy-list.ts';
import type { Steps } from '../../lib/steps.ts';
import { byteText, fromByteText, keysFrom } from '../collections/byte-text.ts';
import { packedLength, packedToBase64 } from '../collections/packed-bytes.ts';
import { type QueryResult, resultFrom } from '../query-result.ts';
import type { KvRecord } from '../records.ts';
import { reapedIndex, tableIndex } from '../table-indexes.ts';
import type { Tables } from '../tables.ts';
import { topic } from '../topics.ts';

/** The entry in a list of one; `[]` when the key is missing. */
export function keyEntry(tables: Tables, key: string): QueryResult<KvEntry[]> {
  const bytes = byteText(key);
  const record = tables.kv.get(bytes);
  return {
    value: record === undefined ? [] : [entryOf(record)],
    indexOf: (now) => record?.modifyIndex ?? tableIndex(now, 'kvs'),
    topics: [topic.kvKey(key)],
    weightBytes: record === undefined ? ENTRY_WEIGHT_BYTES : weightOf(record),
  };
}

/** All entries whose keys start with the prefix, ascending by bytes. */
export function* entriesUnder(tables: Tables, prefix: string): Steps<QueryResult<LazyList<KvEntry>>> {
  const records: KvRecord[] = [];
  let newest = 0;
  yield* tables.kv.scanInSteps(keysFrom(byteText(prefix)), (record) => {
    records.push(record);
    newest = Math.max(newest, record.modifyIndex);
  });
  return {
    value: LazyList.of(records, entryOf),
    ...(yield* changesUnder(tables, prefix, newest)),
    weightBytes: ENTRY_WEIGHT_BYTES + 8 * records.length,
  };
}

/**
 * Lists the keys with the prefix in byte order. With a separator, keys are truncated after its first
 * occurrence past the prefix and deduplicated.
 */
export function* keysStarting(
  tables: Tables,
  prefix: string,
  separator: string,
): Steps<QueryResult<string[]>> {
  const value: string[] = [];
  let newest = 0;
  let weightBytes = ENTRY_WEIGHT_BYTES;
  const prefixBytes = byteText(prefix);
  const separatorBytes = byteText(separator);
  let last: string | undefined;
  yield* tables.kv.scanInSteps(keysFrom(prefixBytes), (record, key) => {
    newest = Math.max(newest, record.modifyIndex);
    const end = separator === '' ? -1 : key.indexOf(separatorBytes, prefixBytes.length);
    const shown = end < 0 ? key : key.slice(0, end + separatorBytes.length);
    if (shown === last) return;
    last = shown;
    value.push(end < 0 ? record.key : fromByteText(shown));
    weightBytes += end < 0 ? 8 : 24 + shown.length;
  });
  return {
    value,
    ...(yield* changesUnder(tables, prefix, newest)),
    weightBytes,
  };
}

/** All keys that sessions hold, by session. */
export function heldKeys(tables: Tables): QueryResult<Lock[]> {
  const held = tables.kvBySession.values().map(({ key, session }) => ({ Key: key, Session: session }));
  return resultFrom(['kvs'], [topic.kvTree('')], held);
}

/** A key's stored record, or undefined if it is missing. */
export function keyRecord(tables: Tables, key: string): KvRecord | undefined {
  return tables.kv.get(byteText(key));
}

/**
 * The index and topics of a prefix query, from its entries and tombstones. A prefix with neither uses the
 * table index and wakes on changes in the nearest non-empty parent. Clients that watch folders sequentially
 * (Spring Cloud) rely on this; otherwise they would see changes to the next folder only after the wait times
 * out.
 */
function* changesUnder(
  tables: Tables,
  prefix: string,
  newestEntry: number,
): Steps<Pick<QueryResult<unknown>, 'indexOf' | 'topics'>> {
  const ofTable = { indexOf: (now: Tables) => tableIndex(now, 'kvs') };
  if (prefix === '') return { ...ofTable, topics: [topic.kvTree(prefix)] };
  let newest = newestEntry;
  yield* tables.tombstones.scanInSteps(keysFrom(byteText(prefix)), (deletedAt) => {
    newest = Math.max(newest, deletedAt);
  });
  return newest === 0
    ? { ...ofTable, topics: [topic.kvTree(nearestFolder(tables, prefix))] }
    : {
        indexOf: (now) => Math.max(newest, reapedIndex(now)),
        topics: [topic.kvTree(prefix)],
      };
}

const MAX_PARENT_DEPTH = 8;

/** The nearest non-empty parent folder, or '' for the root. */
function nearestFolder(tables: Tables, prefix: string): string {
  let folder = prefix;
  for (let up = 0; up < MAX_PARENT_DEPTH && folder !== ''; up++) {
    folder = folder.slice(0, folder.lastIndexOf('/', folder.length - 2) + 1);
    let isEmpty = true;
    tables.kv.scanPrefix(byteText(folder), () => {
      isEmpty = false;
      return false;
    });
    if (!isEmpty) return folder;
  }
  return '';
}

/** The wire form of a record; its value is re-encoded on every call. */
export function entryOf(record: KvRecord): KvEntry {
  return {
    LockIndex: record.lockIndex,
    Key: record.key,
    Flags: record.flags,
    Value: packedLength(record.value) === 0 ? null : packedToBase64(record.value),
    ...(record.session === '' ? {} : { Session: record.session }),
    CreateIndex: record.createIndex,
    ModifyIndex: record.modifyIndex,
  };
}

const ENTRY_WEIGHT_BYTES = 160;

function weightOf(record: KvRecord): number {
  return ENTRY_WEIGHT_BYTES + Math.ceil(packedLength(record.value) * 1.34);
}
