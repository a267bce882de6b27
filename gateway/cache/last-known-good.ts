/** Stores the last successful response to each read, for use during an outage. */

import { LruCache } from '../../shared/collections/lru-cache.ts';
import type { Clock } from '../../shared/env.ts';
import { collect, concatChunks } from '../../shared/http/body.ts';
import {
  type BufferedResponse,
  discard,
  EMPTY,
  headerOf,
  isBuffered,
  isRecord,
  type ParsedList,
  parseJson,
  type UpstreamResponse,
  withoutHeaders,
} from '../http/message.ts';
import { hashed } from '../http/secrets.ts';
import { arrayPieces, joinedPieces, textStream } from '../http/text-stream.ts';
import { hasUnknownHeader } from './cache-key.ts';
import type { SharedState } from './store.ts';
import { lastContactMs } from './views.ts';

export interface LastKnownGoodOptions {
  readonly state: SharedState;
  /** How long a stored response may be served; 0 disables the cache. */
  readonly ttlMs: number;
  readonly clock: Clock;
}

/** Parses a stored list. Undefined makes it a miss. */
export type Restore = (
  storedMs: number,
  text: () => ReadableStream<Uint8Array>,
) => Promise<ParsedList | undefined>;

export interface LastKnownGood {
  /** Stores a successful response, at most once a second per key. A 404 removes it. Never rejects. */
  store(
    key: string,
    response: UpstreamResponse,
    aclsEnabled?: boolean,
    ageMs?: number,
    fingerprint?: string,
  ): Promise<void>;
  /**
   * Returns a recent enough response with `X-Proconsul-Stale: true` and `Age`.
   *
   * @param maxStaleMs limit on the time since its server's last contact with the leader, as in `max_stale`
   * @param aclsEnabled unless true, only responses stored without ACLs are returned
   * @param maxAgeMs limit on the time since it was received, for the permissions that it was stored with
   */
  lookup(
    key: string,
    maxStaleMs: number,
    aclsEnabled?: boolean,
    maxAgeMs?: (fingerprint: string | undefined) => number,
    restore?: Restore,
  ): Promise<BufferedResponse | undefined>;
  /** Removes the response for all gateways that share the store. Never rejects. */
  evict(key: string): Promise<void>;
}

/** Gateways of different releases share this format through Redis, so the field names are fixed. */
interface StoredHead {
  readonly status: number;
  readonly headers: readonly string[];
  /** Wall-clock time; the gateways' clocks are expected to agree within seconds. */
  readonly storedMs: number;
  /** Stored while ACLs were enabled, so serving it requires a validated token. */
  readonly isGuarded?: boolean;
  /** The permissions of the token when it was stored. */
  readonly fingerprint?: string | undefined;
  /** How long its server had been without contact with the leader at `storedMs`. */
  readonly contactMs?: number;
  /** The body is a `ParsedList`'s items as gzipped JSON. Its `status` is stored as `listStatus`, which 0.10.0 takes for a miss. */
  readonly isList?: boolean;
}

export const REWRITE_MS = 1000;
const MAX_KEYS = 10_000;
/** A large Prometheus renews its watches in turn, so a cache with fewer entries than those would never hit. */
const MAX_WRITTEN = 30_000;
const MAX_WRITTEN_BYTES = 10 * 1024 * 1024;
/** Beyond this many per TTL, a response that may never be read again is stored only at its second read. */
const MAX_NEW_DOUBTFUL = 1000;
const MAX_BODY_BYTES = 1024 * 1024;
/** Compressed. */
const MAX_LIST_BYTES = 8 * 1024 * 1024;
/** Spaces out the writes of a list, whose encoding takes as long as receiving it. */
const LIST_REWRITE_MS_PER_ITEM = 5;
const LINE_FEED = 0x0a;
const encoder = new TextEncoder();
/** A response that is dated further in the future has an unknown age. */
const MAX_SKEW_MS = 60_000;

/** Headers that are regenerated each time the response is served. */
const NOT_STORED: ReadonlySet<string> = new Set([
  'age',
  'date',
  'x-consul-knownleader',
  'x-consul-lastcontact',
]);

