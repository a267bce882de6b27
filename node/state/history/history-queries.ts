/** Queries the change history. */

import { hostIn, isRestoreEntry } from '../../../shared/health/history-description.ts';
import { historyFilter } from '../../../shared/health/history-filter.ts';
import {
  HISTORY_CURSOR,
  HISTORY_KINDS,
  HistoryEntry,
  type HistoryKind,
  type HistoryPage,
  type HistorySearch,
  VIA,
} from '../../../shared/model/history.ts';
import type { Steps } from '../../lib/steps.ts';
import { nameKey } from '../collections/byte-text.ts';
import type { QueryResult } from '../query-result.ts';
import type { HistoryChunk, HistoryRecord, StoredHistoryEntry } from '../records.ts';
import type { Tables } from '../tables.ts';
import { type Topic, topic } from '../topics.ts';
import { entriesOf, firstTimeMs, RECURSIVE_DELETE, recentEntries, storedAddress } from './history.ts';

/** A page ends after this many entries that its reader may not see, which bounds its cost. */
const MAX_HIDDEN = 10_000;

/**
 * Returns a page of matching entries, newest first. Entries of one command are ordered by kind. A search for a term
 * or text also lists the snapshot restores that follow a match.
 *
 * @param visible returns what the reader may see of an entry
 */
export function* recentChanges(
  tables: Tables,
  query: HistorySearch,
  visible?: (entry: HistoryEntry) => HistoryEntry | undefined,
): Steps<QueryResult<HistoryPage>> {
  const kinds = HISTORY_KINDS.filter((kind) => isRequested(kind, query));
  const [maxIndex = Number.POSITIVE_INFINITY, firstKind = 0, skipped = 0] =
    HISTORY_CURSOR.exec(query.cursor)?.slice(1).map(Number) ?? [];
  const sources = kinds.flatMap((kind) => {
    const record = tables.history.get(kind);
    const newest = HISTORY_KINDS.indexOf(kind) < firstKind ? maxIndex - 1 : maxIndex;
    return record === undefined ? [] : [new Source(kind, record, query, newest)];
  });
  const value: HistoryPage = { Entries: [] };
  // Whether hidden entries match a term would disclose them, one guess at a time.
  const isSearch = query.term !== '' || query.text !== undefined;
  const isGuess = visible !== undefined && isSearch;
  let [newestIndex, hidden, group, place] = [0, 0, '', 0];
  const host = storedAddress(hostIn(query.term));
  const hasText = historyFilter(query.text ?? '');
  const isMatch = (entry: HistoryEntry) =>
    (query.term === '' || isOfInstance(entry, query.term, host)) && (!query.text || hasText(entry));
  /** The newest match before the last restore that was seen, or 0. */
  let matchIndex = Number.POSITIVE_INFINITY;
  for (;;) {
    for (const source of sources) if (source.index === 0) yield* source.fill();
    const found = sources
      .reduce<Source | undefined>(
        (best, source) => (source.index > (best?.index ?? 0) ? source : best),
        undefined,
      )
      ?.take();
    if (found === undefined) break;
    let entry = visible ? visible(found) : found;
    if (isSearch && isRestoreEntry(found) && !(entry && isMatch(entry))) {
      if (matchIndex >= found.Index) matchIndex = yield* matchBefore(found.Index, tables, query, visible);
      if (matchIndex === 0) continue;
    } else if (isGuess && entry && !isMatch(entry)) {
      // It matched by a former name or an author that the reader may not see.
      entry = undefined;
    }
    if (entry !== undefined || !isGuess) newestIndex ||= found.Index;
    const own = `${found.Index}-${HISTORY_KINDS.indexOf(found.Kind)}`;
    const isFirst = own !== group;
    if (isFirst) [group, place] = [own, 0];
    // A later write can merge a key's entry out of its command, which would shift the places of the others.
    const isFull =
      entry !== undefined && value.Entries.length >= query.limit && (isFirst || found.Kind !== 'key');
    if (isFull || (isFirst && hidden >= MAX_HIDDEN)) {
      value.Next = `${group}-${place}`;
      break;
    }
    if (entry === undefined) hidden++;
    else if (place++ >= skipped || group !== `${maxIndex}-${firstKind}`) value.Entries.push(entry);
  }
  return {
    value,
    indexOf: (now) =>
      Math.max(1, newestIndex, ...kinds.map((kind) => now.history.get(kind)?.droppedIndex ?? 0)),
    // A blocking query needs at least one topic, even if no kind can match.
    topics: [topic.leader, ...kinds.flatMap((kind) => topicsOf(kind, query))],
    unwatched: [topic.history],
    isFiltered: hidden > 0 || isGuess,
    weightBytes: 512 + value.Entries.length * 400,
  };
}

