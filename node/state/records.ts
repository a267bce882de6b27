/** What the tables hold. All records, lists in them included, are immutable: a change replaces them. */

import type { HealthCheck, Node, Service } from '../../shared/model/catalog.ts';
import type { Coordinate } from '../../shared/model/coordinate.ts';
import type { FloatingPart, FloatingPlace } from '../../shared/model/floating.ts';
import type { HistoryEntry } from '../../shared/model/history.ts';
import type { PreparedQuery, QueryService } from '../../shared/model/prepared-query.ts';
import type { Session } from '../../shared/model/session.ts';
import type { Uint64 } from '../../shared/model/shape.ts';
import type { PackedBytes } from './packed-bytes.ts';

/** A node with the checks that are its own rather than a service's, ordered by check ID. */
export interface NodeRecord {
  readonly key: string;
  readonly node: Node;
  readonly checks: HealthCheck[];
}

/** A service instance with its checks, ordered by check ID. Its node's record is found under `nodeKey`. */
export interface InstanceRecord {
  readonly nodeKey: string;
  readonly service: Service;
  readonly checks: HealthCheck[];
}

/** `modifyIndex` never falls; `session` is '' when the key is not locked. */
export interface KvRecord {
  readonly key: string;
  readonly value: PackedBytes;
  readonly flags: Uint64;
  readonly lockIndex: number;
  readonly session: string;
  readonly createIndex: number;
  readonly modifyIndex: number;
}

/** Until when a key can't be locked, by the wall clock of the leader that ended its lock. */
export interface LockDelay {
  readonly untilMs: number;
}

export interface CoordinateRecord {
  readonly Node: string;
  readonly Segment: string;
  readonly Coord: Coordinate;
}

/** A part of a snapshot that is being restored under this ID. */
export interface RestorePiece {
  readonly id: string;
  readonly bytes: Uint8Array;
}

/** One tag of a service name, or, with `tag` undefined, the name itself; `count` instances have it. */
export interface TagRecord {
  readonly name: string;
  readonly tag: string | undefined;
  readonly count: number;
}

/** `owner` is set for sessions created through a gateway with ACLs enabled, from protocol level 3. */
export type SessionRecord = Session & { readonly owner?: SessionOwner };

export interface SessionOwner {
  readonly accessor: string;
  /** The token's policies, roles and identities at the time; null if only the primary datacenter stores the token. */
  readonly grants: readonly string[] | null;
}

export interface PreparedQueryRecord {
  readonly query: PreparedQuery;
  /** undefined: it is no template. */
  readonly render: RenderTemplate | undefined;
}

/** @param name as asked for */
export type RenderTemplate = (name: string) => QueryService;

/**
 * Invariants: `parts` is never empty and begins with the service itself; no service ID is in two records; while the
 * node is in the catalog it has an entry for every part.
 */
export interface FloatingRecord extends FloatingPlace {
  /** See `PlacedService.since`. */
  readonly since: number;
  /** Checks as they were registered; with their last status while the node is not in the catalog. */
  readonly parts: readonly FloatingPart[];
}

/** Invariant: `count` writes with `bytes` bytes of results are remembered, all of them with sequence numbers ≥ `floor`. */
export interface WriteSession {
  readonly id: string;
  /** Lower sequence numbers are settled or forgotten and are never applied (again). */
  readonly floor: number;
  readonly count: number;
  readonly bytes: number;
  /** Of the last write. */
  readonly index: number;
  readonly usedMs: number;
}

/** `result` is as `apply` returned it when that is a boolean or text, else packed; undefined: too large. */
export interface RememberedWrite {
  readonly result: boolean | string | Uint8Array | undefined;
  readonly bytes: number;
}

/** An entry of the history as it is kept. '' and 0 say nothing. */
export interface Remembered extends Required<Omit<HistoryEntry, 'Kind' | 'Time'>> {
  readonly TimeMs: number;
}

/** Older entries, which no longer change, as text: it takes a quarter of the memory. */
export interface HistoryChunk {
  readonly json: string;
  readonly newestIndex: number;
  /** Times of its entries lie between these. */
  readonly sinceMs: number;
  readonly untilMs: number;
}

/**
 * The history of one kind of changes, the oldest first. Invariant: `recent` is shared with earlier records, and may be
 * longer than this one: its first `count` entries belong to it and stay as they are.
 */
export interface HistoryRecord {
  readonly chunks: readonly HistoryChunk[];
  readonly chunkBytes: number;
  readonly recent: Remembered[];
  readonly count: number;
  readonly recentBytes: number;
  /** Some of the recent entries may become one. */
  readonly hasRepeats: boolean;
  /** Index of the newest entry that had to make room, 0: none. */
  readonly droppedIndex: number;
}
