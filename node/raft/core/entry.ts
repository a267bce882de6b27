/** The basic Raft types: log entries, hard state and snapshot metadata. */

import type { LogIndex, NodeId, RaftPeer, Term } from '../types.ts';

export type EntryKind = 'command' | 'noop' | 'configuration';

/** One slot of the replicated log. `data` is empty for `noop` and JSON (see configuration.ts) for `configuration`. */
export interface LogEntry {
  readonly index: LogIndex;
  readonly term: Term;
  readonly kind: EntryKind;
  readonly data: Uint8Array;
}

/** State that must survive a restart: the current term and the vote cast in it. */
export interface HardState {
  readonly term: Term;
  readonly vote: NodeId | undefined;
}

/** A snapshot's last included index and term, and the membership at that index. */
export interface SnapshotMeta {
  readonly index: LogIndex;
  readonly term: Term;
  readonly peers: readonly RaftPeer[];
  readonly configurationIndex: LogIndex;
}

/** Per-entry overhead counted toward the byte limits of appends and queues. */
export const ENTRY_OVERHEAD_BYTES = 16;

export const NO_BYTES = new Uint8Array(0);

/** The only conversions to the branded types. Callers validate the range. */
export const asTerm = (value: number): Term => value as Term;
export const asIndex = (value: number): LogIndex => value as LogIndex;
export const asNodeId = (value: string): NodeId => value as NodeId;

export const ZERO_TERM = asTerm(0);
export const ZERO_INDEX = asIndex(0);

export function entryBytes(entry: LogEntry): number {
  return entry.data.length + ENTRY_OVERHEAD_BYTES;
}

/** A protocol invariant was violated. The process must stop to avoid corrupting data. */
export class RaftInvariantError extends Error {
  override readonly name = 'RaftInvariantError';
}
