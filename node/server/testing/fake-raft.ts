/** A fake Raft node with a settable status, which records its calls. */

import type {
  LogIndex,
  MembershipChange,
  NodeId,
  RaftEvent,
  RaftNode,
  RaftPeer,
  RaftStatus,
  Term,
} from '../../raft/types.ts';
import { decodeCommand } from '../commands/commands.ts';

export class FakeRaft implements RaftNode {
  peers: RaftPeer[] = [];
  leader: RaftStatus['leader'];
  lastContactMs: number | undefined;
  lastLogIndex = 0;
  appliedIndex = 1;
  progress = new Map<NodeId, { matchIndex: LogIndex; lastContactMs: number }>();
  lease = true;
  readonly calls: string[] = [];
  readonly #listeners = new Set<(event: RaftEvent) => void>();

  async start(): Promise<void> {}
  async stop(): Promise<void> {}
  connect(): void {}
  sendOverdueHeartbeats(): void {}

  /** Errors for the next calls to `propose` and `readBarrier`, in order. */
  readonly failures: Error[] = [];

  async propose(data: Uint8Array): Promise<{ index: LogIndex; result: unknown }> {
    this.calls.push(`propose ${decodeCommand(data).type}`);
    const failure = this.failures.shift();
    if (failure !== undefined) throw failure;
    return { index: 1 as LogIndex, result: true };
  }

  async readBarrier(): Promise<LogIndex> {
    this.calls.push('barrier');
    const failure = this.failures.shift();
    if (failure !== undefined) throw failure;
    return 1 as LogIndex;
  }

  isCongested(): boolean {
    return false;
  }

  leaseLeftMs(): number {
    return this.lease ? 400 : 0;
  }

  isNew(): boolean {
    return false;
  }

  hasState(): boolean {
    return this.peers.length > 0;
  }

  async bootstrap(peers: readonly RaftPeer[]): Promise<void> {
    this.calls.push(`bootstrap ${peers.map(({ id, address }) => `${id}@${address}`).join(' ')}`);
    this.peers = [...peers];
  }

  async changeMembership(change: MembershipChange): Promise<void> {
    if (change.kind === 'remove') {
      this.calls.push(`remove ${change.id}`);
      this.peers = this.peers.filter(({ id }) => id !== change.id);
      return;
    }
    const { id, address, isVoter } = change.peer;
    this.calls.push(`add ${id}@${address} ${isVoter ? 'voter' : 'learner'}`);
    this.peers = [...this.peers.filter((peer) => peer.id !== id), change.peer];
  }

  async transferLeadership(): Promise<void> {
    this.calls.push('transfer');
  }

  async takeSnapshot(): Promise<{ index: LogIndex; term: Term }> {
    return { index: 1 as LogIndex, term: 1 as Term };
  }

  repairState(sources: readonly NodeId[]): void {
    this.calls.push(`repair from ${sources}`);
  }

  status(): RaftStatus {
    return {
      role: 'leader',
      term: 1 as Term,
      leader: this.leader,
      lastLogIndex: this.lastLogIndex as LogIndex,
      lastLogTerm: 1 as Term,
      commitIndex: 0 as LogIndex,
      appliedIndex: this.appliedIndex as LogIndex,
      lastSnapshotIndex: 0 as LogIndex,
      lastSnapshotTerm: 0 as Term,
      fsmPending: 0,
      disk: 'ok',
      peers: this.peers,
      configurationIndex: 1 as LogIndex,
      lastContactMs: this.lastContactMs,
      stateAgeMs: this.appliedIndex === 0 ? undefined : this.lastContactMs,
      replica: 'ok',
      progress: this.progress,
    };
  }

  subscribe(listener: (event: RaftEvent) => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }
}
