/**
 * Pending `RaftNode` requests: proposals, membership changes, leadership transfers and linearizable reads.
 */

import { SlotMap } from '../../../shared/collections/slots.ts';
import { type Applied, ConsulError, refused } from '../../../shared/errors.ts';
import type { RaftCore } from '../core/core.ts';
import { asIndex } from '../core/entry.ts';
import type { Outcome } from '../core/input.ts';
import type { LogIndex, MembershipChange, Term } from '../types.ts';
import { leadershipLost, notLeader, overloaded } from './errors.ts';

interface Waiter {
  readonly resolve: (value: { readonly index: LogIndex; readonly result: unknown }) => void;
  readonly reject: (error: Error) => void;
}

/** Maximum membership changes queued behind an uncommitted one. */
const MAX_WAITING_CHANGES = 16;
/**
 * Each batch costs every server an fsync and a message, so proposals wait for the previous batch to commit. After this
 * long they are pipelined behind it, which bounds the latency added on slow links.
 */
const MAX_BATCH_DELAY_MS = 20;

interface Proposal extends Waiter {
  readonly data: Uint8Array;
}

interface MembershipRequest extends Waiter {
  readonly change: MembershipChange;
}

interface ReadWaiter {
  readonly resolve: (index: LogIndex) => void;
  readonly reject: (error: Error) => void;
}

interface Settler {
  readonly resolve: () => void;
  readonly reject: (error: Error) => void;
}

/**
 * Invariant: each request is in exactly one collection until it settles. `#proposals` and `#changes` are not
 * yet in the log; `pending` requests are.
 */
export class Requests {
  readonly pending = new PendingEntries();
  #proposals: Proposal[] = [];
  #proposalBytes = 0;
  #changes: MembershipRequest[] = [];
  #transfers: Settler[] = [];
  #reads = new SlotMap<number, ReadWaiter>();
  /** Confirmed reads that wait until their index is applied. */
  #confirmedReads: { readonly index: LogIndex; readonly waiter: ReadWaiter }[] = [];
  #nextReadContext = 1;
  #lastBatchMs = Number.NEGATIVE_INFINITY;

  propose(data: Uint8Array): Promise<{ readonly index: LogIndex; readonly result: unknown }> {
    return new Promise((resolve, reject) => {
      this.#proposals.push({ data, resolve, reject });
      this.#proposalBytes += data.length;
    });
  }

  /** True at a quarter of the bytes at which the core rejects a whole batch, small proposals included. */
  isCongested({ state }: RaftCore): boolean {
    const bytes = this.#proposalBytes + (state.leadership?.uncommittedBytes ?? 0);
    return bytes > state.options.limits.maxUncommittedBytes / 4;
  }

