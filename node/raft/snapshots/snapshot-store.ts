/**
 * Stores snapshots as `<term>-<index>-<ms>/{meta.json,state.bin}`. Each is written to a `.tmp` directory and
 * renamed once durable. Only the newest are retained.
 */

import { crc32 } from 'node:zlib';
import { decodePeers, encodePeers } from '../core/configuration.ts';
import { asIndex, asTerm, type SnapshotMeta } from '../core/entry.ts';
import { type AppendFile, type Disk, writeFile } from '../wal/disk.ts';

export interface StoredSnapshot {
  readonly path: string;
  readonly meta: SnapshotMeta;
  /** Bytes of `state.bin`. */
  readonly size: number;
  /** CRC-32 of `state.bin`. */
  readonly checksum: number;
}

/** A snapshot being written. Either `finish` or `abort` is called, once. */
export interface SnapshotSink {
  write(bytes: Uint8Array): Promise<void>;
  readonly size: number;
  readonly checksum: number;
  /** Makes the snapshot durable and visible, and deletes those beyond the retention count. */
  finish(): Promise<StoredSnapshot>;
  abort(): Promise<void>;
}

export interface SnapshotStore {
  /** Removes partial snapshots left by a crash. Call before any other method. */
  cleanUp(): Promise<void>;
  /** Lists the snapshots with valid metadata, newest first. */
  list(): Promise<readonly StoredSnapshot[]>;
  create(meta: SnapshotMeta): Promise<SnapshotSink>;
  /** Streams the state. Throws at the end on a size or checksum mismatch. */
  read(snapshot: StoredSnapshot): AsyncIterable<Uint8Array>;
  /** @param into a buffer of at least `length` bytes that may back the result */
  readAt(snapshot: StoredSnapshot, offset: number, length: number, into?: Uint8Array): Promise<Uint8Array>;
  /** Protects the snapshot from deletion until the returned function is called. */
  hold(snapshot: StoredSnapshot): () => void;
}

export interface SnapshotStoreOptions {
  readonly disk: Disk;
  readonly directory: string;
  readonly nowMs: () => number;
  /** Number of snapshots to retain, ≥ 1. */
  readonly retain?: number;
}

/** A snapshot's files do not match its metadata. */
export class SnapshotDamagedError extends Error {
  override readonly name = 'SnapshotDamagedError';

  constructor(path: string, what: string) {
    super(`raft snapshot ${path} is damaged: ${what}`);
  }
}

const FORMAT_VERSION = 1;
/** Restoring a chunk of this size blocks the event loop for about 5 ms. */
const READ_BYTES = 128 * 1024;
const DEFAULT_RETAIN = 2;
export const TEMPORARY_SUFFIX = '.tmp';
/** `<term>-<index>-<ms>` */
export const SNAPSHOT_NAME = /^(\d+)-(\d+)-(\d+)$/;

export function createSnapshotStore(options: SnapshotStoreOptions): SnapshotStore {
  const { disk, directory, nowMs } = options;
  const retain = options.retain ?? DEFAULT_RETAIN;

  const list = async (): Promise<readonly StoredSnapshot[]> => {
    const found: StoredSnapshot[] = [];
    for (const name of await disk.list(directory)) {
      const path = `${directory}/${name}`;
      const snapshot = SNAPSHOT_NAME.test(name) ? await readMeta(disk, path) : undefined;
      if (snapshot !== undefined) found.push(snapshot);
    }
    // A server that found its snapshot damaged may have written another for the same index.
    const createdMs = ({ path }: StoredSnapshot) => Number(path.slice(path.lastIndexOf('-') + 1));
    return found.sort(
      (a, b) => b.meta.index - a.meta.index || b.meta.term - a.meta.term || createdMs(b) - createdMs(a),
    );
  };

  // A local snapshot and one from the leader may be written concurrently for the same index.
  let lastMs = 0;
  const unusedMs = (names: readonly string[]): number => {
    const taken = names.map((name) => Number(SNAPSHOT_NAME.exec(name)?.[3] ?? 0));
    lastMs = Math.max(nowMs(), lastMs + 1, ...taken.map((ms) => ms + 1));
    return lastMs;
  };

  const held = new Map<string, number>();
  const dropOld = async () => {
    const all = await list();
    for (const old of all.slice(retain)) if (!held.has(old.path)) await disk.remove(old.path);
  };

  /** Removing a directory needs a descriptor too, so the next snapshot first removes what is left of failed ones. */
  const abandoned = new Set<string>();
  const removeAbandoned = async () => {
    for (const path of [...abandoned])
      await disk.remove(path).then(
        () => abandoned.delete(path),
        // It only wastes space, and the next start removes it at the latest.
        () => undefined,
      );
  };
  const abandon = (path: string) => {
    abandoned.add(path);
    return removeAbandoned();
  };

  return {
    async cleanUp() {
      for (const name of await disk.list(directory))
        if (name.endsWith(TEMPORARY_SUFFIX)) await disk.remove(`${directory}/${name}`);
    },
    list,
    async create(meta) {
      const path = `${directory}/${meta.term}-${meta.index}-${unusedMs(await disk.list(directory))}`;
      const temporary = path + TEMPORARY_SUFFIX;
      await removeAbandoned();
      await disk.makeDirectory(temporary);
      const file = await disk.create(`${temporary}/state.bin`).catch(async (error: unknown) => {
        await abandon(temporary);
        throw error;
      });
      return openSink(file, {
        finish: async (size, checksum) => {
          await writeFile(disk, `${temporary}/meta.json`, encodeMeta(meta, size, checksum));
          await disk.syncDirectory(temporary);
          await disk.rename(temporary, path);
          await disk.syncDirectory(directory);
          await dropOld();
          return { path, meta, size, checksum };
        },
        abort: () => abandon(temporary),
      });
    },
    async *read(snapshot) {
      let checksum = 0;
      let offset = 0;
      while (offset < snapshot.size) {
        const bytes = await disk.readAt(`${snapshot.path}/state.bin`, offset, READ_BYTES);
        if (bytes.length === 0) throw new SnapshotDamagedError(snapshot.path, `ends at ${offset}`);
        checksum = crc32(bytes, checksum);
        offset += bytes.length;
        yield bytes;
      }
      if (offset !== snapshot.size || checksum !== snapshot.checksum)
        throw new SnapshotDamagedError(snapshot.path, 'checksum of the state does not match');
    },
    hold({ path }) {
      held.set(path, (held.get(path) ?? 0) + 1);
      return () => {
        const left = (held.get(path) ?? 0) - 1;
        if (left > 0) held.set(path, left);
        else held.delete(path);
      };
    },
    readAt: (snapshot, offset, length, into) =>
      disk.readAt(`${snapshot.path}/state.bin`, offset, length, into),
  };
}

