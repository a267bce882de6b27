/** The interface between a gossip pool (LAN or WAN) and the rest of the agent. */

import type { Coordinate } from '../../shared/model/coordinate.ts';

export type MemberStatus = 'none' | 'alive' | 'leaving' | 'left' | 'failed';

/** The number of each status on the wire and in `/v1/agent/members`. */
export const MEMBER_STATUS_NUMBER: Readonly<Record<MemberStatus, number>> = {
  none: 0,
  alive: 1,
  leaving: 2,
  left: 3,
  failed: 4,
};

export interface GossipMember {
  readonly name: string;
  /** An IP address without a port. */
  readonly address: string;
  readonly port: number;
  readonly tags: Readonly<Record<string, string>>;
  readonly status: MemberStatus;
  /** Protocol min, max, current, delegate min, max, current. */
  readonly versions: readonly [number, number, number, number, number, number];
}

export type GossipEvent =
  | {
      readonly kind: 'member-join' | 'member-leave' | 'member-failed' | 'member-update' | 'member-reap';
      readonly members: readonly GossipMember[];
    }
  | { readonly kind: 'user'; readonly lTime: bigint; readonly name: string; readonly payload: Uint8Array };

/** Timing of failure detection and dissemination. */
export interface GossipTimers {
  readonly probeIntervalMs: number;
  readonly probeTimeoutMs: number;
  readonly suspicionMult: number;
  readonly gossipIntervalMs: number;
  readonly gossipNodes: number;
  readonly retransmitMult: number;
  readonly pushPullIntervalMs: number;
  readonly gossipToTheDeadMs: number;
  readonly tcpTimeoutMs: number;
  readonly reconnectIntervalMs: number;
  readonly reconnectTimeoutMs: number;
  readonly tombstoneTimeoutMs: number;
  readonly leavePropagateDelayMs: number;
}

const HOUR_MS = 3_600_000;

/** Consul's profiles. */
export const LAN_TIMERS: GossipTimers = {
  probeIntervalMs: 1000,
  probeTimeoutMs: 500,
  suspicionMult: 4,
  gossipIntervalMs: 200,
  gossipNodes: 3,
  retransmitMult: 4,
  pushPullIntervalMs: 30_000,
  gossipToTheDeadMs: 30_000,
  tcpTimeoutMs: 10_000,
  reconnectIntervalMs: 30_000,
  reconnectTimeoutMs: 72 * HOUR_MS,
  tombstoneTimeoutMs: 24 * HOUR_MS,
  leavePropagateDelayMs: 3000,
};

export const WAN_TIMERS: GossipTimers = {
  ...LAN_TIMERS,
  probeIntervalMs: 5000,
  probeTimeoutMs: 3000,
  suspicionMult: 6,
  gossipIntervalMs: 500,
  pushPullIntervalMs: 60_000,
  gossipToTheDeadMs: 60_000,
  tcpTimeoutMs: 30_000,
};

export interface GossipConfig {
  readonly pool: 'lan' | 'wan';
  readonly nodeName: string;
  /** IP to listen on, UDP and TCP on one port. */
  readonly bindAddress: string;
  readonly bindPort: number;
  /** The IP address advertised to other members. */
  readonly advertiseAddress: string;
  readonly advertisePort: number;
  readonly tags: Readonly<Record<string, string>>;
  readonly timers: GossipTimers;
  /** AES keys, 16, 24 or 32 bytes each, primary first; empty means no encryption. */
  readonly keys: readonly Uint8Array[];
  readonly encryptVerifyIncoming: boolean;
  readonly encryptVerifyOutgoing: boolean;
  /** The file of known members and clocks, such as `serf/local.snapshot`. Undefined disables persistence. */
  readonly snapshotPath: string | undefined;
  /** The file of the other datacenters' servers, in the snapshot's directory. */
  readonly remoteServersPath?: string | undefined;
  readonly rejoinAfterLeave: boolean;
  /** JSON keyring file; undefined keeps keys in memory only. */
  readonly keyringPath: string | undefined;
  /**
   * Validates remote members. An error message rejects the whole join or the single alive message. `isJoin`
   * is true for a join push/pull, which passes the complete remote list. An alive message is preceded by any other
   * live member with its node ID.
   */
  readonly mergeCheck: (members: readonly GossipMember[], isJoin: boolean) => string | undefined;
  /** Restricts the IP addresses of members and of the senders announcing them. Undefined allows all. */
  readonly isAllowedAddress?: ((address: string) => boolean) | undefined;
}

