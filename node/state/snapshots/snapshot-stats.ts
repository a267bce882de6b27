/** Snapshot statistics: rows and bytes by table and by KV prefix. */

import { SnapshotReader } from './snapshot.ts';
import { checkedSection, checkRow } from './snapshot-sections.ts';

/** A row count and its encoded size. */
export interface RowStats {
  readonly rows: number;
  readonly bytes: number;
}

/**
 * Decodes a snapshot without retaining it. Call `push` for each chunk, then `finish`. They throw if the
 * stream is truncated, corrupt or from a newer version.
 */
export class SnapshotStats {
  /** Empty tables are left out. */
  readonly tables = new Map<string, RowStats>();
  /** KV statistics grouped by `partOf(key)`. Keys for which it returns undefined are skipped. */
  readonly keys = new Map<string, RowStats>();
  readonly #reader: SnapshotReader;

  constructor(partOf: (key: string) => string | undefined = () => undefined) {
    let rowBytes = 0;
    this.#reader = new SnapshotReader((_, name) => {
      checkedSection(name);
      return {
        loadBytes(_, start, end) {
          rowBytes = end - start;
          return false;
        },
        load: (row) => {
          checkRow(name, row);
          addRow(this.tables, name, rowBytes);
          const part = name === 'kv' && Array.isArray(row) ? partOf(String(row[0])) : undefined;
          if (part !== undefined) addRow(this.keys, part, rowBytes);
        },
      };
    });
  }

  push(chunk: Uint8Array): void {
    this.#reader.push(chunk);
  }

  finish(): void {
    this.#reader.finish();
  }
}

function addRow(sums: Map<string, RowStats>, name: string, bytes: number): void {
  const { rows, bytes: before } = sums.get(name) ?? { rows: 0, bytes: 0 };
  sums.set(name, { rows: rows + 1, bytes: before + bytes });
}
