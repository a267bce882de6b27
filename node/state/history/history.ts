/**
 * The history of recent changes and their authors. It is recorded during apply, bounded in bytes and
 * identical on all servers.
 *
 * Each mutation records its own entry, because only the mutation knows whether anything changed. Queries watch the topics of
 * the underlying resources, so a write need not notify a topic of the history.
 */

import { isSameData } from '../../../shared/collections/same-data.ts';
import { formatIp, parseIp } from '../../../shared/formats/ip.ts';
import { isEmptyJson } from '../../../shared/formats/json.ts';
import type { AclToken } from '../../../shared/model/acl.ts';
import {
  HISTORY_ADDRESS_LEVEL,
  HISTORY_DETAIL_LEVEL,
  HISTORY_KINDS,
  type HistoryEntry,
  type HistoryKind,
} from '../../../shared/model/history.ts';
import type { Change } from '../change.ts';
import { clusterLevel } from '../cluster-level.ts';
import { nameKey } from '../collections/byte-text.ts';
import { intern, internDeep } from '../collections/interning.ts';
import type { MapSnapshot } from '../collections/ordered-map.ts';
import type { HistoryChunk, HistoryRecord, StoredHistoryEntry } from '../records.ts';
import type { Tables } from '../tables.ts';
import { topic } from '../topics.ts';

/** The entry fields supplied by the caller of `record`. `By` defaults to the owner of the change's token. */
export type HistoryFields = Partial<
  Omit<StoredHistoryEntry, 'Accessor' | 'Action' | 'Caller' | 'FirstTimeMs' | 'Index' | 'TimeMs'>
>;

const EMPTY_HISTORY: HistoryRecord = {
  chunks: [],
  chunkBytes: 0,
  recent: [],
  count: 0,
  recentBytes: 0,
  hasRepeats: false,
  droppedIndex: 0,
};
const MAX_RECENT = 256;
const MAX_RECENT_BYTES = 64 * 1024;
/** Estimated size of an entry, excluding its variable-length strings. */
const ENTRY_BYTES = 200;
const MAX_DETAIL_LENGTH = 200;
/** Changes to one key within the same window are merged into one entry. */
const MERGED_MS = 60_000;

/** Marks a recursive delete of the prefix `Key`. */
export const RECURSIVE_DELETE = 'with all below';

const LIMIT = 'bytes';

/** The history's size limit in bytes. 0 disables it. */
function historyLimit(tables: Tables): number {
  return tables.historyLimit.get(LIMIT) ?? 0;
}

/**
 * Records a new leader.
 *
 * @param limitBytes the new size limit of the history
 */
export function recordLeader(change: Change, node: string, limitBytes: number): void {
  const { tables, watches } = change;
  const before = tables.history.get('leader');
  const From = before?.recent[before.count - 1]?.To ?? '';
  tables.historyLimit.set(LIMIT, limitBytes);
  if (limitBytes === 0) tables.history.clear();
  record(change, 'leader', 'changed', { Node: node, From, To: node });
  dropOldest(change);
  watches.touch(topic.leader);
}

/**
 * Records a change. The caller must touch the topics that `history-queries` watches for this kind.
 *
 * @param lastIndex the index of the previous change to the same key
 */
