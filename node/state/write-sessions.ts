/**
 * Idempotent writes: records results by client session, so that a retry returns the original result instead
 * of being applied again (Ongaro's thesis, §6.3). This is replicated state, so eviction depends only on the
 * log.
 */

import type { RequestId } from '../../shared/request-id.ts';
import { AUTO_INT64, createPackr } from '../lib/packr.ts';
import type { StoredWriteResult, WriteSession } from './records.ts';
import type { Tables } from './tables.ts';

/** Beyond this, the least recently used session is evicted. */
export const MAX_WRITE_SESSIONS = 1024;
/** Maximum unacknowledged writes stored per session. The oldest are evicted first. */
export const MAX_REMEMBERED_WRITES = 4096;
/** Maximum result bytes per session. The oldest are evicted first. */
export const MAX_SESSION_BYTES = 256 * 1024;
/** For a larger result, only the fact that the write was applied is stored. */
export const MAX_RESULT_BYTES = 64 * 1024;
/** Sessions idle for this long, by the leaders' clocks, are evicted when the next one is opened. */
export const IDLE_MS = 3_600_000;

export type WriteLookup =
  | { readonly kind: 'new' }
  | { readonly kind: 'known'; readonly result: unknown }
  | { readonly kind: 'result-not-kept' }
  | { readonly kind: 'forgotten' }
  | { readonly kind: 'unknown-session' };

/** @param id a unique ID of 16 hex digits */
export function openWriteSession(tables: Tables, id: string, index: number, nowMs: number): void {
  if (tables.writeSessions.get(id) !== undefined) return;
  for (const session of evictable(tables, nowMs)) forgetSession(tables, session);
  tables.writeSessions.set(id, { id, floor: 1, count: 0, bytes: 0, index, usedMs: nowMs });
}

export function lookUpWrite(tables: Tables, { session, sequence }: RequestId): WriteLookup {
  const record = tables.writeSessions.get(session);
  if (record === undefined) return { kind: 'unknown-session' };
  if (sequence < record.floor) return { kind: 'forgotten' };
  const found = tables.rememberedWrites.get(keyOf(session, sequence));
  if (found === undefined) return { kind: 'new' };
  if (found.result === undefined) return { kind: 'result-not-kept' };
  return { kind: 'known', result: unpacked(found.result) };
}

/**
 * Stores the result of a write that `lookUpWrite` reported as new.
 *
 * @param nowMs the proposer's clock
 */
export function recordWrite(
  tables: Tables,
  { session, sequence, settledBelow }: RequestId,
  result: unknown,
  index: number,
  nowMs: number,
): void {
  const record = tables.writeSessions.get(session);
  if (record === undefined) return;
  const stored = packed(result);
  tables.rememberedWrites.set(keyOf(session, sequence), stored);
  const grown: WriteSession = {
    ...record,
    count: record.count + 1,
    bytes: record.bytes + stored.bytes,
    index,
    usedMs: Math.max(nowMs, record.usedMs),
  };
  tables.writeSessions.set(session, withinBounds(tables, grown, settledBelow));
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

/** Evicts acknowledged writes, then the oldest ones until the session is within its limits. */
function withinBounds(tables: Tables, session: WriteSession, settledBelow: number): WriteSession {
  let { floor, count, bytes } = session;
  const isOverLimit = () => count > MAX_REMEMBERED_WRITES || bytes > MAX_SESSION_BYTES;
  if (settledBelow <= floor && !isOverLimit()) return session;
  const gone: string[] = [];
  floor = Math.max(floor, settledBelow);
  const firstRetained = keyOf(session.id, floor);
  tables.rememberedWrites.scanPrefix(`${session.id}/`, (write, key) => {
    if (key >= firstRetained && !isOverLimit()) return false;
    gone.push(key);
    count--;
    bytes -= write.bytes;
    floor = Math.max(floor, Number(key.slice(session.id.length + 1)) + 1);
    return true;
  });
  for (const key of gone) tables.rememberedWrites.delete(key);
  return { ...session, floor, count, bytes };
}

/** Idle sessions, and as many of the least recently used as leave room for one more. */
function evictable(tables: Tables, nowMs: number): readonly WriteSession[] {
  const oldestFirst = tables.writeSessions.values().sort((a, b) => a.index - b.index);
  const surplus = Math.max(0, oldestFirst.length - MAX_WRITE_SESSIONS + 1);
  return oldestFirst.filter(({ usedMs }, at) => at < surplus || nowMs - usedMs > IDLE_MS);
}

function forgetSession(tables: Tables, { id }: WriteSession): void {
  tables.rememberedWrites.snapshot().scanPrefix(`${id}/`, (_, key) => tables.rememberedWrites.delete(key));
  tables.writeSessions.delete(id);
}

/** Zero-pads to 15 digits, the maximum, so that keys sort numerically. */
function keyOf(session: string, sequence: number): string {
  const digits = `${sequence}`;
  // Unlike concatenation, `join` returns a flat string, which V8 compares faster.
  return [session, digits].join(SEPARATORS[digits.length]);
}

/** The slash and the padding, by the number of digits. */
const SEPARATORS = Array.from({ length: 17 }, (_, digits) => '/'.padEnd(16 - digits, '0'));

const packr = createPackr(AUTO_INT64);

function packed(result: unknown): StoredWriteResult {
  if (typeof result === 'boolean') return { result, bytes: 1 };
  if (typeof result === 'string' && result.length <= MAX_RESULT_BYTES)
    return { result, bytes: result.length };
  // Copy, because the packer returns a view of a larger buffer.
  const bytes = new Uint8Array(packr.pack(result));
  return bytes.length > MAX_RESULT_BYTES
    ? { result: undefined, bytes: 1 }
    : { result: bytes, bytes: bytes.length };
}

function unpacked(result: boolean | string | Uint8Array): unknown {
  return result instanceof Uint8Array ? packr.unpack(result) : result;
}
