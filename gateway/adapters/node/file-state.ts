/** A store in `-state-dir`, with one file per key. It survives restarts, and the gateway's processes share it. */

import { hash } from 'node:crypto';
import { mkdir, readdir, readFile, rename, rm, stat, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { type Clock, repeat } from '../../../shared/env.ts';
import { messageOf } from '../../../shared/errors.ts';
import type { Logger } from '../../../shared/log.ts';
import { decodeStateFile, encodeStateFile, type StateEntry } from '../../../shared/node/state-file.ts';
import type { SharedState } from '../../cache/store.ts';

export interface FileStateOptions {
  readonly folder: string;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Bounds the files, and separately the values that are waiting to be written. Default: 64 MiB. */
  readonly maxBytes?: number;
}

const FLUSH_MS = 1000;
/** A value that expires this soon is written at once, because it would spend much of its life in the queue. */
const SHORT_TTL_MS = 2 * FLUSH_MS;
const MAX_FILES_PER_FLUSH = 200;
const SWEEP_MS = 60_000;
/** The least that a file counts toward the limit, which also bounds the number of files. */
const BLOCK_BYTES = 4096;
const OWN_FILE = /^[0-9a-f]{64}(\.\d+\.tmp)?$/;

/** Writes happen in the background and are not synced. A file that a crash has damaged counts as a miss. */
export function openFileState({
  folder,
  clock,
  logger,
  maxBytes = 64 * 2 ** 20,
}: FileStateOptions): SharedState {
  /** Values to write, oldest first. */
  const queued = new Map<string, StateEntry>();
  let queuedBytes = 0;
  let sweptMs = Number.NEGATIVE_INFINITY;
  let hasFailed = false;
  /** Serializes changes, so that a write in progress cannot undo a deletion. */
  let changes = Promise.resolve();

  const pathOf = (key: string) => join(folder, hash('sha256', key));
  const change = (work: () => Promise<void>): Promise<void> => {
    changes = changes.then(work).catch((error: unknown) => {
      if (!hasFailed)
        logger.error('cannot write to -state-dir; a restart during an outage will lose stored state', {
          error: messageOf(error),
        });
      hasFailed = true;
    });
    return changes;
  };
  const dequeue = (key: string) => {
    const entry = queued.get(key);
    if (entry !== undefined) queuedBytes -= weightOf(entry.value.length);
    queued.delete(key);
    return entry;
  };
  const write = async (key: string): Promise<void> => {
    const entry = dequeue(key);
    if (entry === undefined) return;
    const temporary = `${pathOf(key)}.${process.pid}.tmp`;
    await writeFile(temporary, encodeStateFile(entry), { mode: 0o600 });
    await rename(temporary, pathOf(key));
    hasFailed = false;
  };
  const createFolder = () => change(async () => void (await mkdir(folder, { recursive: true, mode: 0o700 })));
  const flush = async (maxFiles: number): Promise<void> => {
    if (queued.size === 0) return;
    await createFolder();
    for (const key of [...queued.keys()].slice(0, maxFiles)) await change(() => write(key));
    if (clock.monotonicMs() - sweptMs < SWEEP_MS) return;
    sweptMs = clock.monotonicMs();
    await change(() => removeOldest(folder, maxBytes));
  };
  const flusher = repeat(clock, FLUSH_MS, () => flush(MAX_FILES_PER_FLUSH));
  return {
    get: async (key) => {
      const entry = queued.get(key) ?? (await readEntry(pathOf(key)));
      return entry !== undefined && entry.expiresMs > clock.nowMs() ? entry.value : undefined;
    },
    set: async (key, value, ttlMs) => {
      const before = queued.get(key);
      const growth = weightOf(value.length) - (before === undefined ? 0 : weightOf(before.value.length));
      if (queuedBytes + growth > maxBytes) return;
      queuedBytes += growth;
      queued.set(key, { value, expiresMs: clock.nowMs() + ttlMs });
      if (ttlMs > SHORT_TTL_MS || before !== undefined) return;
      await createFolder();
      await change(() => write(key));
    },
    delete: (key) => {
      dequeue(key);
      return change(() => rm(pathOf(key), { force: true }));
    },
    close: () => {
      flusher.cancel();
      return flush(Number.POSITIVE_INFINITY);
    },
  };
}

async function readEntry(path: string): Promise<StateEntry | undefined> {
  // A missing or unreadable file is a miss.
  const content = await readFile(path).catch(() => undefined);
  return content && decodeStateFile(content);
}

/** Removes the least recently written files beyond `maxBytes`. */
async function removeOldest(folder: string, maxBytes: number): Promise<void> {
  const files = [];
  for (const name of await readdir(folder)) {
    const path = join(folder, name);
    // Another process may have removed the file.
    const found = OWN_FILE.test(name) ? await stat(path).catch(() => undefined) : undefined;
    if (found !== undefined) files.push({ path, size: found.size, writtenMs: found.mtimeMs });
  }
  let bytes = 0;
  for (const { path, size } of files.sort((a, b) => b.writtenMs - a.writtenMs)) {
    bytes += weightOf(size);
    if (bytes > maxBytes) await rm(path, { force: true });
  }
}

function weightOf(bytes: number): number {
  return Math.max(BLOCK_BYTES, bytes);
}
