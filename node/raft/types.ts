/** The interface between Raft and the rest of the agent. */

declare const brand: unique symbol;
type Branded<T, Name extends string> = T & { readonly [brand]: Name };

/** A Raft term, integer ≥ 0. */
export type Term = Branded<number, 'Term'>;
/** A position in the log, integer ≥ 0; the first entry is 1. */
export type LogIndex = Branded<number, 'LogIndex'>;
/** A server's node UUID; peers are identified by it, addresses may change. */
export type NodeId = Branded<string, 'NodeId'>;

export interface RaftPeer {
  readonly id: NodeId;
  /** `host:port` of the peer's RPC listener. */
  readonly address: string;
  /** A learner receives the log but neither votes nor counts towards a quorum. */
  readonly isVoter: boolean;
}

/** The replicated state machine. Calls never overlap. */
export interface StateMachine {
  /**
   * Applies one committed command. Must be deterministic given its arguments and earlier calls.
   *
   * @returns the result for `propose` (a rejected command is a result, not an exception), or steps that
   * compute it. Other work runs between steps, and the state is unchanged until the last one.
   * @throws only on a violated invariant; the process then stops to avoid corrupting data
   */
  apply(data: Uint8Array, index: LogIndex, term: Term): unknown;
  /** A point-in-time view, taken without a pause, read while later entries are applied. */
  snapshot(): SnapshotView;
  /** Replaces the whole state. On failure the old state stays. */
  restore(chunks: AsyncIterable<Uint8Array>): Promise<void>;
}

export interface SnapshotView {
  /**
   * Streams the state in chunks of at most 1 MiB. Chunks may share memory, so each is valid only until the
   * next.
   */
  chunks(): AsyncIterable<Uint8Array>;
  /** Must be called exactly once. */
  release(): void;
}

/**
 * An outbound connection. Messages arrive intact and in order, or are lost. They are buffered until it opens.
 */
export interface PeerLink {
  /** Sends one message from buffers that must not be modified afterwards. Returns false if it was dropped. */
  send(...parts: readonly Uint8Array[]): boolean;
  close(): void;
}

/** An inbound connection from another server. */
export interface InboundPeer {
  readonly id: NodeId;
  /** The address that the peer advertises. */
  readonly address: string;
  close(): void;
}

/** Receives the messages of an inbound connection. */
export interface PeerReceiver {
  message(bytes: Uint8Array): void;
  closed(): void;
}

/** How the Raft driver reaches its peers. Implemented over the RPC port; in the simulator over a simulated network. */
export interface PeerNetwork {
  /** Enables outbound and inbound connections. `accept` throws to reject a peer. */
  join(
    self: { readonly from: NodeId; readonly address: string },
    accept: (inbound: InboundPeer) => PeerReceiver,
  ): void;
  /** Opens a link. `closed` is called once, asynchronously, even if the connection attempt fails. */
  connect(peer: RaftPeer, closed: () => void): PeerLink;
}

export type RaftRole = 'follower' | 'candidate' | 'leader';

/**
 * - `behind`: the server hears from a leader, but has not applied its commits for two election timeouts.
 * - `diverged`: its state differs from the other servers', and is being replaced.
 */
export type ReplicaCondition = 'ok' | 'behind' | 'diverged';

export interface RaftStatus {
  readonly role: RaftRole;
  readonly term: Term;
  readonly leader: { readonly id: NodeId; readonly address: string } | undefined;
  readonly lastLogIndex: LogIndex;
  readonly lastLogTerm: Term;
  readonly commitIndex: LogIndex;
  readonly appliedIndex: LogIndex;
  readonly lastSnapshotIndex: LogIndex;
  readonly lastSnapshotTerm: Term;
  /** Entries committed but not yet applied. */
  readonly fsmPending: number;
  /** Why the log cannot be written. `stalled`: a write has been pending for two election timeouts. */
  readonly disk: 'ok' | 'full' | 'no-descriptors' | 'stalled';
  readonly peers: readonly RaftPeer[];
  readonly configurationIndex: LogIndex;
  /** Time since the last leader contact: 0 on the leader, undefined if there has been none. */
  readonly lastContactMs: number | undefined;
  /**
   * The age of the applied state: it has everything that was committed this long ago. Undefined if it has not been
   * current since the start.
   */
  readonly stateAgeMs: number | undefined;
  readonly replica: ReplicaCondition;
  /** Each peer's match index and time since its last reply. Empty except on the leader. */
  readonly progress: ReadonlyMap<NodeId, { readonly matchIndex: LogIndex; readonly lastContactMs: number }>;
}

