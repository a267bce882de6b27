/**
 * The file system interface used by Raft, kept small so that tests can simulate torn writes, errors and a
 * full disk.
 */

import { constants } from 'node:os';
import { isOutOfDescriptors } from '../../../shared/errors.ts';

/** A file open for appending. Calls must not overlap. */
export interface AppendFile {
  /** Adds the bytes at the end. Not durable before `sync`. */
  append(bytes: Uint8Array): Promise<void>;
  /** Equivalent to `append` then `sync`, in one system call where possible. */
  appendDurably(bytes: Uint8Array): Promise<void>;
  /** Makes the appended bytes durable. After a failure the file's contents are undefined. */
  sync(): Promise<void>;
  close(): Promise<void>;
}

/** Paths are `/`-separated. Failures reject with an Error that names the path. */
export interface Disk {
  /** Names in the directory, sorted; empty when it does not exist. */
  list(directory: string): Promise<readonly string[]>;
  /** Creates the directory and its parents. */
  makeDirectory(directory: string): Promise<void>;
  /** The whole file, or undefined when it does not exist. */
  read(path: string): Promise<Uint8Array | undefined>;
  /** Reads up to `length` bytes at `offset`. May use `into`, which must hold at least `length` bytes. */
  readAt(path: string, offset: number, length: number, into?: Uint8Array): Promise<Uint8Array>;
  /** Creates or truncates the file. Its directory entry is durable after `syncDirectory`. */
  create(path: string): Promise<AppendFile>;
  /** Opens an existing file, optimized for `appendDurably`. */
  open(path: string): Promise<AppendFile>;
  /** Durably truncates the file to `size` bytes. */
  truncate(path: string, size: number): Promise<void>;
  rename(from: string, to: string): Promise<void>;
  /** Removes a file or directory recursively. Succeeds if it does not exist. */
  remove(path: string): Promise<void>;
  /** Makes creations, renames and removals directly in the directory durable. */
  syncDirectory(directory: string): Promise<void>;
}

/** Writes and syncs a small file. */
export async function writeFile(disk: Disk, path: string, bytes: Uint8Array): Promise<void> {
  const file = await disk.create(path);
  try {
    await file.append(bytes);
    await file.sync();
  } finally {
    await file.close();
  }
}

/** A lack of disk space, which includes an exceeded quota, or of file descriptors. Neither damages a file. */
export type Shortage = 'space' | 'descriptors';

/** @returns undefined for any other error */
export function shortageOf(error: unknown): Shortage | undefined {
  const { code, errno, syscall } = Object(error);
  // libuv has no name for an exceeded quota.
  if (code === 'ENOSPC' || code === 'EDQUOT' || errno === -constants.errno.EDQUOT) return 'space';
  // A network file system can also fail a write with this code, and the file's contents are then unknown.
  return syscall === 'open' && isOutOfDescriptors(error) ? 'descriptors' : undefined;
}
