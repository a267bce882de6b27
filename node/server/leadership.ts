/** Tracks the current leader and lets callers wait for leadership changes. */

import { BurstPacer } from '../../shared/async/burst-pacer.ts';
import type { Signal } from '../../shared/async/signal.ts';
import { type Env, until } from '../../shared/env.ts';
import { ConsulError } from '../../shared/errors.ts';
import type { RaftEvent, RaftNode } from '../raft/types.ts';

/** How long the last-contact time is cached, to avoid computing the Raft status for every stale read. */
const CONTACT_CACHE_MS = 10;
/** Below the second within which gateways expect a server to refuse a revoked token. */
const CATCH_UP_MS = 750;
/** Thousands of requests wait for an election. Resuming them at once would keep the new leader from sending heartbeats. */
const RESUMED_PER_TURN = 64;

export interface LastContact {
  /**
   * The age of this server's state in milliseconds, 0 under the leader's lease. Undefined if it must not serve reads: it has not
   * been current since the start, or is unfit.
   */
  readonly ms: number | undefined;
  /** False on an unfit server too, which makes gateways and client agents avoid it. */
  readonly knownLeader: boolean;
}

/**
 * Invariant: `isReady` implies `isLeader`, and becomes true once the entries of earlier leaders are applied.
 * `leaderAddress` is '' if the leader is unknown, and is this server's only while it leads.
 */
export class Leadership {
  readonly #raft: RaftNode;
  readonly #env: Env;
  #isLeader = false;
  #isReady = false;
  #isFit = true;
  #leaderAddress = '';
  #contact: LastContact = { ms: undefined, knownLeader: false };
  #contactAtMs = Number.NEGATIVE_INFINITY;
  readonly #waiters = new Set<() => void>();
  readonly #pacer = new BurstPacer(RESUMED_PER_TURN);
  #isClosed = false;

  constructor(raft: RaftNode, env: Env) {
    this.#raft = raft;
    this.#env = env;
  }

  get isLeader(): boolean {
    return this.#isLeader;
  }

  get isReady(): boolean {
    return this.#isReady;
  }

  /** Whether this server may serve reads from its own state; see `ReplicaCondition`. */
  get isFit(): boolean {
    return this.#isFit;
  }

  setFit(isFit: boolean): void {
    this.#isFit = isFit;
    this.#contactAtMs = Number.NEGATIVE_INFINITY;
    this.#wake();
  }

  /** `host:port` of the leader's RPC listener, '' when none is known. */
  get leaderAddress(): string {
    return this.#leaderAddress;
  }

  /**
   * Applies a Raft leadership event.
   *
   * @returns whether this server has just lost leadership
   */
  update(event: Extract<RaftEvent, { kind: 'leadership' }>): boolean {
    const wasLeader = this.#isLeader;
    this.#isLeader = event.role === 'leader';
    if (!this.#isLeader) this.#isReady = false;
    this.#leaderAddress = event.leader?.address ?? '';
    this.#contactAtMs = Number.NEGATIVE_INFINITY;
    this.#wake();
    return wasLeader && !this.#isLeader;
  }

  /** Names the leader for a server that Raft no longer informs, so that it can still forward requests. */
  follow(address: string): void {
    if (this.#isLeader || address === this.#leaderAddress) return;
    this.#leaderAddress = address;
    this.#wake();
  }

  /** The barrier after the election has passed. */
  markReady(): void {
    this.#isReady = this.#isLeader;
    this.#wake();
  }

  /** Whether the leader lease allows serving reads locally. */
  canReadUnderLease(): boolean {
    if (!this.#isReady || !this.#isFit) return false;
    return this.#raft.leaseLeftMs() > 0;
  }

  /**
   * Confirms that this server has led at some time since the call, so that its state has every write acknowledged before.
   * A frozen or cut-off leader would otherwise respond from a state that its successor has changed.
   *
   * @throws ConsulError `not-leader`
   */
  async confirm(): Promise<void> {
    // A follower passes the barrier too. Whatever fails it, nothing has been done, so the caller may retry.
    await this.#raft.readBarrier().catch(() => Promise.reject(notLeader()));
    if (!this.#isReady) throw notLeader();
  }

  /**
   * Waits until this server has applied all committed entries, or has failed to in time. Never rejects.
   *
   * @returns undefined on a ready leader, and while no leader is known
   */
  catchUp(): Promise<void> | undefined {
    if (this.#isReady || this.#leaderAddress === '') return undefined;
    return until(this.#env.clock, CATCH_UP_MS, (done) => {
      this.#raft.readBarrier().then(done, done);
      return () => undefined;
    });
  }

  contact(): LastContact {
    if (!this.#isFit) return { ms: undefined, knownLeader: false };
    if (this.canReadUnderLease()) return { ms: 0, knownLeader: true };
    const nowMs = this.#env.clock.monotonicMs();
    const ageMs = nowMs - this.#contactAtMs;
    if (ageMs <= CONTACT_CACHE_MS) {
      const { ms, knownLeader } = this.#contact;
      return { ms: ms === undefined ? undefined : ms + ageMs, knownLeader };
    }
    const status = this.#raft.status();
    const ms = status.stateAgeMs;
    this.#contact = { ms, knownLeader: status.leader !== undefined };
    this.#contactAtMs = nowMs;
    return this.#contact;
  }

  /** Resolves on a leadership change, or after `timeoutMs`. Rejects on abort or shutdown. */
  async changed(timeoutMs: number, signal?: Signal): Promise<void> {
    const listen = (wake: () => void) => {
      this.#waiters.add(wake);
      return () => this.#waiters.delete(wake);
    };
    if (!this.#isClosed) await until(this.#env.clock, timeoutMs, listen, signal);
    await this.#pacer.admit();
    if (this.#isClosed) throw new ConsulError('shutting-down', 500, 'agent is shutting down');
  }

  /** Rejects all waiters. */
  close(): void {
    this.#isClosed = true;
    this.#wake();
  }

  #wake(): void {
    for (const wake of [...this.#waiters]) wake();
  }
}

/** Nothing was appended or read, because this server is not the leader. */
export function notLeader(): ConsulError {
  return new ConsulError('not-leader', 500, 'node is not the leader');
}