function openSink(
  file: AppendFile,
  end: {
    readonly finish: (size: number, checksum: number) => Promise<StoredSnapshot>;
    readonly abort: () => Promise<void>;
  },
): SnapshotSink {
  let size = 0;
  let checksum = 0;
  return {
    get size() {
      return size;
    },
    get checksum() {
      return checksum;
    },
    async write(bytes) {
      checksum = crc32(bytes, checksum);
      size += bytes.length;
      await file.append(bytes);
    },
    async finish() {
      await file.sync();
      await file.close();
      return end.finish(size, checksum);
    },
    async abort() {
      await file.close();
      await end.abort();
    },
  };
}

/** Encodes the metadata as JSON, with a checksum over the other fields. */
function encodeMeta(meta: SnapshotMeta, size: number, checksum: number): Uint8Array {
  const fields = {
    Version: FORMAT_VERSION,
    Index: meta.index,
    Term: meta.term,
    ConfigurationIndex: meta.configurationIndex,
    Configuration: new TextDecoder().decode(encodePeers(meta.peers)),
    Size: size,
    CRC: checksum,
  };
  const MetaCRC = crc32(JSON.stringify(fields));
  return new TextEncoder().encode(`${JSON.stringify({ ...fields, MetaCRC }, null, 2)}\n`);
}

/** @returns undefined if the metadata is missing or invalid, so that an older snapshot is used */
async function readMeta(disk: Disk, path: string): Promise<StoredSnapshot | undefined> {
  const bytes = await disk.read(`${path}/meta.json`);
  if (bytes === undefined) return undefined;
  try {
    return decodeMeta(path, bytes);
  } catch {
    // Treat invalid metadata as absent. If the log depends on this snapshot, opening the log reports the gap.
    return undefined;
  }
}

/**
 * Parses a snapshot's `meta.json`.
 *
 * @param path the snapshot's directory
 * @throws Error describing the defect
 */
export function decodeMeta(path: string, bytes: Uint8Array): StoredSnapshot {
  const value: unknown = JSON.parse(new TextDecoder().decode(bytes));
  if (typeof value !== 'object' || value === null) throw new Error('not an object');
  const { MetaCRC, ...fields } = value as Record<string, unknown>;
  if (MetaCRC !== crc32(JSON.stringify(fields))) throw new Error('checksum of the metadata does not match');
  if (fields.Version !== FORMAT_VERSION) throw new Error(`unknown format version ${String(fields.Version)}`);
  if (typeof fields.Configuration !== 'string') throw new Error('no configuration');
  return {
    path,
    meta: {
      index: asIndex(naturalNumber(fields.Index)),
      term: asTerm(naturalNumber(fields.Term)),
      configurationIndex: asIndex(naturalNumber(fields.ConfigurationIndex)),
      peers: decodePeers(new TextEncoder().encode(fields.Configuration)),
    },
    size: naturalNumber(fields.Size),
    checksum: naturalNumber(fields.CRC),
  };
}

function naturalNumber(value: unknown): number {
  if (typeof value !== 'number' || !Number.isSafeInteger(value) || value < 0) throw new Error('not a number');
  return value;
}