export interface PeekedMembers {
  readonly members: readonly GossipMember[];
  /** Whether every address has responded. */
  readonly isComplete: boolean;
  /** Set if nothing listens at one of the addresses. */
  readonly isRefused?: true;
}

export type KeyOperation = 'install' | 'use' | 'remove' | 'list';

export interface KeyOperationResult {
  /** Number of live members queried, including this one. */
  readonly numNodes: number;
  readonly numResponses: number;
  readonly numErrors: number;
  /** Errors and truncation notices by member name. */
  readonly messages: Readonly<Record<string, string>>;
  /** Number of members holding each base64 key. Set by `list`. */
  readonly keys: Readonly<Record<string, number>>;
  readonly primaryKeys: Readonly<Record<string, number>>;
  /** `1/3 nodes reported failure`, `2/3 nodes reported success`; undefined when all went well. */
  readonly error: string | undefined;
}

export interface GossipPool {
  /** Binds UDP and TCP. Rejects with the system's error, naming address and port. */
  start(): Promise<void>;
  /**
   * Joins by push/pull with every address (`host`, `host:port`, `[v6]:port`, `name/host:port`), including all
   * results of a DNS name.
   *
   * @param onFailure learns of each address that failed, even if others were reached
   * @returns the number of members reached
   * @throws Error listing each failure if none was reached
   */
  join(
    addresses: readonly string[],
    ignoreOldEvents: boolean,
    onFailure?: (text: string) => void,
  ): Promise<number>;
  /**
   * Announces the leave and waits a bounded time for it to propagate. The pool keeps responding until
   * `shutdown`.
   */
  leave(): Promise<void>;
  /** Closes sockets and timers. Idempotent. */
  shutdown(): Promise<void>;
  members(): readonly GossipMember[];
  /**
   * Whether the member is listed as alive but is unresponsive, and will be marked failed within seconds
   * unless it refutes.
   */
  isSuspect(name: string): boolean;
  localMember(): GossipMember;
  /** Replaces the local tags and announces them. */
  setTags(tags: Readonly<Record<string, string>>): void;
  /**
   * Moves a failed member to left, and erases it if `prune` is set.
   *
   * @throws Error `No node found with name 'x'`
   */
  forceLeave(name: string, prune: boolean): Promise<void>;
  /** @throws Error when name and payload exceed the size limits */
  fireEvent(name: string, payload: Uint8Array, coalesce: boolean): void;
  /**
   * Changes or lists the gossip keys on every member, including this one. Each saves its keyring file before it responds.
   *
   * @param key 16, 24 or 32 bytes; empty for `list`
   * @param relayFactor number of members that relay each response, 0–5
   */
  keyOperation(operation: KeyOperation, key: Uint8Array, relayFactor: number): Promise<KeyOperationResult>;
  /** The local keys, primary first. */
  gossipKeys(): readonly Uint8Array[];
  coordinate(): Coordinate;
  /** The last coordinate received from a member, if any. */
  coordinateOf(name: string): Coordinate | undefined;
  /** The `serf_lan` or `serf_wan` section of `info`, with Consul's keys. */
  stats(): Readonly<Record<string, string>>;
  /** @returns a function that ends the subscription */
  subscribe(listener: (event: GossipEvent) => void): () => void;
  /** Tries to join the members in the snapshot file, and resolves with the number reached. */
  rejoinFromSnapshot(): Promise<number>;
  /** The address of a member that was alive when this agent last knew of it, also before a restart. */
  recordedAddress(name: string): RecordedAddress | undefined;
  /** Fetches the member lists at join addresses within three seconds, and changes neither side. Never rejects. */
  peek(addresses: readonly string[]): Promise<PeekedMembers>;
}

export interface RecordedAddress {
  /** `host:port`. */
  readonly address: string;
  /** Whether this agent has left the pool since, without `rejoin_after_leave`. */
  readonly isBeforeLeave: boolean;
}