export function createLastKnownGood({ state, ttlMs, clock }: LastKnownGoodOptions): LastKnownGood {
  /** When each key was last written, so that a hot read doesn't become a hot write, and under which name. */
  const written = new LruCache<string, { readonly name: string; readonly atMs: number }>(MAX_WRITTEN, {
    maxBytes: MAX_WRITTEN_BYTES,
  });
  const admitsDoubtful = doubtfulAdmission(ttlMs);
  /** When each entry's newest stored response, 403 or 404 arrived. Short reads overtake queued responses. */
  const newestMs = new LruCache<string, number>(MAX_WRITTEN);
  /** The highest index at which each entry was not found. Another process may have stored it before that. */
  const missing = new LruCache<string, { index: number; seenMs: number }>(MAX_KEYS);
  /** Expires with the entries stored before it, because a rebuilt cluster starts at a lower index. */
  const missingIndex = (name: string): number => {
    const seen = missing.get(name);
    return seen !== undefined && clock.monotonicMs() - seen.seenMs <= ttlMs ? seen.index : 0;
  };
  /** @returns the entry's name, unless a newer response has changed it */
  const claim = (key: string, ageMs: number): string | undefined => {
    const name = written.peek(key)?.name ?? nameOf(key);
    const arrivedMs = clock.monotonicMs() - ageMs;
    if (arrivedMs < (newestMs.get(name) ?? arrivedMs)) return undefined;
    newestMs.set(name, arrivedMs);
    return name;
  };
  const evict = async (key: string): Promise<void> => {
    const name = ttlMs > 0 ? claim(key, 0) : undefined;
    if (name === undefined) return;
    written.delete(key);
    await state.delete(name);
  };
  const storeMissing = async (key: string, index: number, ageMs: number): Promise<void> => {
    const name = claim(key, ageMs);
    if (name === undefined) return;
    if (index >= missingIndex(name)) missing.set(name, { index, seenMs: clock.monotonicMs() });
    // Otherwise each read of a missing key would become a write.
    if (!written.has(key)) return;
    written.delete(key);
    await state.delete(name);
  };
  return {
    store: async (key, response, aclsEnabled = false, ageMs = 0, fingerprint = undefined) => {
      if (ttlMs === 0) return;
      if (response.status === 404) return storeMissing(key, indexOf(response), ageMs);
      if (response.status !== 200 || !isBuffered(response) || response.body.length > MAX_BODY_BYTES) return;
      const nowMs = clock.monotonicMs();
      const items = response.list?.items;
      const isEncoded = items === undefined || encodedLists.has(items);
      const rewriteMs = isEncoded
        ? REWRITE_MS
        : Math.max(REWRITE_MS, LIST_REWRITE_MS_PER_ITEM * items.length);
      if (nowMs - (written.get(key)?.atMs ?? Number.NEGATIVE_INFINITY) < rewriteMs) return;
      if (!written.has(key) && isDoubtful(key, response.body) && !admitsDoubtful(key, nowMs)) return;
      const name = claim(key, ageMs);
      if (name === undefined) return;
      written.set(key, { name, atMs: nowMs });
      missing.delete(name);
      // A view has added its age to the header, but a queue has not.
      const addedMs = response.receivedMs === undefined ? ageMs : 0;
      const headers = withoutHeaders(response.headers, NOT_STORED);
      const head: StoredHead = {
        status: response.status,
        headers,
        storedMs: clock.nowMs() - ageMs,
        isGuarded: aclsEnabled,
        fingerprint,
        contactMs: Math.max(0, Math.round(lastContactMs(response.headers) - addedMs)),
      };
      const claimedMs = newestMs.get(name);
      const body = items === undefined ? response.body : await encodeList(items, clock);
      if (body === undefined || newestMs.get(name) !== claimedMs) return;
      const fields = items === undefined ? head : { ...head, status: undefined, listStatus: head.status };
      // A line of JSON, then the body.
      const line = encoder.encode(`${JSON.stringify(fields)}\n`);
      const stored = concatChunks([line, body], line.length + body.length);
      await state.set(name, stored, ttlMs);
    },
    evict,
    lookup: async (key, maxStaleMs, aclsEnabled = false, maxAgeMs = () => ttlMs, restore = undefined) => {
      const nowMs = clock.nowMs();
      const name = nameOf(key);
      const stored = await state.get(name);
      const lineEnd = stored?.indexOf(LINE_FEED) ?? -1;
      const head = stored === undefined || lineEnd === -1 ? undefined : headOf(stored.subarray(0, lineEnd));
      if (stored === undefined || head === undefined || (head.isGuarded && !aclsEnabled)) return undefined;
      if (head.storedMs > nowMs + MAX_SKEW_MS) return undefined;
      if (indexOf(head) < missingIndex(name)) return undefined;
      const ageMs = Math.floor(Math.max(0, nowMs - head.storedMs));
      const { contactMs = 0, fingerprint } = head;
      if (ageMs > Math.min(maxStaleMs - contactMs, ttlMs, maxAgeMs(fingerprint))) return undefined;
      const body = stored.subarray(lineEnd + 1);
      if (!head.isList) return markedStale({ ...head, body }, ageMs, contactMs);
      // A list that is damaged, or does not fit, is a miss.
      const list = await restore?.(head.storedMs, () => gunzipped(body)).catch(() => undefined);
      return list && markedStale({ ...head, body: EMPTY, list }, ageMs, contactMs);
    },
  };
}

