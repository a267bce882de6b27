/** KV reads and their blocking-query indexes. */

import type { KvEntry } from '../../../shared/model/kv.ts';
import type { Lock } from '../../../shared/model/ui.ts';
import { withLazyValue } from '../../lib/kv-values.ts';
import { LazyList } from '../../lib/lazy-list.ts';
import type { Steps } from '../../lib/steps.ts';
import { byteText, fromByteText, keysFrom } from '../collections/byte-text.ts';
import type { KeyRange } from '../collections/ordered-map.ts';
import { packedLength, packedToBase64 } from '../collections/packed-bytes.ts';
import { type QueryResult, resultFrom } from '../query-result.ts';
import type { KvRecord } from '../records.ts';
import { reapedIndex, tableIndex } from '../table-indexes.ts';
import type { Tables } from '../tables.ts';
import { topic } from '../topics.ts';

/** The entry in a list of one; `[]` when the key is missing. */
export function keyEntry(tables: Tables, key: string): QueryResult<KvEntry[] | LazyList<KvEntry>> {
  const bytes = byteText(key);
  const record = tables.kv.get(bytes);
  return {
    value: record === undefined ? [] : listOfOne(record),
    indexOf: (now) => record?.modifyIndex ?? tableIndex(now, 'kvs'),
    topics: [topic.kvKey(key)],
    weightBytes: record === undefined ? ENTRY_WEIGHT_BYTES : weightOf(record),
  };
}

/** A reader of the raw value needs no base64. JSON is rendered from a plain entry, which is twice as fast. */
function listOfOne(record: KvRecord): KvEntry[] | LazyList<KvEntry> {
  const { value } = record;
  if (typeof value === 'string') return [entryOf(record)];
  // A new view, because a body's gzip copy and digest are cached for as long as the body object lives.
  const lazy = withLazyValue(entryOf({ ...record, value: '' }), value.subarray());
  return LazyList.of([record], entryOf, { all: [lazy] });
}

/** Sorts after every byte of UTF-8, so a prefix followed by it is the end of the keys with that prefix. */
const LAST_BYTE = '\xff';

/** The caller's read permissions for keys. */
export interface KeyAccess {
  canRead(key: string): boolean;
  /** `canRead` is the same for two keys with this prefix if the same of these rules match them. */
  rulesUnder(prefix: string): readonly { readonly name: string; readonly isPrefix: boolean }[];
}

/** All entries whose keys start with the prefix, ascending by bytes. */
export function* entriesUnder(
  tables: Tables,
  prefix: string,
  access?: KeyAccess,
): Steps<QueryResult<LazyList<KvEntry>>> {
  const records: KvRecord[] = [];
  const found = yield* scanUnder(tables, prefix, access, (record) => records.push(record));
  return {
    ...found,
    value: LazyList.of(records, entryOf, { sizeOf: weightOf }),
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
  access?: KeyAccess,
): Steps<QueryResult<string[]>> {
  const value: string[] = [];
  let weightBytes = ENTRY_WEIGHT_BYTES;
  const prefixBytes = byteText(prefix);
  const separatorBytes = byteText(separator);
  let folderEnd = '';
  const found = yield* scanUnder(tables, prefix, access, (record, key) => {
    if (folderEnd !== '' && key < folderEnd) return;
    const end = separator === '' ? -1 : key.indexOf(separatorBytes, prefixBytes.length);
    const folder = end < 0 ? undefined : key.slice(0, end + separatorBytes.length);
    // Comparing with the folder's end takes half the time of `startsWith`.
    folderEnd = folder === undefined ? '' : [folder, LAST_BYTE].join('');
    value.push(folder === undefined ? record.key : fromByteText(folder));
    weightBytes += folder === undefined ? 8 : 24 + folder.length;
  });
  return { ...found, value, weightBytes };
}

/** Visits the readable entries. As in Consul, the index covers the others too. */
function* scanUnder(
  tables: Tables,
  prefix: string,
  access: KeyAccess | undefined,
  visit: (record: KvRecord, keyBytes: string) => unknown,
): Steps<Omit<QueryResult<unknown>, 'value'>> {
  let [newest, isFiltered] = [0, false];
  const uniform = access && rangesOfEqualAccess(prefix, access);
  for (const range of uniform ?? [keysFrom(byteText(prefix))]) {
    let isReadable: boolean | undefined;
    yield* tables.kv.scanInSteps(range, (record, key) => {
      if (record.modifyIndex > newest) newest = record.modifyIndex;
      if (isReadable === undefined || uniform === undefined) isReadable = access?.canRead(record.key) ?? true;
      if (isReadable) visit(record, key);
      else isFiltered = true;
    });
  }
  return { ...(yield* changesUnder(tables, prefix, newest)), isFiltered };
}

/** Each range costs a search of the table, even if it is empty. */
const MAX_SPLITTING_RULES = 64;
/** Rules match text, and ranges bytes. The two disagree on lone surrogates, which are stored as U+FFFD. */
const AMBIGUOUS_IN_BYTES = /[\p{Surrogate}\ufffd]/u;

/** Splits the keys with the prefix where a rule begins or ends. @returns undefined if each key must be checked */
function rangesOfEqualAccess(prefix: string, access: KeyAccess): KeyRange[] | undefined {
  const rules = [{ name: prefix, isPrefix: true }, ...access.rulesUnder(prefix)];
  if (rules.length > MAX_SPLITTING_RULES || rules.some(({ name }) => AMBIGUOUS_IN_BYTES.test(name)))
    return undefined;
  const bounds = rules.flatMap(({ isPrefix, name }) => {
    const from = byteText(name);
    return [from, from + (isPrefix ? LAST_BYTE : '\0')];
  });
  const sorted = [...new Set(bounds)].sort();
  return sorted.slice(0, -1).map((from, at) => ({ from, to: sorted[at + 1] }));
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
  const {
    createIndex: CreateIndex,
    flags: Flags,
    key: Key,
    lockIndex: LockIndex,
    modifyIndex: ModifyIndex,
  } = record;
  const Value = packedToBase64(record.value) || null;
  // A spread in the middle of a literal is several times slower.
  return record.session === ''
    ? { LockIndex, Key, Flags, Value, CreateIndex, ModifyIndex }
    : { LockIndex, Key, Flags, Value, Session: record.session, CreateIndex, ModifyIndex };
}

const ENTRY_WEIGHT_BYTES = 160;

function weightOf(record: KvRecord): number {
  return ENTRY_WEIGHT_BYTES + record.key.length + Math.ceil(packedLength(record.value) * 1.34);
}
