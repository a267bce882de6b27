/**
 * Idempotent writes: records results by client session, so that a retry returns the original result instead
 * of being applied again (Ongaro's thesis, §6.3). This is replicated state, so eviction depends only on the
 * log.
 *
 * A gateway uses its session for its clients' tokens. From protocol level 4, their writes have a window of their own, so that no other token
 * can use up, settle or evict the owner's keys.
 *
 * At most the response is stored, and never a service's definition or a transaction result that the token may be unable to
 * read.
 */

import type { RequestId } from '../../../shared/http/request-id.ts';
import { AUTO_INT64, createPackr } from '../../lib/packr.ts';
import { clusterLevel } from '../cluster-level.ts';
import type { StoredWriteResult, WriteSession, WriteWindow } from '../records.ts';
import type { Tables } from '../tables.ts';

/** Beyond this, the owner with the most sessions loses its least recently used one. */
export const MAX_WRITE_SESSIONS = 1024;
/** Maximum unacknowledged writes stored per window. The oldest are evicted first. */
export const MAX_REMEMBERED_WRITES = 4096;
/** Maximum result bytes per window. The oldest are evicted first. */
export const MAX_SESSION_BYTES = 256 * 1024;
/** For a larger result, only the fact that the write was applied is stored. */
export const MAX_RESULT_BYTES = 64 * 1024;
/** Sessions idle for this long, by the leaders' clocks, are evicted when the next one is opened. */
export const IDLE_MS = 3_600_000;

export type WriteLookup =
  | { readonly kind: 'new' }
  | { readonly kind: 'known'; readonly stored: StoredWriteResult }
  | { readonly kind: 'forgotten' }
  | { readonly kind: 'unknown-session' };

/** A write's key and the accessor ID of its token, '' if it has none. */
export interface KeyedWrite extends RequestId {
  readonly by: string;
}

const EMPTY_WINDOW: WriteWindow = { floor: 1, count: 0, bytes: 0 };

/** @param id a unique ID of 16 hex digits */
export function openWriteSession(
  tables: Tables,
  id: string,
  owner: string,
  index: number,
  nowMs: number,
): void {
  if (tables.writeSessions.get(id) !== undefined) return;
  for (const session of evictable(tables, nowMs)) forgetSession(tables, session);
  const owned = clusterLevel(tables) >= 4 && { owner, guests: EMPTY_WINDOW };
  tables.writeSessions.set(id, { id, ...EMPTY_WINDOW, index, usedMs: nowMs, ...owned });
}

export function lookUpWrite(tables: Tables, { session, sequence, by }: KeyedWrite): WriteLookup {
  const record = tables.writeSessions.get(session);
  if (record === undefined) return { kind: 'unknown-session' };
  const guests = guestWindow(record, by);
  if (sequence < (guests ?? record).floor) return { kind: 'forgotten' };
  // The owner's keys are taken for guests too, but not the other way round.
  const stored =
    (guests && tables.rememberedWrites.get(keyOf(guestPrefix(session), sequence))) ??
    (record.count === 0 ? undefined : tables.rememberedWrites.get(keyOf(session, sequence)));
  return stored === undefined ? { kind: 'new' } : { kind: 'known', stored };
}

/** The results under a key, whichever tokens wrote them. */
export function storedWrites(tables: Tables, { session, sequence }: RequestId): StoredWriteResult[] {
  return [session, guestPrefix(session)].flatMap(
    (prefix) => tables.rememberedWrites.get(keyOf(prefix, sequence)) ?? [],
  );
}

/**
 * Whether the leader accepts a new key from this token. A session whose owner wrote first is closed to other tokens. A
 * gateway to which that happens opens another one.
 */
export function acceptsWrite(tables: Tables, { session, by }: KeyedWrite): boolean {
  const record = tables.writeSessions.get(session);
  // A session from below protocol level 4 has no owner, so it is closed to everyone.
  if (record?.guests === undefined) return false;
  return isOwner(record.owner, by) || record.isShared === true || (record.count === 0 && record.floor === 1);
}

/**
 * Stores the result of a write that `lookUpWrite` reported as new.
 *
 * @param nowMs the proposer's clock
 */
export function recordWrite(
  tables: Tables,
  { session, sequence, settledBelow, by }: KeyedWrite,
  stored: StoredWriteResult,
  index: number,
  nowMs: number,
): void {
  const record = tables.writeSessions.get(session);
  if (record === undefined) return;
  const guests = guestWindow(record, by);
  const prefix = guests === undefined ? session : guestPrefix(session);
  const { floor, count, bytes } = guests ?? record;
  tables.rememberedWrites.set(keyOf(prefix, sequence), stored);
  const grown = { floor, count: count + 1, bytes: bytes + stored.bytes };
  const window = withinBounds(tables, prefix, grown, settledBelow);
  const used = { ...record, index, usedMs: Math.max(nowMs, record.usedMs) };
  tables.writeSessions.set(
    session,
    Object.assign(used, guests ? { guests: window, isShared: true } : window),
  );
}

