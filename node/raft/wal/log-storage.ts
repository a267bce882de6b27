/** The log storage interface, and a non-persistent implementation for `-dev`. */

import type { Configuration } from '../core/configuration.ts';
import { type HardState, type LogEntry, ZERO_INDEX, ZERO_TERM } from '../core/entry.ts';
import type { LogIndex, Term } from '../types.ts';
import type { WalItem } from './record.ts';

/** The contents of a log when it is opened. */
export interface StoredLog {
  readonly hardState: HardState;
  /** Entries with consecutive indexes. */
  readonly entries: readonly LogEntry[];
  /** The snapshot position of the last log reset, if the log starts directly after it. */
  readonly reset: { readonly index: LogIndex; readonly term: Term } | undefined;
  /** A lower bound on the commit index, at most the last entry's index. */
  readonly commitIndex: LogIndex;
  /** Membership set by an operator's recovery and not yet replaced by an entry. */
  readonly recovery: Configuration | undefined;
}

export interface LogStorage {
  /** Reads everything. Called once, before anything else. Rejects when the log is damaged. */
  load(): Promise<StoredLog>;
  /**
   * Resolves when the items are durable. Calls must not overlap. After a rejection the log is unusable,
   * unless the error is a `Shortage`: then nothing was appended and the call can be retried.
   */
  append(items: readonly WalItem[]): Promise<void>;
  /** Entries up to `index` are no longer needed. */
  compact(index: LogIndex): Promise<void>;
  close(): Promise<void>;
}

export const EMPTY_LOG: StoredLog = {
  hardState: { term: ZERO_TERM, vote: undefined },
  entries: [],
  reset: undefined,
  commitIndex: ZERO_INDEX,
  recovery: undefined,
};

/** Persists nothing and reports every append as durable immediately. */
export function createVolatileLog(): LogStorage {
  const done = Promise.resolve();
  return {
    load: async () => EMPTY_LOG,
    append: () => done,
    compact: () => done,
    close: () => done,
  };
}