export function record(
  change: Change,
  kind: HistoryKind,
  action: HistoryEntry['Action'],
  fields: HistoryFields,
  lastIndex = 0,
): void {
  const { by, caller, index, nowMs, tables } = change;
  if (historyLimit(tables) === 0 || change.moving?.has(nameKey(fields.ServiceID ?? ''))) return;
  const entry: { -readonly [Name in keyof StoredHistoryEntry]: StoredHistoryEntry[Name] } = {
    Index: index,
    TimeMs: nowMs,
    Action: action,
    Key: fields.Key ?? '',
    Session: fields.Session ?? '',
    Node: fields.Node ?? '',
    Service: fields.Service ?? '',
    ServiceID: fields.ServiceID ?? '',
    CheckID: fields.CheckID ?? '',
    From: fields.From ?? '',
    To: fields.To ?? '',
    Detail: fields.Detail ?? '',
    Count: fields.Count ?? 0,
    Accessor: by,
    By: fields.By ?? (by === '' ? '' : authorOf(tables, by)),
    ...(fields.FromAddress && { FromAddress: fields.FromAddress, ToAddress: fields.ToAddress ?? '' }),
    ...(fields.IsRequested && clusterLevel(tables) >= 7 && { IsRequested: true }),
    ...(fields.Origin && clusterLevel(tables) >= 7 && { Origin: fields.Origin }),
  };
  if (clusterLevel(tables) >= HISTORY_ADDRESS_LEVEL) {
    if (caller) entry.Caller = caller;
    if (fields.Address) entry.Address = storedAddress(fields.Address);
    if (fields.FormerService) entry.FormerService = fields.FormerService;
    const former = storedAddress(fields.FormerAddress ?? '');
    if (former !== '' && former !== entry.Address && !fields.FromAddress) entry.FormerAddress = former;
  }
  const before = tables.history.get(kind) ?? { ...EMPTY_HISTORY, recent: [] };
  before.recent[before.count] = entry;
  const after: HistoryRecord = {
    chunks: before.chunks,
    chunkBytes: before.chunkBytes,
    recent: before.recent,
    count: before.count + 1,
    recentBytes: before.recentBytes + bytesOf(entry),
    hasRepeats: before.hasRepeats || lastIndex >= (before.recent[0]?.Index ?? index),
    droppedIndex: before.droppedIndex,
  };
  const isFull = after.count >= MAX_RECENT || after.recentBytes >= recentLimit(tables);
  tables.history.set(kind, isFull ? compacted(after, tables) : after);
  if (isFull) dropOldest(change);
}

/** Gives an IPv6 address the one spelling by which a search finds it. */
export function storedAddress(address: string): string {
  const bytes = address.includes(':') ? parseIp(address) : undefined;
  return firstLineOf(bytes === undefined ? address : formatIp(bytes));
}

export function authorOf(tables: Tables, accessor: string): string {
  return ownerOf(tables, tables.aclTokens.get(accessor.toLowerCase()));
}

/** The person who signed in for a token, or else its description. */
export function ownerOf(tables: Tables, token: AclToken | undefined): string {
  const author = userOf(tables, token) ?? token?.Description ?? '';
  return author.length > MAX_DETAIL_LENGTH ? firstLineOf(author) : author;
}

/** A secondary datacenter can hold a replicated token with a user before all its servers know that field. */
export function userOf(tables: Tables, token: Pick<AclToken, 'User'> | undefined): string | undefined {
  return token?.User !== undefined && clusterLevel(tables) >= 4 ? token.User : undefined;
}

/** Returns a copy of the first line, truncated if it is long. */
export function firstLineOf(text: string): string {
  if (text === '') return '';
  const rest = text.trimStart();
  const end = rest.indexOf('\n');
  const line = (end < 0 ? rest : rest.slice(0, end)).trimEnd();
  return intern(
    line.length > MAX_DETAIL_LENGTH ? `${line.slice(0, MAX_DETAIL_LENGTH - 1).toWellFormed()}…` : line,
  );
}

/** Lists the names of the changed fields, or '' for a new object. */
export function changedFields<T extends object>(
  before: T | undefined,
  after: T,
  isSame = isSameData,
): string {
  if (before === undefined) return '';
  const names = new Set([...Object.keys(before), ...Object.keys(after)]) as Set<keyof T & string>;
  names.delete('ModifyIndex' as keyof T & string);
  return firstLineOf([...names].filter((name) => !isSame(before[name], after[name])).join(', '));
}

/** Like `changedFields`, but an absent list or map equals an empty one. */
export function changedContent<T extends object>(tables: Tables, before: T | undefined, after: T): string {
  const ignoresEmpty = clusterLevel(tables) >= HISTORY_DETAIL_LEVEL;
  return changedFields(
    before,
    after,
    (a, b) => isSameData(a, b) || (ignoresEmpty && isEmptyJson(a) && isEmptyJson(b)),
  );
}

