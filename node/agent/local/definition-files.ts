/** Atomic, crash-safe writes of small files under data_dir. */

import { mkdir, open, readdir, readFile, rename, unlink } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { isOutOfDescriptors } from '../../../shared/errors.ts';
import { syncDirectory } from '../../lib/sync-directory.ts';
import type { Label } from '../manifest/format.ts';
import type { Manifest } from '../manifest/manifest.ts';

export interface StoredFile {
  readonly path: string;
  /** The content, or why it could not be read. */
  readonly content: string | Error;
}

/**
 * Writes and removes files by path. A newer operation replaces a pending one for the same path.
 *
 * Invariants: at most one operation per path and `MAX_PARALLEL` in total are in flight. Memory is bounded by
 * the number of paths with a pending operation.
 */
export class DefinitionFiles {
  readonly #pending = new Map<string, PendingOperation>();
  readonly #active = new Set<string>();
  readonly #folders = new Set<string>();
  readonly #running = new Map<string, PendingOperation>();
  /** Files whose removal may not be durable, because the directory could not be synced. */
  readonly #unsynced = new Set<string>();
  readonly #folderSyncs = new FolderSyncs();
  readonly #manifest: Manifest | undefined;

  constructor(manifest?: Manifest) {
    this.#manifest = manifest;
  }

  /**
   * @param isDurable false skips the fsync, for content that may be lost in a crash. The replacement is still
   * atomic.
   * @returns resolves once this write or a newer operation on the path is on disk; rejects with the file
   * system error
   */
  write(path: string, text: string, isDurable = true): Promise<void> {
    return this.#enqueue(path, { text, isDurable });
  }

  /** Like a durable `write`, and lists the file in the manifest. */
  writeListed(path: string, text: string, label: Label): Promise<void> {
    return this.#enqueue(path, { text, isDurable: true, label });
  }

  /** Succeeds if the file does not exist. */
  remove(path: string): Promise<void> {
    return this.#enqueue(path, { text: undefined, isDurable: true });
  }

  /** Resolves when nothing is pending. */
  async idle(): Promise<void> {
    while (this.#pending.size > 0 || this.#active.size > 0)
      await Promise.allSettled(
        [...this.#pending.values(), ...this.#running.values()].map((operation) => operation.promise),
      );
  }

  #enqueue(path: string, content: Content): Promise<void> {
    const before = this.#pending.get(path);
    if (before !== undefined) {
      before.content = { ...content, isDurable: content.isDurable || before.content.isDurable };
      return before.promise;
    }
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    // Callers that await still see the failure. This only prevents an unhandled rejection.
    promise.catch(() => {});
    this.#pending.set(path, { content, promise, resolve, reject });
    this.#startNext();
    return promise;
  }

  #startNext(): void {
    for (const [path, operation] of this.#pending) {
      if (this.#active.size >= MAX_PARALLEL) return;
      if (this.#active.has(path)) continue;
      this.#pending.delete(path);
      this.#active.add(path);
      this.#running.set(path, operation);
      void this.#perform(path, operation);
    }
  }

  async #perform(path: string, operation: PendingOperation): Promise<void> {
    try {
      const { isDurable, label, text } = operation.content;
      if (text === undefined) await this.#removeFile(path);
      else await this.#replaceFile(path, text, isDurable);
      if (label !== undefined) this.#manifest?.add(path, label);
      operation.resolve();
    } catch (error) {
      operation.reject(error);
    }
    this.#active.delete(path);
    this.#running.delete(path);
    this.#startNext();
  }

  async #replaceFile(path: string, text: string, isDurable: boolean): Promise<void> {
    const folder = dirname(path);
    if (!this.#folders.has(folder)) {
      await mkdir(folder, { recursive: true, mode: 0o700 });
      this.#folders.add(folder);
    }
    const temporary = `${path}${TEMPORARY_SUFFIX}`;
    const file = await open(temporary, 'w', 0o600);
    try {
      await file.writeFile(text);
      if (isDurable) await file.datasync();
    } finally {
      await file.close();
    }
    await rename(temporary, path);
    // The rename is durable only after the directory is synced.
    if (isDurable) await this.#folderSyncs.sync(folder);
  }

  async #removeFile(path: string): Promise<void> {
    await this.#manifest?.remove(path);
    try {
      await unlink(path);
    } catch (error) {
      if (!isNotFound(error)) throw error;
      if (!this.#unsynced.has(path)) return;
    }
    this.#unsynced.add(path);
    await this.#folderSyncs.sync(dirname(path));
    this.#unsynced.delete(path);
  }
}

/**
 * Reads the regular files of a directory and removes leftover temporary files. A missing directory is empty.
 */
export async function readFolder(folder: string): Promise<StoredFile[]> {
  let names: string[];
  try {
    const entries = await readdir(folder, { withFileTypes: true });
    names = entries.filter((entry) => entry.isFile()).map((entry) => entry.name);
  } catch (error) {
    if (isNotFound(error)) return [];
    throw error;
  }
  const leftOver = names.filter((name) => name.endsWith(TEMPORARY_SUFFIX));
  await Promise.all(leftOver.map((name) => unlink(join(folder, name))));
  const wanted = names.filter((name) => !name.endsWith(TEMPORARY_SUFFIX)).sort();
  const files: StoredFile[] = [];
  for (let at = 0; at < wanted.length; at += MAX_PARALLEL_READS) {
    const part = wanted.slice(at, at + MAX_PARALLEL_READS);
    files.push(...(await Promise.all(part.map((name) => readStored(join(folder, name))))));
  }
  return files;
}

const TEMPORARY_SUFFIX = '.tmp';
/** More operations would only queue in the libuv thread pool and delay its other users. */
const MAX_PARALLEL = 4;
const MAX_PARALLEL_READS = 32;

interface Content {
  readonly text: string | undefined;
  readonly isDurable: boolean;
  readonly label?: Label;
}

interface PendingOperation {
  content: Content;
  readonly promise: Promise<void>;
  readonly resolve: () => void;
  readonly reject: (error: unknown) => void;
}

/** Coalesces directory fsyncs: one runs, and all callers that arrive meanwhile share the next. */
class FolderSyncs {
  readonly #running = new Map<string, Promise<void>>();
  readonly #next = new Map<string, Promise<void>>();

  /** Resolves when a sync that began after this call has ended. */
  sync(folder: string): Promise<void> {
    const running = this.#running.get(folder);
    if (running === undefined) return this.#start(folder);
    const waiting = this.#next.get(folder);
    if (waiting !== undefined) return waiting;
    const next = running
      .catch(() => {})
      .then(() => {
        this.#next.delete(folder);
        return this.#start(folder);
      });
    this.#next.set(folder, next);
    return next;
  }

  #start(folder: string): Promise<void> {
    const sync = syncDirectory(folder).finally(() => this.#running.delete(folder));
    this.#running.set(folder, sync);
    return sync;
  }
}

async function readStored(path: string): Promise<StoredFile> {
  try {
    return { path, content: await readFile(path, 'utf8') };
  } catch (error) {
    // That says nothing about the file, which would count as damaged.
    if (isOutOfDescriptors(error)) throw error;
    return { path, content: error instanceof Error ? error : new Error(String(error)) };
  }
}

function isNotFound(error: unknown): boolean {
  return error instanceof Error && 'code' in error && error.code === 'ENOENT';
}