/** The index of the newest visible match before `index`, or 0. */
function* matchBefore(
  index: number,
  tables: Tables,
  query: HistorySearch,
  visible?: (entry: HistoryEntry) => HistoryEntry | undefined,
): Steps<number> {
  const kinds: HistoryKind[] = ['health', 'service', 'node', 'key', 'session', 'acl'];
  const older = { ...query, kinds, sinceMs: 0, limit: 1, cursor: `${index - 1}-0-0` };
  return (yield* recentChanges(tables, older, visible)).value.Entries[0]?.Index ?? 0;
}

/** In schema order. */
const OPTIONAL = Object.keys(HistoryEntry.fields).slice(4) as Exclude<
  keyof HistoryEntry,
  'Action' | 'Index' | 'Kind' | 'Time'
>[];

const ACL_TABLES = [
  'acl-tokens',
  'acl-policies',
  'acl-roles',
  'acl-auth-methods',
  'acl-binding-rules',
] as const;

/** The filters that apply to each kind. */
const NAMED_BY: Readonly<Record<HistoryKind, readonly ('key' | 'node' | 'service' | 'term')[]>> = {
  health: ['node', 'service', 'term'],
  service: ['node', 'service', 'term'],
  node: ['node', 'term'],
  key: ['key'],
  session: ['node'],
  leader: ['node'],
  config: ['key', 'service', 'term'],
  acl: ['key'],
};

function isRequested(kind: HistoryKind, query: HistorySearch): boolean {
  const { kinds } = query;
  const isNamed = (['key', 'node', 'service', 'term'] as const).every(
    (name) => query[name] === '' || NAMED_BY[kind].includes(name),
  );
  return isNamed && (kinds.length === 0 || kinds.includes(kind));
}

/** The narrowest topics that are touched by every new matching entry of this kind. */
function topicsOf(kind: HistoryKind, { key, node, service }: HistorySearch): readonly Topic[] {
  switch (kind) {
    case 'health':
      if (service !== '') return [topic.serviceHealth(service)];
      return [node === '' ? topic.checksInState('any') : topic.nodeChecks(node)];
    case 'service':
      if (service !== '') return [topic.service(service)];
      return [node === '' ? topic.services : topic.node(node)];
    case 'node':
      return [node === '' ? topic.nodes : topic.node(node)];
    case 'session':
      return [node === '' ? topic.sessions : topic.nodeSessions(node)];
    case 'leader':
      return [topic.leader];
    case 'key':
      return [key === '' || key.endsWith('/') ? topic.kvTree(key) : topic.kvKey(key)];
    case 'config':
      return [topic.configEntries, topic.queries, topic.autopilot, topic.authority];
    case 'acl':
      return ACL_TABLES.map(topic.acl);
    default:
      return kind satisfies never;
  }
}

/**
 * Iterates over the matching entries of one kind, newest first. Invariant: the next entry, if any, is last in
 * `#found`.
 */
class Source {
  readonly #kind: HistoryKind;
  readonly #record: HistoryRecord;
  readonly #query: HistorySearch;
  readonly #maxIndex: number;
  /** The address that the term may be. */
  readonly #host: string;
  readonly #hasText: (entry: HistoryEntry) => boolean;
  #chunksLeft: number;
  #found: StoredHistoryEntry[];

  constructor(kind: HistoryKind, record: HistoryRecord, query: HistorySearch, maxIndex: number) {
    this.#kind = kind;
    this.#maxIndex = maxIndex;
    this.#host = storedAddress(hostIn(query.term));
    this.#hasText = historyFilter(query.text ?? '');
    this.#record = record;
    this.#query = query;
    this.#chunksLeft = record.chunks.length;
    this.#found = recentEntries(record).filter((entry) => this.#matches(entry) && this.#matchesText(entry));
  }

  /** The next entry's index, or 0 if there is none. */
  get index(): number {
    return this.#found.at(-1)?.Index ?? 0;
  }

