/** Reads the usable part of a possibly damaged log, without modifying it. */

import { messageOf } from '../../../shared/errors.ts';
import type { Disk } from './disk.ts';
import { findLostLogEnd, readLogEnd } from './log-end.ts';
import { EMPTY_LOG, type StoredLog } from './log-storage.ts';
import type { WalItem } from './record.ts';
import { Replay } from './replay.ts';
import { listSegments, parseSegment } from './segments.ts';

export interface SalvagedLog {
  /** The entries before the damage, with the latest readable term and vote. */
  readonly stored: StoredLog;
  /** The first index that neither `stored` nor the snapshot holds. */
  readonly nextIndex: number;
  /** The index of the last readable entry, which may lie beyond the damage. */
  readonly lastIndex: number;
  /** The location and kind of the first damage. */
  readonly damage: string | undefined;
}

/** @param snapshotIndex damage among the entries up to this index loses nothing */
export async function salvageLog(disk: Disk, directory: string, snapshotIndex: number): Promise<SalvagedLog> {
  const marked = await readLogEnd(disk, directory);
  let replay = new Replay();
  let { hardState } = EMPTY_LOG;
  let damage: string | undefined;
  let isContiguous = true;
  let lastIndex = 0;
  for await (const item of readItems(disk, directory)) {
    if (item.kind === 'hard-state' && item.hardState.term >= hardState.term) hardState = item.hardState;
    if (item.kind === 'entries') {
      lastIndex = item.entries.at(-1)?.index ?? lastIndex;
      const followsSnapshot = item.entries.some(({ index }) => index <= snapshotIndex + 1);
      if (!isContiguous && followsSnapshot) [replay, isContiguous] = [new Replay(), true];
    }
    if (!isContiguous) continue;
    const problem = item.kind === 'damage' ? item.what : problemOf(replay, item);
    isContiguous = problem === undefined;
    damage ??= problem;
  }
  const stored = { ...replay.finish(), hardState };
  const nextIndex = Math.max(snapshotIndex, stored.entries.at(-1)?.index ?? 0) + 1;
  const lost =
    damage === undefined ? await findLostLogEnd(disk, directory, stored, snapshotIndex, marked) : undefined;
  return { stored, nextIndex, lastIndex, damage: lost ? `${lost.path}: ${lost.what}` : damage };
}

async function* readItems(
  disk: Disk,
  directory: string,
): AsyncGenerator<WalItem | { readonly kind: 'damage'; readonly what: string }> {
  const files = await listSegments(disk, directory);
  for (const file of files) {
    if (file.gap !== undefined) yield { kind: 'damage', what: `${file.path}: ${file.gap}` };
    const bytes = (await disk.read(file.path)) ?? new Uint8Array(0);
    for (const part of parseSegment(bytes, file.sequence, file === files.at(-1))) {
      if (part.kind === 'batch') yield* part.items;
      if (part.kind === 'damaged')
        yield { kind: 'damage', what: `${file.path} at offset ${part.offset}: ${part.what}` };
    }
  }
}

function problemOf(replay: Replay, item: WalItem): string | undefined {
  try {
    replay.add(item);
    return undefined;
  } catch (error) {
    return messageOf(error);
  }
}
