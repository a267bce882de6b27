/**
 * Detects a log that has lost its end. A shortened log is valid in itself, so the file `log-end` records an index that
 * was committed and on this disk. Raft never removes such an entry.
 */

import { type Clock, repeat } from '../../../shared/env.ts';
import { type Disk, writeFile } from './disk.ts';
import type { StoredLog } from './log-storage.ts';
import { listSegments } from './segments.ts';

const FIRST_MARK_MS = 1000;
const MARK_INTERVAL_MS = 5000;

export interface LogEndMarker {
  /** Records the final index. Never rejects. */
  close(): Promise<void>;
}

/** @param safeIndex the highest index that is both committed and durable */
export function markLogEnd(
  disk: Disk,
  directory: string,
  clock: Clock,
  safeIndex: () => number,
): LogEndMarker {
  const path = `${directory}/log-end`;
  let marked = 0;
  let pending = Promise.resolve();
  const write = async (): Promise<void> => {
    const index = safeIndex();
    if (index <= marked) return;
    await disk.remove(`${path}.tmp`);
    await writeFile(disk, `${path}.tmp`, Buffer.from(`${index}\n`));
    await disk.rename(`${path}.tmp`, path);
    marked = index;
  };
  const mark = (): Promise<void> => {
    // An older mark stays true, and the log's own writes report a failing disk.
    pending = pending.then(write).catch(() => undefined);
    return pending;
  };
  const timer = repeat(clock, MARK_INTERVAL_MS, mark, FIRST_MARK_MS);
  return {
    close() {
      timer.cancel();
      return mark();
    },
  };
}

/** @returns undefined if the text is not a whole mark */
export function parseLogEnd(text: string): number | undefined {
  return /^\d{1,15}\r?\n$/.test(text) ? Number(text) : undefined;
}

export interface LostLogEnd {
  /** The newest segment, or the pattern of their names if none is left. */
  readonly path: string;
  readonly what: string;
}

/** @param snapshotIndex that of the newest usable snapshot, or 0 */
export async function findLostLogEnd(
  disk: Disk,
  directory: string,
  { entries, hardState, reset }: StoredLog,
  snapshotIndex: number,
): Promise<LostLogEnd | undefined> {
  const marked = parseLogEnd(new TextDecoder().decode(await disk.read(`${directory}/log-end`))) ?? 0;
  const lastIndex = Math.max(snapshotIndex, entries.at(-1)?.index ?? reset?.index ?? 0);
  // A snapshot can cover the mark, but a server that wrote a mark had also stored a term.
  const isEmptied = marked > 0 && hardState.term === 0;
  if (lastIndex >= marked && !isEmptied) return undefined;
  const lost =
    lastIndex < marked
      ? `entries ${lastIndex + 1} to at least ${marked}`
      : `its vote and any entries after ${lastIndex}`;
  return {
    path: (await listSegments(disk, directory)).at(-1)?.path ?? `${directory}/log-*.wal`,
    what: `the newest segment was truncated or deleted, and the log has lost ${lost}`,
  };
}
