/**
 * Lists and parses WAL segments. Startup and offline inspection share this code, so they classify damage
 * identically.
 */

import { messageOf } from '../../../shared/errors.ts';
import type { Disk } from './disk.ts';
import {
  checkSegmentHeader,
  decodeItems,
  FRAME_HEADER_BYTES,
  framePayload,
  framePayloadLength,
  SEGMENT_HEADER_BYTES,
  type WalItem,
} from './record.ts';

const SEGMENT_NAME = /^log-([0-9a-f]{16})\.wal$/;
/** Disks write whole sectors. A sector left unwritten by a crash reads as zeros. */
const SECTOR_BYTES = 512;

export interface SegmentFile {
  readonly sequence: number;
  readonly path: string;
  /** Describes the segments missing before this one, if any. */
  readonly gap: string | undefined;
}

export function segmentPath(directory: string, sequence: number): string {
  return `${directory}/log-${sequence.toString(16).padStart(16, '0')}.wal`;
}

/** Oldest first. */
export async function listSegments(disk: Disk, directory: string): Promise<readonly SegmentFile[]> {
  const found: SegmentFile[] = [];
  for (const name of await disk.list(directory)) {
    const digits = SEGMENT_NAME.exec(name)?.[1];
    if (digits === undefined) continue;
    const sequence = Number.parseInt(digits, 16);
    const expected = (found.at(-1)?.sequence ?? sequence - 1) + 1;
    found.push({ sequence, path: `${directory}/${name}`, gap: gapText(expected, sequence - 1) });
  }
  return found;
}

function gapText(from: number, to: number): string | undefined {
  if (from > to) return undefined;
  return from === to
    ? `segment ${from} before it is missing`
    : `segments ${from} to ${to} before it are missing`;
}

export type SegmentPart =
  | { readonly kind: 'batch'; readonly end: number; readonly items: readonly WalItem[] }
  /** A torn write from a crash. It is always last and was never durable. */
  | { readonly kind: 'torn'; readonly what: string }
  | { readonly kind: 'damaged'; readonly what: string };

/** Parses a segment. After corruption, resumes at the next valid batch. */
export function* parseSegment(
  bytes: Uint8Array,
  sequence: number,
  isNewest: boolean,
): Generator<SegmentPart & { readonly offset: number }> {
  try {
    checkSegmentHeader(bytes, sequence);
  } catch (error) {
    const isHeaderOnly = isNewest && bytes.length <= SEGMENT_HEADER_BYTES;
    yield isHeaderOnly
      ? { kind: 'torn', offset: 0, what: 'incomplete header, no entries' }
      : { kind: 'damaged', offset: 0, what: messageOf(error) };
    return;
  }
  let isIntact = true;
  for (let offset = SEGMENT_HEADER_BYTES; offset < bytes.length;) {
    const payload = framePayload(bytes, offset);
    if (payload !== undefined) {
      const end = offset + FRAME_HEADER_BYTES + payload.length;
      yield { offset, ...batchOf(payload, end) };
      offset = end;
      continue;
    }
    const next = nextFrame(bytes, offset + 1);
    if (isNewest && isIntact && next === undefined && mayBeTorn(bytes, offset)) {
      yield {
        kind: 'torn',
        offset,
        what: `torn tail of ${bytes.length - offset} bytes, left by a crash`,
      };
      return;
    }
    isIntact = false;
    const end = next ?? bytes.length;
    yield { kind: 'damaged', offset, what: `checksum does not match (${end - offset} bytes)` };
    offset = end;
  }
}

function batchOf(payload: Uint8Array, end: number): SegmentPart {
  try {
    return { kind: 'batch', end, items: decodeItems(payload) };
  } catch (error) {
    return { kind: 'damaged', what: messageOf(error) };
  }
}

/**
 * Finds the next valid frame. Frame headers have their own checksum, so the scan costs one short CRC per
 * byte.
 */
function nextFrame(bytes: Uint8Array, from: number): number | undefined {
  for (let at = from; at + FRAME_HEADER_BYTES < bytes.length; at++)
    // A length of at most 1 GiB starts with a byte ≤ 0x40, which avoids most checksums.
    if ((bytes[at] as number) <= 0x40 && framePayload(bytes, at) !== undefined) return at;
  return undefined;
}

/**
 * Whether the invalid final frame at `offset` could be a torn write: the file ends early, or one of the
 * frame's sectors reads as zeros. Otherwise the frame was fully written and corrupted later.
 */
function mayBeTorn(bytes: Uint8Array, offset: number): boolean {
  if (bytes.length - offset < FRAME_HEADER_BYTES) return true;
  const length = framePayloadLength(bytes, offset);
  if (length === undefined) return hasZeroSector(bytes, offset, offset + FRAME_HEADER_BYTES);
  const end = offset + FRAME_HEADER_BYTES + length;
  return end > bytes.length || hasZeroSector(bytes, offset, end);
}

/** Whether a sector overlapping `start`…`end` is all zeros, ignoring bytes before `start`. */
function hasZeroSector(bytes: Uint8Array, start: number, end: number): boolean {
  for (let at = start; at < end;) {
    const next = Math.min(bytes.length, (Math.floor(at / SECTOR_BYTES) + 1) * SECTOR_BYTES);
    if (bytes.subarray(at, next).every((byte) => byte === 0)) return true;
    at = next;
  }
  return false;
}