  /** Decodes older chunks until a matching entry is found. */
  *fill(): Steps<void> {
    const { key, service, sinceMs, term } = this.#query;
    const untilMs = this.#query.untilMs || Number.POSITIVE_INFINITY;
    const named = JSON.stringify(key).slice(1, -1);
    const names = (
      term === '' ? [service] : [term, this.#host, ...(this.#kind === 'config' ? ['snapshot'] : [])]
    ).map((name) => JSON.stringify(name.toLowerCase()));
    while (this.#found.length === 0 && this.#chunksLeft > 0) {
      const chunk = this.#record.chunks[--this.#chunksLeft];
      if (chunk === undefined || chunk.untilMs < sinceMs || chunk.sinceMs > untilMs) continue;
      if ((this.#record.chunks[this.#chunksLeft - 1]?.newestIndex ?? 0) > this.#maxIndex) continue;
      // A substring test is much faster than parsing a chunk without matches.
      if (!chunk.json.includes(named) && !chunk.json.includes(RECURSIVE_DELETE)) continue;
      if (term + service === '' || mayName(chunk, names))
        this.#found = this.#withText(chunk).filter(this.#matches);
      yield;
    }
  }

  take(): HistoryEntry {
    return this.#entryOf(this.#found.pop() as StoredHistoryEntry);
  }

  #withText(chunk: HistoryChunk): StoredHistoryEntry[] {
    const { text } = this.#query;
    if (text === undefined) return entriesOf(chunk);
    const missed = textMisses.get(chunk) ?? [];
    if (missed.includes(text)) return [];
    const found = entriesOf(chunk).filter((entry) => this.#matchesText(entry));
    if (found.length === 0) textMisses.set(chunk, [text, ...missed].slice(0, MAX_TEXT_MISSES));
    return found;
  }

  #matchesText(entry: StoredHistoryEntry): boolean {
    return (
      !this.#query.text ||
      isRestoreEntry({ Kind: this.#kind, Key: entry.Key }) ||
      this.#hasText(this.#entryOf(entry))
    );
  }

  #entryOf(found: StoredHistoryEntry): HistoryEntry {
    const { Action, FirstTimeMs, Index, TimeMs } = found;
    const entry = { Index, Time: new Date(TimeMs).toISOString(), Kind: this.#kind, Action };
    const [Caller, Via] = found.Caller?.split(VIA) ?? [];
    const derived = { Caller, Via, FirstTime: FirstTimeMs && new Date(FirstTimeMs).toISOString() };
    for (const name of OPTIONAL) {
      const value = name === 'Caller' || name === 'Via' || name === 'FirstTime' ? derived[name] : found[name];
      if (value) (entry as Record<string, unknown>)[name] = value;
    }
    return entry;
  }

  readonly #matches = (entry: StoredHistoryEntry): boolean => {
    const { key, node, service, sinceMs, term, untilMs } = this.#query;
    return (
      entry.Index <= this.#maxIndex &&
      (term === '' ||
        isOfInstance(entry, term, this.#host) ||
        isRestoreEntry({ Kind: this.#kind, Key: entry.Key })) &&
      entry.TimeMs >= sinceMs &&
      (untilMs === 0 || firstTimeMs(entry) <= untilMs) &&
      (service === '' || isSameName(entry.Service, service)) &&
      (node === '' ||
        isSameName(entry.Node, node) ||
        (this.#kind === 'service' && isSameName(entry.From, node))) &&
      (key === '' || isOfKey(entry, key))
    );
  };
}

/** The last names that each chunk did not have, since a blocking query repeats its search after every change. */
const misses = new WeakMap<HistoryChunk, readonly string[]>();
const MAX_MISS_LENGTH = 256;
/** The same for texts. */
const textMisses = new WeakMap<HistoryChunk, readonly string[]>();
const MAX_TEXT_MISSES = 4;

/** @param names JSON strings in lower case */
function mayName(chunk: HistoryChunk, names: readonly string[]): boolean {
  if (names.every((name) => misses.get(chunk)?.includes(name))) return false;
  const json = chunk.json.toLowerCase();
  if (names.some((name) => json.includes(name))) return true;
  if (names.every(({ length }) => length <= MAX_MISS_LENGTH)) misses.set(chunk, names);
  return false;
}

/** Never compares the caller's address, which not every reader may see. */
function isOfInstance(entry: HistoryEntry | StoredHistoryEntry, term: string, host: string): boolean {
  const { Address = '', FormerAddress = '', FromAddress = '', ToAddress = '' } = entry;
  return (
    [entry.Service, entry.FormerService, entry.ServiceID].some((name = '') => isSameName(name, term)) ||
    [Address, FormerAddress, FromAddress, ToAddress].some(
      (address) => address !== '' && isSameName(address, host),
    )
  );
}

function isSameName(a: string, b: string): boolean {
  return a === b || (a.length === b.length && nameKey(a) === nameKey(b));
}

function isOfKey({ Detail, Key }: StoredHistoryEntry, key: string): boolean {
  if (Key === key || (key.endsWith('/') && Key.startsWith(key))) return true;
  return Detail === RECURSIVE_DELETE && key.startsWith(Key);
}