const encodedLists = new WeakMap<readonly object[], Uint8Array>();

/** @returns undefined if the result is too large to store */
async function encodeList(items: readonly object[], clock: Clock): Promise<Uint8Array | undefined> {
  const known = encodedLists.get(items);
  if (known !== undefined) return known;
  const pieces = arrayPieces([joinedPieces(items, (some) => JSON.stringify(some).slice(1, -1))]);
  const body = await collect(
    transformed(textStream(pieces, clock), new CompressionStream('gzip')),
    MAX_LIST_BYTES,
  );
  if (!(body instanceof Uint8Array)) return discard({ status: 200, headers: [], body });
  encodedLists.set(items, body);
  return body;
}

function gunzipped(body: Uint8Array): ReadableStream<Uint8Array> {
  return transformed(new Blob([body as Uint8Array<ArrayBuffer>]).stream(), new DecompressionStream('gzip'));
}

/** TypeScript's lib keeps ArrayBuffer and SharedArrayBuffer apart; no body here is ever shared memory. */
function transformed(
  source: ReadableStream<Uint8Array>,
  codec: CompressionStream,
): ReadableStream<Uint8Array> {
  return (source as ReadableStream<Uint8Array<ArrayBuffer>>).pipeThrough(codec);
}

/** Keys hold tokens; only their hash leaves the process. */
function nameOf(key: string): string {
  return `lkg:${hashed(key)}`;
}

/** @returns NaN if the response has no index */
function indexOf({ headers }: Pick<StoredHead, 'headers'>): number {
  return Number(headerOf(headers, 'x-consul-index'));
}

/** The name may be missing, or an unknown header may be different in each request. */
function isDoubtful(key: string, body: Uint8Array): boolean {
  return isEmptyList(body) || hasUnknownHeader(key);
}

/** Keeps a flood of such reads from evicting the responses that matter in an outage. */
function doubtfulAdmission(periodMs: number): (key: string, nowMs: number) => boolean {
  const skipped = new LruCache<string, true>(MAX_KEYS);
  let periodEndMs = Number.NEGATIVE_INFINITY;
  let count = 0;
  return (key, nowMs) => {
    if (nowMs >= periodEndMs) {
      periodEndMs = nowMs + periodMs;
      count = 0;
      skipped.clear();
    }
    if (++count <= MAX_NEW_DOUBTFUL || skipped.has(key)) return true;
    skipped.set(key, true);
    return false;
  };
}

function isEmptyList(body: Uint8Array): boolean {
  return body.length <= '[]\n'.length && String.fromCharCode(...body).startsWith('[]');
}

export function markedStale(
  { status, headers, body, list }: BufferedResponse,
  ageMs: number,
  contactMs: number,
): BufferedResponse {
  const contact = ['X-Consul-Knownleader', 'false', 'X-Consul-Lastcontact', String(contactMs + ageMs)];
  const marks = ['Age', String(Math.floor(ageMs / 1000)), 'X-Proconsul-Stale', 'true'];
  return { status, headers: [...withoutHeaders(headers, NOT_STORED), ...contact, ...marks], body, list };
}

/** Treats a malformed entry as a miss, because another gateway version may have written it. */
function headOf(json: Uint8Array): StoredHead | undefined {
  const head = parseJson(new TextDecoder().decode(json));
  if (!isRecord(head)) return undefined;
  const { listStatus, status = listStatus, headers, storedMs, isGuarded, fingerprint, contactMs } = head;
  if (typeof status !== 'number' || typeof storedMs !== 'number' || !Array.isArray(headers)) return undefined;
  return headers.every((part) => typeof part === 'string')
    ? {
        status,
        headers,
        storedMs,
        isGuarded: isGuarded === true,
        isList: listStatus !== undefined,
        fingerprint: typeof fingerprint === 'string' ? fingerprint : undefined,
        contactMs: typeof contactMs === 'number' ? contactMs : 0,
      }
    : undefined;
}