  /** @throws ConsulError if the queue is full */
  async changeMembership(change: MembershipChange): Promise<void> {
    if (this.#changes.length >= MAX_WAITING_CHANGES)
      throw overloaded('too many configuration changes are waiting');
    await new Promise((resolve, reject) => {
      this.#changes.push({ change, resolve, reject });
    });
  }

  /**
   * Resolves when this server has stepped down.
   *
   * @param start starts the transfer in the core
   */
  transfer(start: () => Outcome): Promise<void> {
    return new Promise<void>((resolve, reject) => {
      this.#transfers.push({ resolve, reject });
      const outcome = start();
      if (outcome.kind !== 'refused') return;
      this.#transfers = this.#transfers.filter((waiting) => waiting.reject !== reject);
      reject(refusalError(outcome));
    });
  }

  /** @param start submits the read to the core under this context */
  read(start: (context: number) => Outcome): Promise<LogIndex> {
    const context = this.#nextReadContext++;
    return new Promise((resolve, reject) => {
      this.#reads.set(context, { resolve, reject });
      const outcome = start(context);
      if (outcome.kind !== 'refused' || !this.#reads.has(context)) return;
      this.#reads.delete(context);
      reject(refusalError(outcome));
    });
  }

  /** When the waiting proposals are submitted at the latest. Infinity if there are none. */
  get batchDueMs(): number {
    return this.#proposals.length === 0 ? Number.POSITIVE_INFINITY : this.#lastBatchMs + MAX_BATCH_DELAY_MS;
  }

  /** Submits the proposals as one batch if it is due, and as many membership changes as the core accepts. */
  submit(core: RaftCore, nowMs: number): void {
    const { commitIndex, log, role } = core.state;
    const isReplicating = role === 'leader' && commitIndex < log.lastIndex;
    if (this.#proposals.length > 0 && (!isReplicating || nowMs >= this.batchDueMs))
      this.#submitProposals(core, nowMs);
    while (this.#changes.length > 0) {
      const request = this.#changes[0] as MembershipRequest;
      const outcome = core.step({ kind: 'change-membership', change: request.change }, nowMs);
      if (outcome.kind === 'refused' && outcome.reason === 'not-yet') return;
      this.#changes.shift();
      if (outcome.kind === 'appended') this.pending.add(outcome.firstIndex, outcome.term, request);
      else if (outcome.kind === 'refused') request.reject(refusalError(outcome));
    }
  }

  readsConfirmed(index: LogIndex, contexts: readonly number[]): void {
    for (const context of contexts) {
      const waiter = this.#reads.get(context);
      this.#reads.delete(context);
      if (waiter !== undefined) this.#confirmedReads.push({ index, waiter });
    }
  }

  readsFailed(contexts: readonly number[]): void {
    for (const context of contexts) {
      this.#reads.get(context)?.reject(notLeader());
      this.#reads.delete(context);
    }
  }

  /** Resolves the confirmed reads whose index has been applied. */
  serveReads(appliedIndex: LogIndex): void {
    if (this.#confirmedReads.length === 0) return;
    const waiting = this.#confirmedReads;
    this.#confirmedReads = waiting.filter((read) => read.index > appliedIndex);
    for (const read of waiting) if (read.index <= appliedIndex) read.waiter.resolve(appliedIndex);
  }

  /** @param applied 'unknown' if the target was told to campaign, and may still win */
  transferAborted(applied: Applied): void {
    for (const waiting of this.#transfers)
      waiting.reject(new ConsulError('timeout', 500, 'leadership transfer timeout', { applied }));
    this.#transfers = [];
  }

  leadershipEnded(commitIndex: LogIndex): void {
    this.pending.leadershipLost(commitIndex);
    for (const request of this.#changes) request.reject(notLeader());
    this.#changes = [];
    for (const waiting of this.#transfers) waiting.resolve();
    this.#transfers = [];
    this.abandonConfirmedReads();
  }

  /** Fails the reads whose index may take long to apply, because retrying at the leader is faster. */
  abandonConfirmedReads(): void {
    for (const { waiter } of this.#confirmedReads) waiter.reject(notLeader());
    this.#confirmedReads = [];
  }

  /** Rejects all requests. Those already appended fail with an unknown outcome. */
  end(error: Error): void {
    this.pending.rejectAll(leadershipLost());
    for (const waiting of [...this.#proposals, ...this.#changes, ...this.#transfers]) waiting.reject(error);
    for (const waiting of this.#reads.all()) waiting.reject(error);
    for (const { waiter } of this.#confirmedReads) waiter.reject(error);
    this.#proposals = [];
    this.#changes = [];
    this.#transfers = [];
    this.#reads = new SlotMap();
    this.#confirmedReads = [];
  }

  #submitProposals(core: RaftCore, nowMs: number): void {
    const proposals = this.#proposals;
    this.#proposals = [];
    this.#proposalBytes = 0;
    this.#lastBatchMs = nowMs;
    const commands = proposals.map((proposal) => proposal.data);
    const outcome = core.step({ kind: 'propose', commands }, nowMs);
    if (outcome.kind === 'appended') {
      let index: number = outcome.firstIndex;
      for (const proposal of proposals) this.pending.add(asIndex(index++), outcome.term, proposal);
    } else if (outcome.kind === 'refused') {
      for (const proposal of proposals) proposal.reject(refusalError(outcome));
    }
  }
}

function refusalError(outcome: Outcome & { readonly kind: 'refused' }): ConsulError {
  switch (outcome.reason) {
    case 'not-leader':
    case 'transferring':
      return notLeader(outcome.text);
    case 'not-yet':
    case 'invalid':
      return refused(outcome.text);
    case 'overloaded':
      return overloaded(outcome.text);
  }
}

interface PendingEntry {
  readonly index: LogIndex;
  readonly term: Term;
  readonly waiter: Waiter;
}

/** Requests waiting for their log entry to be applied locally. Bounded by `maxUncommittedBytes`. */
export class PendingEntries {
  #waiting = new SlotMap<LogIndex, PendingEntry>();

  add(index: LogIndex, term: Term, waiter: Waiter): void {
    this.#waiting.set(index, { index, term, waiter });
  }

  /** Settles the request at `index`. A different term means that another leader overwrote its entry. */
  applied(index: LogIndex, term: Term, result: unknown): void {
    const found = this.#waiting.get(index);
    if (found === undefined) return;
    this.#waiting.delete(index);
    if (found.term === term) found.waiter.resolve({ index, result });
    else found.waiter.reject(leadershipLost());
  }

  /** Rejects the requests above `commitIndex`, which may or may not commit later. */
  leadershipLost(commitIndex: LogIndex): void {
    for (const { index, waiter } of this.#waiting.all()) {
      if (index <= commitIndex) continue;
      this.#waiting.delete(index);
      waiter.reject(leadershipLost());
    }
  }

  /** Rejects the requests covered by a snapshot at `index`, since their results are unknown. */
  skippedTo(index: LogIndex): void {
    for (const { index: at, waiter } of this.#waiting.all()) {
      if (at > index) continue;
      this.#waiting.delete(at);
      waiter.reject(leadershipLost());
    }
  }

  rejectAll(error: Error): void {
    for (const { waiter } of this.#waiting.all()) waiter.reject(error);
    this.#waiting = new SlotMap();
  }
}
