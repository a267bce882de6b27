/** An in-memory disk for the snapshots of a server without a data directory. */

import { zstdCompressSync, zstdDecompressSync } from 'node:zlib';
import type { AppendFile, Disk } from './disk.ts';

/** One compressed append. Compression shrinks a snapshot about tenfold and costs 3 ms per megabyte. */
interface Piece {
  readonly length: number;
  readonly packed: Uint8Array;
}

/**
 * @param endOfTurn yields to the event loop on each append, as real I/O does. Writing a snapshot has no other
 * yield point.
 */
export function createMemoryDisk(
  endOfTurn: (run: () => void) => void = (run) => void setImmediate(run),
): Disk {
  const files = new Map<string, Piece[]>();
  const file = (pieces: Piece[]): AppendFile => ({
    append: (bytes) => {
      pieces.push(packed(bytes));
      return new Promise((resolve) => endOfTurn(resolve));
    },
    appendDurably: async (bytes) => {
      pieces.push(packed(bytes));
    },
    sync: async () => {},
    close: async () => {},
  });
  return {
    list: async (directory) => {
      const names = new Set<string>();
      for (const path of files.keys())
        if (path.startsWith(`${directory}/`)) names.add(path.slice(directory.length + 1).split('/')[0] ?? '');
      return [...names].sort();
    },
    makeDirectory: async () => {},
    read: async (path) => {
      const pieces = files.get(path);
      return pieces === undefined ? undefined : whole(pieces);
    },
    readAt: async (path, offset, length) => readAcross(files.get(path) ?? [], offset, length),
    create: async (path) => {
      const pieces: Piece[] = [];
      files.set(path, pieces);
      return file(pieces);
    },
    open: async (path) => {
      const pieces = files.get(path);
      if (pieces === undefined) throw new Error(`${path} does not exist`);
      return file(pieces);
    },
    truncate: async (path, size) => {
      const pieces = files.get(path);
      if (pieces === undefined) throw new Error(`${path} does not exist`);
      files.set(path, [packed(whole(pieces).subarray(0, size))]);
    },
    rename: async (from, to) => {
      for (const [path, pieces] of [...files]) {
        if (path !== from && !path.startsWith(`${from}/`)) continue;
        files.delete(path);
        files.set(to + path.slice(from.length), pieces);
      }
    },
    remove: async (path) => {
      for (const known of [...files.keys()])
        if (known === path || known.startsWith(`${path}/`)) files.delete(known);
    },
    syncDirectory: async () => {},
  };
}

function packed(bytes: Uint8Array): Piece {
  return { length: bytes.length, packed: zstdCompressSync(bytes) };
}

function unpacked({ packed }: Piece): Uint8Array {
  return zstdDecompressSync(packed);
}

function whole(pieces: readonly Piece[]): Uint8Array {
  return Buffer.concat(pieces.map(unpacked));
}

function readAcross(pieces: readonly Piece[], offset: number, length: number): Uint8Array {
  const parts: Uint8Array[] = [];
  let start = 0;
  let wanted = length;
  for (const piece of pieces) {
    const from = Math.max(0, offset - start);
    if (from < piece.length && wanted > 0) {
      const part = unpacked(piece).subarray(from, Math.min(piece.length, from + wanted));
      parts.push(part);
      wanted -= part.length;
    }
    start += piece.length;
  }
  return parts.length === 1 && parts[0] !== undefined ? parts[0] : Buffer.concat(parts);
}
