/** The record types of the state tables. Records and their lists are immutable; a change replaces them. */

import type { HealthCheck, InstanceName, Node, Service } from '../../shared/model/catalog.ts';
import type { Coordinate } from '../../shared/model/coordinate.ts';
import type {
  DepartedItem,
  FloatingPart,
  FloatingPlace,
  Renewal,
  StoredWait,
} from '../../shared/model/floating.ts';
import type { HistoryEntry } from '../../shared/model/history.ts';
import type { PreparedQuery, QueryService } from '../../shared/model/prepared-query.ts';
import type { Uint64 } from '../../shared/model/schema.ts';
import type { Session } from '../../shared/model/session.ts';
import type { PackedBytes } from './collections/packed-bytes.ts';

/** A node with its node-level checks, ordered by check ID. */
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

/** Invariant: `changes` has every change to the service after `sinceIndex`, oldest first. */
export interface InstanceChangesRecord {
  readonly sinceIndex: number;
  readonly changes: readonly { readonly index: number; readonly name: InstanceName }[];
}

/** `modifyIndex` never decreases. `session` is '' if the key is not locked. */
export interface KvRecord {
  readonly key: string;
  readonly value: PackedBytes;
  readonly flags: Uint64;
  readonly lockIndex: number;
  readonly session: string;
  readonly createIndex: number;
  readonly modifyIndex: number;
}

/** A previous value of a key, with the index and time of the write that replaced or deleted it. */
export interface KvVersionRecord extends Pick<KvRecord, 'value' | 'flags'> {
  readonly index: number;
  readonly timeMs: number;
  readonly isDeleted: boolean;
  /** The author of the write, as in the history. Stored from protocol level 4. */
  readonly by?: string;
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

/** One chunk of the snapshot for restore `id`. */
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
  /** Undefined unless the query is a template. One whose pattern no longer compiles is unusable, and matches no name. */
  readonly render: RenderTemplate | 'unusable' | undefined;
}

/** @param name the requested name */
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
  /** At most one per check. Stored from protocol level 7. */
  readonly waits?: readonly StoredWait[];
  /** At most one per check. Stored from protocol level 8. */
  readonly renewals?: readonly Renewal[];
  /** See `PlacedService.gateway`. Stored from protocol level 11. */
  readonly gateway?: string;
  /** Stored from protocol level 11. */
  readonly origin?: Origin;
  /** See `impliedAddressOf`. Stored from protocol level 11. */
  readonly impliedAddress?: string;
}

/** What decides whose a floating service is, when hosts share an ID. */
export interface Origin {
  /** The address from which it was last registered, other than by an edit, and the log index of that. */
  readonly caller: string;
  readonly index: number;
  /** The requested IDs of the service and its checks that several hosts have had at once. See `itemKey`. */
  readonly sharedIds?: readonly string[];
  /** The hosts whose instances it has recently replaced. */
  readonly predecessors?: readonly { readonly address: string; readonly untilMs: number }[];
}

/** A service or check that an agent had when it left. */
export interface Departure extends DepartedItem {
  readonly nodeId: string;
}

/** `digest` is that of the item's key, `nodeId` is in lower case, and `index` is when it got its fate. */
export type AbsentItem = { readonly digest: string; readonly nodeId: string; readonly index: number } & (
  | { readonly fate: 'left'; readonly item: string; readonly departure: Departure }
  | { readonly fate: 'removed' }
);

/** Invariant: `count` results totalling `bytes` are stored, all with sequence numbers ≥ `floor`. */
export interface WriteWindow {
  /** Lower sequence numbers are acknowledged or evicted, and are never applied again. */
  readonly floor: number;
  readonly count: number;
  readonly bytes: number;
}

/** The window's fields describe the owner's writes, or all writes if there is no `guests` window. */
export interface WriteSession extends WriteWindow {
  readonly id: string;
  /** Index of the last write. */
  readonly index: number;
  readonly usedMs: number;
  /** The accessor ID that opened the session, '' without ACLs. Absent below protocol level 4, like the next two. */
  readonly owner?: string;
  /** Whether a token other than the owner's has written, as a gateway's clients do. */
  readonly isShared?: boolean;
  /** The writes of those other tokens. */
  readonly guests?: WriteWindow;
}

export interface StoredWriteResult {
  /** Booleans and strings verbatim, other values as msgpack, or undefined if the result is not kept. */
  readonly result: boolean | string | Uint8Array | undefined;
  readonly bytes: number;
  /** Identifies the request that may read the result. Absent below protocol level 4. */
  readonly digest?: string;
}

/** A stored history entry. '' and 0 mean that a field is absent. */
export interface StoredHistoryEntry
  extends Required<
    Omit<
      HistoryEntry,
      | 'Address'
      | 'Caller'
      | 'FirstTime'
      | 'FormerAddress'
      | 'FormerService'
      | 'FromAddress'
      | 'Kind'
      | 'Origin'
      | 'Time'
      | 'ToAddress'
      | 'Via'
    >
  > {
  /** Stored from protocol level 10, like the next three. */
  readonly Address?: string;
  readonly FormerAddress?: string;
  readonly FormerService?: string;
  /** See `CallOptions.callerAddress`. */
  readonly Caller?: string;
  /** Stored from protocol level 6, and only for a replacement. */
  readonly FromAddress?: string;
  readonly ToAddress?: string;
  readonly TimeMs: number;
  /** The time of the first change in a merged entry. Stored from protocol level 4. */
  readonly FirstTimeMs?: number;
  /** A deregistration that was certainly not automatic. Stored from protocol level 7. */
  readonly IsRequested?: boolean;
  /** Stored from protocol level 7, and only for a token. */
  readonly Origin?: NonNullable<HistoryEntry['Origin']> | '';
}

/** A batch of older, immutable entries, stored as JSON because that takes a quarter of the memory. */
export interface HistoryChunk {
  readonly json: string;
  readonly newestIndex: number;
  /** The time range of the entries. */
  readonly sinceMs: number;
  readonly untilMs: number;
}

/**
 * The history of one kind of change, oldest first. Invariant: `recent` is shared between versions of the
 * record. Only its first `count` entries belong to this version, and those never change.
 */
export interface HistoryRecord {
  readonly chunks: readonly HistoryChunk[];
  readonly chunkBytes: number;
  readonly recent: StoredHistoryEntry[];
  readonly count: number;
  readonly recentBytes: number;
  /** Whether some recent entries may be mergeable. */
  readonly hasRepeats: boolean;
  /** Index of the newest evicted entry, or 0. */
  readonly droppedIndex: number;
}

export interface RosterEntry {
  readonly name: string;
  /**
   * A `new` gateway is up, and may turn out to replace another. A `missing` one has stopped reporting. A `lapsed` one has too,
   * but may have been removed on purpose.
   */
  readonly state: 'new' | 'up' | 'missing' | 'lapsed';
  /** Stored from protocol level 7. */
  readonly mode?: 'standalone' | 'embedded' | undefined;
}