/**
 * The size at which a kind's recent entries are packed into a chunk. Together the kinds get at most half the
 * limit.
 */
function recentLimit(tables: Tables): number {
  return Math.min(MAX_RECENT_BYTES, historyLimit(tables) / (2 * HISTORY_KINDS.length));
}

function bytesOf({
  Address = '',
  By,
  Caller = '',
  CheckID,
  Detail,
  FormerAddress = '',
  FormerService = '',
  FromAddress = '',
  Key,
  Node,
  Service,
  ServiceID,
  ToAddress = '',
}: StoredHistoryEntry): number {
  const names =
    Key.length + Node.length + Service.length + FormerService.length + ServiceID.length + CheckID.length;
  const addresses =
    Address.length + Caller.length + FormerAddress.length + FromAddress.length + ToAddress.length;
  return ENTRY_BYTES + names + addresses + Detail.length + By.length;
}

/** Makes a chunk of the recent entries, unless merging them is enough. */
function compacted(full: HistoryRecord, tables: Tables): HistoryRecord {
  const merged = recentEntries(full);
  const entries = clusterLevel(tables) >= 4 ? merged : merged.map(({ FirstTimeMs: _, ...entry }) => entry);
  const recentBytes = entries.reduce((sum, entry) => sum + bytesOf(entry), 0);
  if (entries.length <= MAX_RECENT / 2 && recentBytes <= recentLimit(tables) / 2)
    return { ...full, recent: entries, count: entries.length, recentBytes, hasRepeats: false };
  const chunk: HistoryChunk = {
    json: jsonOf(entries),
    newestIndex: full.recent[full.count - 1]?.Index ?? 0,
    sinceMs: Math.min(...entries.map(firstTimeMs)),
    untilMs: Math.max(...entries.map(({ TimeMs }) => TimeMs)),
  };
  return {
    ...EMPTY_HISTORY,
    recent: [],
    chunks: [...full.chunks, chunk],
    chunkBytes: full.chunkBytes + sizeOf(chunk),
    droppedIndex: full.droppedIndex,
  };
}

/**
 * Returns the entries oldest first, merging repeats so that a counter or busy lock does not evict the history
 * of other keys.
 */
export function recentEntries({ count, hasRepeats, recent }: HistoryRecord): StoredHistoryEntry[] {
  if (!hasRepeats) return recent.slice(0, count);
  const newestFirst: StoredHistoryEntry[] = [];
  const places = { created: new Map<string, number>(), changed: new Map(), deleted: new Map() };
  for (let i = count - 1; i >= 0; i--) {
    const entry = recent[i] as StoredHistoryEntry;
    // Callers that take turns at one key get one entry each.
    const name = entry.Caller ? `${entry.Caller}\n${entry.Key}` : entry.Key;
    const place = places[entry.Action].get(name) ?? -1;
    const newer = newestFirst[place];
    if (newer !== undefined && isRepeat(entry, newer))
      newestFirst[place] = {
        ...newer,
        Count: (newer.Count || 1) + (entry.Count || 1),
        FirstTimeMs: firstTimeMs(entry),
      };
    else places[entry.Action].set(name, newestFirst.push(entry) - 1);
  }
  return newestFirst.reverse();
}

export function firstTimeMs({ FirstTimeMs, TimeMs }: StoredHistoryEntry): number {
  return FirstTimeMs || TimeMs;
}

function isRepeat(entry: StoredHistoryEntry, newer: StoredHistoryEntry): boolean {
  return (
    Math.floor(entry.TimeMs / MERGED_MS) === Math.floor(newer.TimeMs / MERGED_MS) &&
    entry.Accessor === newer.Accessor &&
    entry.Caller === newer.Caller &&
    (entry.Detail === RECURSIVE_DELETE) === (newer.Detail === RECURSIVE_DELETE)
  );
}