/** Drops the structured results stored below level 4, which may hold tokens. Their keys stay used. */
export function dropUnboundResults(tables: Tables): void {
  for (const [key, { bytes, digest, result }] of tables.rememberedWrites.snapshot().entries())
    if (digest === undefined && result instanceof Uint8Array)
      tables.rememberedWrites.set(key, { result: undefined, bytes });
}

/**
 * Preserves write sessions across a restore, since they belong to the running cluster rather than the
 * restored data.
 */
export function keepWriteSessions(from: Tables, to: Tables): void {
  to.writeSessions.clear();
  to.rememberedWrites.clear();
  for (const [id, session] of from.writeSessions.entries()) to.writeSessions.set(id, session);
  for (const [key, write] of from.rememberedWrites.entries()) to.rememberedWrites.set(key, write);
}

/** @returns undefined if the token writes to the session's own window */
function guestWindow({ guests, owner }: WriteSession, by: string): WriteWindow | undefined {
  return isOwner(owner, by) ? undefined : guests;
}

/**
 * A session that was opened without ACLs belongs to everyone. Its writes gain an accessor when a server with ACLs becomes the
 * leader, which is exactly when they are retried.
 */
function isOwner(owner: string | undefined, by: string): boolean {
  return owner === by || owner === '';
}

function guestPrefix(session: string): string {
  return `${session}+`;
}

/** Evicts acknowledged writes, then the oldest ones until the window is within its limits. */
function withinBounds(
  tables: Tables,
  prefix: string,
  window: WriteWindow,
  settledBelow: number,
): WriteWindow {
  let { floor, count, bytes } = window;
  const isOverLimit = () => count > MAX_REMEMBERED_WRITES || bytes > MAX_SESSION_BYTES;
  if (settledBelow <= floor && !isOverLimit()) return window;
  const gone: string[] = [];
  floor = Math.max(floor, settledBelow);
  const firstRetained = keyOf(prefix, floor);
  tables.rememberedWrites.scanPrefix(`${prefix}/`, (write, key) => {
    if (key >= firstRetained && !isOverLimit()) return false;
    gone.push(key);
    count--;
    bytes -= write.bytes;
    floor = Math.max(floor, Number(key.slice(prefix.length + 1)) + 1);
    return true;
  });
  for (const key of gone) tables.rememberedWrites.delete(key);
  return { floor, count, bytes };
}

/** The idle sessions and, if the table is full, one to make room. */
function evictable(tables: Tables, nowMs: number): readonly WriteSession[] {
  const oldestFirst = tables.writeSessions.values().sort((a, b) => a.index - b.index);
  const isIdle = ({ usedMs }: WriteSession) => nowMs - usedMs > IDLE_MS;
  if (oldestFirst.length < MAX_WRITE_SESSIONS) return oldestFirst.filter(isIdle);
  // Sessions from below level 4 count as one owner's, which gives the plain LRU order of older servers.
  const byOwner = Map.groupBy(oldestFirst, ({ owner }) => owner);
  const [surplus] = [...byOwner.values()].reduce((most, own) => (own.length > most.length ? own : most));
  return oldestFirst.filter((session) => session === surplus || isIdle(session));
}

function forgetSession(tables: Tables, { id }: WriteSession): void {
  tables.rememberedWrites.snapshot().scanPrefix(id, (_, key) => tables.rememberedWrites.delete(key));
  tables.writeSessions.delete(id);
}

/** Zero-pads to 15 digits, the maximum, so that keys sort numerically. */
function keyOf(prefix: string, sequence: number): string {
  const digits = `${sequence}`;
  // Unlike concatenation, `join` returns a flat string, which V8 compares faster.
  return [prefix, digits].join(SEPARATORS[digits.length]);
}

/** The slash and the padding, by the number of digits. */
const SEPARATORS = Array.from({ length: 17 }, (_, digits) => '/'.padEnd(16 - digits, '0'));

const packr = createPackr(AUTO_INT64);

/** The stored form of a result, which is undefined if it is too large. */
export function packResult(result: unknown): StoredWriteResult {
  if (typeof result === 'boolean') return { result, bytes: 1 };
  if (typeof result === 'string' && result.length <= MAX_RESULT_BYTES)
    return { result, bytes: result.length };
  const bytes = new Uint8Array(packr.packBriefly(result));
  return bytes.length > MAX_RESULT_BYTES
    ? { result: undefined, bytes: 1 }
    : { result: bytes, bytes: bytes.length };
}

export function unpackResult(result: boolean | string | Uint8Array): unknown {
  return result instanceof Uint8Array ? packr.unpack(result) : result;
}
