/**
 * The write-ahead log: append-only segments with one frame and one sync per batch. See record.ts for the
 * format.
 */

import { messageOf } from '../../../shared/errors.ts';
import { asIndex, type HardState, ZERO_INDEX } from '../core/entry.ts';
import type { LogIndex } from '../types.ts';
import { type AppendFile, type Disk, shortageOf, writeFile } from './disk.ts';
import type { LogStorage, StoredLog } from './log-storage.ts';
import { encodeFrame, encodeSegmentHeader, SEGMENT_HEADER_BYTES, type WalItem } from './record.ts';
import { Replay } from './replay.ts';
import { listSegments, parseSegment, type SegmentFile, segmentPath } from './segments.ts';

/** A log file is corrupt. `message` names the file, offset and remedy. */
export class LogDamagedError extends Error {
  override readonly name = 'LogDamagedError';

  constructor(path: string, offset: number | undefined, what: string) {
    super(
      `raft log ${path} is damaged${offset === undefined ? `: ${what}.` : ` at offset ${offset}: ${what}. Nothing was changed.`} ` +
        'If the other servers have a quorum, move the raft directory and the node-id file of this server away and ' +
        'let it join as a new one; ' +
        'if not, restore the file from a copy, or the cluster from a snapshot archive: move the raft directory away, start the server and run `proconsul snapshot restore`.',
    );
  }
}

interface Segment {
  readonly sequence: number;
  readonly path: string;
  /** The highest index referenced by any item in the segment. */
  maxIndex: LogIndex;
}

/**
 * Invariant: `#segments` is sorted by sequence, and the last one is open in `#file`. Each segment begins with
 * the current term and vote, so that older segments can be deleted.
 */
export class Wal implements LogStorage {
  readonly #disk: Disk;
  readonly #directory: string;
  readonly #segmentBytes: number;
  #segments: Segment[] = [];
  #file: AppendFile | undefined;
  #size = 0;
  #hardState: HardState | undefined;
  #failure: Error | undefined;
  /** The error of a partial write that follows `#size`. Nothing may be appended before it is truncated. */
  #partialWrite: unknown;

  /** @param segmentBytes size at which a segment is rotated; compaction frees only whole segments */
  constructor(disk: Disk, directory: string, segmentBytes: number) {
    this.#disk = disk;
    this.#directory = directory;
    this.#segmentBytes = segmentBytes;
  }

  /** The sequence number of the newest segment, or 0. */
  get sequence(): number {
    return this.#segments.at(-1)?.sequence ?? 0;
  }