/** Evicts from the largest kind first, so that a busy kind cannot displace the others. */
function dropOldest({ tables, watches }: Pick<Change, 'tables' | 'watches'>): void {
  const room = historyLimit(tables) - HISTORY_KINDS.length * recentLimit(tables);
  for (;;) {
    const sizes = HISTORY_KINDS.map((kind) => tables.history.get(kind)?.chunkBytes ?? 0);
    if (sizes.reduce((sum, size) => sum + size) <= room) return;
    const greatest = HISTORY_KINDS[sizes.indexOf(Math.max(...sizes))] as HistoryKind;
    const before = tables.history.get(greatest);
    const oldest = before?.chunks[0];
    if (before === undefined || oldest === undefined)
      throw new Error('state: history of no entries has a size');
    tables.history.set(greatest, {
      ...before,
      chunks: before.chunks.slice(1),
      chunkBytes: before.chunkBytes - sizeOf(oldest),
      droppedIndex: oldest.newestIndex,
    });
    watches.touch(topic.history);
  }
}

/** In-memory size. V8 uses two bytes per character if any character is outside Latin-1. */
function sizeOf({ json }: HistoryChunk): number {
  return ENTRY_BYTES + json.length * (/[^\0-\xff]/.test(json) ? 2 : 1);
}

/**
 * Preserves the current history across a snapshot restore, since the changes that led to the restore matter
 * more than the archived ones.
 */
export function keepHistory(from: Tables, to: Tables): void {
  to.history.clear();
  to.historyLimit.set(LIMIT, historyLimit(from));
  for (const [kind, retained] of from.history.entries()) to.history.set(kind, retained);
}

/** Snapshot rows: one per chunk of a kind, then one with its remaining fields. */
export function* historyRows(
  history: MapSnapshot<HistoryRecord>,
): Generator<readonly [string, HistoryRecord]> {
  for (const [kind, record] of history.entries()) {
    for (const chunk of record.chunks) yield [kind, { ...EMPTY_HISTORY, chunks: [chunk] }];
    yield [kind, { ...record, chunks: [], recent: record.recent.slice(0, record.count) }];
  }
}

export function loadHistory({ history }: Tables, [kind, row]: readonly [string, HistoryRecord]): void {
  const more = internDeep(row);
  history.set(intern(kind), { ...more, chunks: [...(history.get(kind)?.chunks ?? []), ...more.chunks] });
}

const FIELDS = {
  Index: 0,
  TimeMs: 0,
  Action: 'changed',
  Key: '',
  Session: '',
  Node: '',
  Service: '',
  ServiceID: '',
  CheckID: '',
  From: '',
  To: '',
  Detail: '',
  Count: 0,
  FirstTimeMs: 0,
  FromAddress: '',
  ToAddress: '',
  Accessor: '',
  By: '',
  IsRequested: false,
  Origin: '',
  Address: '',
  FormerAddress: '',
  Caller: '',
  FormerService: '',
} as const satisfies StoredHistoryEntry;
const NAMES = Object.keys(FIELDS) as (keyof StoredHistoryEntry)[];

/** Columnar layout: each field is one shared value or a list, and is omitted if empty in all entries. */
type Columns = { readonly length: number } & Partial<Record<keyof StoredHistoryEntry, unknown>>;

function jsonOf(entries: readonly StoredHistoryEntry[]): string {
  const columns: Record<string, unknown> = { length: entries.length };
  for (const name of NAMES) {
    const values = entries.map((entry) => entry[name] ?? FIELDS[name]);
    const [first] = values;
    if (values.some((value) => value !== first)) columns[name] = values;
    else if (first) columns[name] = first;
  }
  return JSON.stringify(columns);
}

/** Decodes a chunk's entries, oldest first. */
export function entriesOf({ json }: HistoryChunk): StoredHistoryEntry[] {
  // The JSON was produced by `jsonOf`.
  const { length, ...columns } = JSON.parse(json) as Columns;
  const given = Object.entries(columns);
  return Array.from({ length }, (_, i) => {
    const entry: Record<string, unknown> = { ...FIELDS };
    for (const [name, values] of given) entry[name] = Array.isArray(values) ? values[i] : values;
    return entry as unknown as StoredHistoryEntry;
  });
}