export type RaftEvent =
  /** This server's role, term or known leader changed. */
  | {
      readonly kind: 'leadership';
      readonly role: RaftRole;
      readonly term: Term;
      readonly leader: RaftStatus['leader'];
    }
  /** A membership entry took effect. */
  | { readonly kind: 'configuration'; readonly peers: readonly RaftPeer[] }
  | { readonly kind: 'replica'; readonly condition: ReplicaCondition }
  /** Storage or an invariant failed; the process must stop. */
  | { readonly kind: 'fatal'; readonly error: Error };

export type MembershipChange =
  { readonly kind: 'add'; readonly peer: RaftPeer } | { readonly kind: 'remove'; readonly id: NodeId };

/**
 * One Raft server. Failures are `ConsulError`s: `not-leader` (nothing was appended), `outcome-unknown`
 * (leadership was lost after the append; message "leadership lost while committing log"), `shutting-down` and
 * `too-large`.
 */
export interface RaftNode {
  /** Opens the log, restores the latest snapshot, replays the entries after it and starts the timers. */
  start(): Promise<void>;
  /** Flushes accepted writes, then stops timers and I/O. Idempotent. */
  stop(): Promise<void>;
  /** Opens the connection to a peer ahead of the first message, unless it exists. */
  connect(id: NodeId): void;
  /**
   * Appends a command. Resolves with the local `StateMachine.apply` result once it is committed and applied.
   */
  propose(data: Uint8Array): Promise<{ readonly index: LogIndex; readonly result: unknown }>;
  /**
   * Waits until a linearizable read is safe. The leader confirms its leadership with one quorum round, shared
   * by concurrent callers. A follower sends the leader one ReadIndex request per turn.
   *
   * @returns the local applied index, at least the leader's applied index at the time of the call and its term's first entry
   */
  readBarrier(): Promise<LogIndex>;
  /** Lets a leader send its heartbeats from within a long event loop turn, in which no timer fires. */
  sendOverdueHeartbeats(): void;
  /** The remaining leader lease, or 0. During it no other leader can exist, given bounded clock drift. */
  leaseLeftMs(): number;
  /** Whether large proposals should wait, because the log grows faster than it is committed or compacted. */
  isCongested(): boolean;
  /** Whether there is any log entry, snapshot or vote on disk. */
  hasState(): boolean;
  /**
   * Whether nothing may be decided from the state: the log began empty, in this run or an earlier one, and has not caught
   * up with a leader since. Also true while the log is being loaded.
   */
  isNew(): boolean;
  /** Writes the first configuration. Refused when `hasState()`. */
  bootstrap(peers: readonly RaftPeer[]): Promise<void>;
  /** Leader only; one at a time. Resolves when committed. Adding a known id changes its address or suffrage. */
  changeMembership(change: MembershipChange): Promise<void>;
  /** Leader only; to the most up-to-date voter unless named. Resolves when this server has stepped down. */
  transferLeadership(to?: NodeId): Promise<void>;
  /** Takes a snapshot now if anything was applied since the last one, and compacts the log. */
  takeSnapshot(): Promise<{ readonly index: LogIndex; readonly term: Term }>;
  /**
   * Stops applying and leading until a snapshot from one of `sources` has replaced the state. Does nothing if none of them is
   * a member.
   */
  repairState(sources: readonly NodeId[]): void;
  status(): RaftStatus;
  /** @returns a function that ends the subscription */
  subscribe(listener: (event: RaftEvent) => void): () => void;
}