  /** @throws LogDamagedError */
  async load(): Promise<StoredLog> {
    await this.#disk.makeDirectory(this.#directory);
    const replay = new Replay();
    const files = await listSegments(this.#disk, this.#directory);
    for (const file of files) await this.#loadSegment(file, file === files.at(-1), replay);
    const newest = this.#segments[this.#segments.length - 1];
    if (newest !== undefined) this.#file = await this.#disk.open(newest.path);
    // The previous process may have created the segment, and ended before it could sync the directory.
    if (this.#size === SEGMENT_HEADER_BYTES) await this.#disk.syncDirectory(this.#directory);
    const stored = replay.finish();
    this.#hardState = stored.hardState;
    return stored;
  }

  async append(items: readonly WalItem[]): Promise<void> {
    if (this.#failure !== undefined) throw this.#failure;
    if (this.#partialWrite !== undefined) await this.#undo(this.#partialWrite);
    try {
      await this.#append(items);
    } catch (error) {
      const shortage = shortageOf(error);
      // Truncating the partial write restores the log. A failed open has written no frame.
      if (shortage === 'space') await this.#undo(error);
      if (shortage !== undefined) throw error;
      this.#failure = error instanceof Error ? error : new Error(String(error));
      throw this.#failure;
    }
  }

  async compact(index: LogIndex): Promise<void> {
    let removed = false;
    for (;;) {
      const oldest = this.#segments[0];
      if (oldest === undefined || oldest.maxIndex > index) break;
      // Retain the last segment with entries, so that a log with a corrupt snapshot never looks empty.
      if (!this.#segments.some((later) => later !== oldest && later.maxIndex > 0)) break;
      this.#segments.shift();
      // Oldest first, so that a crash in between leaves a log without holes.
      await this.#disk.remove(oldest.path);
      removed = true;
    }
    if (removed) await this.#disk.syncDirectory(this.#directory);
  }

  async close(): Promise<void> {
    const file = this.#file;
    this.#file = undefined;
    this.#failure ??= new Error('raft log is closed');
    await file?.close();
  }

  /**
   * Replays a segment's batches and truncates a torn tail.
   *
   * @throws LogDamagedError
   */
  async #loadSegment({ gap, path, sequence }: SegmentFile, isNewest: boolean, replay: Replay): Promise<void> {
    if (gap !== undefined) throw new LogDamagedError(path, 0, gap);
    const bytes = (await this.#disk.read(path)) ?? new Uint8Array(0);
    const segment: Segment = { sequence, path, maxIndex: ZERO_INDEX };
    let end = SEGMENT_HEADER_BYTES;
    for (const piece of parseSegment(bytes, sequence, isNewest)) {
      if (piece.kind === 'damaged') throw new LogDamagedError(path, piece.offset, piece.what);
      end = piece.kind === 'torn' ? piece.offset : piece.end;
      if (piece.kind === 'batch') replayBatch(replay, segment, piece);
    }
    if (end === 0) {
      // A crash interrupted the creation of this segment, so it holds no data.
      await this.#disk.remove(path);
      await this.#disk.syncDirectory(this.#directory);
      return;
    }
    if (end < bytes.length) await this.#disk.truncate(path, end);
    this.#segments.push(segment);
    this.#size = end;
  }

  async #append(items: readonly WalItem[]): Promise<void> {
    if (this.#file === undefined || this.#size >= this.#segmentBytes) await this.#startSegment();
    const isFirst = this.#size === SEGMENT_HEADER_BYTES;
    const opening: WalItem[] =
      isFirst && this.#hardState !== undefined ? [{ kind: 'hard-state', hardState: this.#hardState }] : [];
    const frame = encodeFrame(opening.length === 0 ? items : [...opening, ...items]);
    const segment = this.#segments[this.#segments.length - 1];
    const file = this.#file;
    if (segment === undefined || file === undefined) throw new Error('raft log is not open');
    await file.appendDurably(frame);
    this.#size += frame.length;
    for (const item of items) {
      if (item.kind === 'hard-state') this.#hardState = item.hardState;
      segment.maxIndex = asIndex(Math.max(segment.maxIndex, highestIndex(item)));
    }
  }

  /**
   * Truncates the remains of an append that failed with `cause`.
   *
   * @throws a lack of descriptors, after which the next append tries again, or the log's failure
   */
  async #undo(cause: unknown): Promise<void> {
    const segment = this.#segments[this.#segments.length - 1];
    if (segment === undefined || this.#file === undefined) return;
    this.#partialWrite = cause;
    try {
      await this.#disk.truncate(segment.path, this.#size);
      this.#partialWrite = undefined;
    } catch (error) {
      if (shortageOf(error) === 'descriptors') throw error;
      // Callers would retry a full disk forever.
      this.#failure = new Error(`a partial write could not be undone: ${messageOf(cause)}`, { cause });
      throw this.#failure;
    }
  }

  /**
   * The header is durable before the first frame is written, so that only an empty segment can be torn there. After a
   * failed open, the next attempt overwrites the file.
   */
  async #startSegment(): Promise<void> {
    const sequence = this.sequence + 1;
    const path = segmentPath(this.#directory, sequence);
    try {
      await writeFile(this.#disk, path, encodeSegmentHeader(sequence));
      await this.#disk.syncDirectory(this.#directory);
    } catch (error) {
      if (shortageOf(error) === 'space') await this.#disk.remove(path);
      throw error;
    }
    const before = this.#file;
    this.#file = await this.#disk.open(path);
    this.#segments.push({ sequence, path, maxIndex: ZERO_INDEX });
    this.#size = SEGMENT_HEADER_BYTES;
    await before?.close();
  }
}

function highestIndex(item: WalItem): number {
  switch (item.kind) {
    case 'entries':
      return item.entries[item.entries.length - 1]?.index ?? 0;
    case 'reset':
      return item.index;
    case 'recovery':
      return item.configuration.index;
    default:
      return 0;
  }
}

function replayBatch(
  replay: Replay,
  segment: Segment,
  { items, offset }: { readonly items: readonly WalItem[]; readonly offset: number },
): void {
  try {
    for (const item of items) {
      replay.add(item);
      segment.maxIndex = asIndex(Math.max(segment.maxIndex, highestIndex(item)));
    }
  } catch (error) {
    throw new LogDamagedError(segment.path, offset, messageOf(error));
  }
}
