/** The Raft driver, which connects the pure core to the clock, disk and network. */

import { refused } from '../../../shared/errors.ts';
import type { RaftCore } from '../core/core.ts';
import type { Outcome, Ready } from '../core/input.ts';
import type { Message } from '../core/messages.ts';
import type { Notice } from '../core/outbox.ts';
import { REPAIR_TERM, type WireMessage } from '../transport/codec.ts';
import type {
  LogIndex,
  MembershipChange,
  NodeId,
  RaftEvent,
  RaftNode,
  RaftPeer,
  RaftStatus,
  ReplicaCondition,
  Term,
} from '../types.ts';
import type { LogEndMarker } from '../wal/log-end.ts';
import { assemble, type Running } from './components.ts';
import { CoreObserver } from './core-observer.ts';
import { leadershipLost, notLeader, overloaded, shuttingDown, tooLarge } from './errors.ts';
import type { FirstCatchUp } from './first-catch-up.ts';
import { FlushScheduler } from './flush-scheduler.ts';
import { Freshness } from './freshness.ts';
import { logCondition, logFollower, logInitialConfiguration, logNotice } from './log-lines.ts';
import { openStorage } from './open.ts';
import { DEFAULTS, MAX_COMMAND_BYTES, type RaftNodeOptions, type ResolvedOptions } from './options.ts';
import { Requests } from './requests.ts';
import { NOT_STARTED, raftStatus } from './status.ts';
import { validateMessage } from './validate-message.ts';

/**
 * Invariant: the core is stepped and flushed synchronously, never across an await. Its effects run in the
 * order write, send, notify, install. After `#end`, nothing is stepped, sent or resolved.
 */
export class RaftDriver implements RaftNode {
  readonly #options: ResolvedOptions;
  readonly #requests = new Requests();
  readonly #turns: FlushScheduler;
  readonly #observer: CoreObserver;
  readonly #listeners = new Set<(event: RaftEvent) => void>();
  readonly #freshness = new Freshness();
  #condition: ReplicaCondition = 'ok';
  #running: Running | undefined;
  #logEnd: LogEndMarker | undefined;
  #firstCatchUp: FirstCatchUp | undefined;
  #isLoaded = false;
  #isEnded = false;
  #failure: Error | undefined;
  #stopping: Promise<void> | undefined;
  #lastAnnounced:
    | { readonly role: string; readonly term: number; readonly leader: string | undefined }
    | undefined;

  /** Nothing runs before `start`. */
  constructor(options: RaftNodeOptions) {
    this.#options = { ...DEFAULTS, ...options };
    this.#observer = new CoreObserver(this.#options);
    this.#turns = new FlushScheduler({
      clock: options.env.clock,
      endOfTurn: this.#options.endOfTurn,
      flush: () => this.#pass(),
      tick: () => {
        this.#checkStorage();
        this.#step({ kind: 'tick' });
      },
      nextDeadlineMs: () =>
        this.#isEnded || this.#running === undefined
          ? undefined
          : Math.min(this.#running.core.nextDeadlineMs(), this.#requests.batchDueMs),
    });
  }

  /** Read-only access for the simulator's invariant checks. Undefined before `start`. */
  get core(): RaftCore | undefined {
    return this.#running?.core;
  }

  async start(): Promise<void> {
    if (this.#isEnded) throw shuttingDown();
    if (this.#running !== undefined) return;
    const opened = await openStorage(this.#options);
    if (this.#isEnded) {
      await opened.storage.close();
      throw shuttingDown();
    }
    const running = assemble(this.#options, opened, {
      pending: this.#requests.pending,
      step: (input) => void this.#step(input),
      isEnded: () => this.#isEnded,
      receive: (from, message) => this.#receive(from, message),
      checkStorage: () => this.#checkStorage(),
      fail: (error) => this.#fail(error),
    });
    this.#running = running;
    this.#firstCatchUp = opened.firstCatchUp;
    const { address, log } = this.#options;
    logInitialConfiguration(log, running.core.state.configurations.current);
    logFollower(log, address, '');
    // Apply the entries known to be committed before the restart, so that stale reads work immediately.
    while (running.applier.run(running.core)) {
      await new Promise<void>((resolve) => this.#options.endOfTurn(resolve));
      if (this.#isEnded) throw shuttingDown();
    }
    this.#isLoaded = true;
    running.snapshots.start();
    const { core } = running;
    this.#logEnd = opened.markEnd?.(() => Math.min(core.state.commitIndex, core.state.outbox.durableIndex));
    this.#turns.flush();
  }

  connect(id: NodeId): void {
    this.#running?.peers.open(id);
  }

  stop(): Promise<void> {
    this.#stopping ??= this.#stop();
    return this.#stopping;
  }

  propose(data: Uint8Array): Promise<{ readonly index: LogIndex; readonly result: unknown }> {
    const running = this.#running;
    if (running === undefined || this.#isEnded) return Promise.reject(shuttingDown());
    if (running.core.state.role !== 'leader') return Promise.reject(notLeader());
    if (data.length > MAX_COMMAND_BYTES) return Promise.reject(tooLarge(data.length, MAX_COMMAND_BYTES));
    // The core would blame the disk. During a transfer, it refers the caller to the next leader instead.
    if (running.writer.shortage === 'descriptors' && running.core.state.leadership?.transfer === undefined)
      return Promise.reject(overloaded('raft log cannot be written: too many open files'));
    this.#turns.schedule();
    return this.#requests.propose(data);
  }

  sendOverdueHeartbeats(): void {
    // A follower must read the leader's queued messages before it looks at its election timeout.
    if (this.#running?.core.state.role === 'leader') this.#turns.tickIfOverdue();
  }

  readBarrier(): Promise<LogIndex> {
    if (this.#running === undefined || this.#isEnded) return Promise.reject(shuttingDown());
    return this.#requests.read((context) => this.#step({ kind: 'read', context }));
  }

  leaseLeftMs(): number {
    if (this.#running === undefined || this.#isEnded) return 0;
    return this.#running.core.leaseLeftMs(this.#nowMs());
  }

  isCongested(): boolean {
    const running = this.#running;
    if (running === undefined || this.#isEnded) return false;
    return this.#requests.isCongested(running.core) || running.snapshots.isOutpaced;
  }

  hasState(): boolean {
    const state = this.#running?.core.state;
    return state !== undefined && (state.term > 0 || state.log.lastIndex > 0);
  }

  isNew(): boolean {
    return !this.#isLoaded || this.#firstCatchUp?.isPending === true;
  }

  async bootstrap(peers: readonly RaftPeer[]): Promise<void> {
    const running = this.#live();
    if (!peers.some((peer) => peer.isVoter)) throw refused('need at least one voter in configuration');
    const outcome = this.#step({ kind: 'bootstrap', peers });
    if (outcome.kind === 'refused') throw refused(outcome.text);
    this.#turns.flush();
    await running.writer.drain();
    if (this.#failure !== undefined) throw this.#failure;
  }

  async changeMembership(change: MembershipChange): Promise<void> {
    if (this.#live().core.state.role !== 'leader') throw notLeader();
    const conflict = change.kind === 'add' ? this.#live().peers.conflictOf(change.peer) : undefined;
    if (conflict !== undefined) throw refused(conflict);
    this.#turns.schedule();
    await this.#requests.changeMembership(change);
  }

  async transferLeadership(to?: NodeId): Promise<void> {
    if (this.#live().core.state.role !== 'leader') throw notLeader();
    await this.#requests.transfer(() => this.#step({ kind: 'transfer', to }));
  }

  async takeSnapshot(): Promise<{ readonly index: LogIndex; readonly term: Term }> {
    const { index, term } = await this.#live().snapshots.take();
    return { index, term };
  }

  repairState(sources: readonly NodeId[]): void {
    if (!this.#isEnded) this.#running?.repair.start(sources);
  }

  status(): RaftStatus {
    if (this.#running === undefined) return NOT_STARTED;
    const { core, applier, peers } = this.#running;
    const disk = this.#running.disk.condition;
    const nowMs = this.#nowMs();
    const stateAgeMs = this.isNew() ? undefined : this.#freshness.ageMs(nowMs);
    const local = { appliedIndex: applier.appliedIndex, disk, replica: this.#condition, stateAgeMs } as const;
    const status = raftStatus(core, local, nowMs, (id) =>
      id === this.#options.id ? this.#options.address : peers.addressOf(id),
    );
    return this.#isEnded ? { ...status, role: 'follower', leader: undefined, progress: new Map() } : status;
  }

  subscribe(listener: (event: RaftEvent) => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  #live(): Running {
    if (this.#running === undefined || this.#isEnded) throw shuttingDown();
    return this.#running;
  }

  /** Steps the core. An exception indicates a violated invariant and is fatal. */
  #step(input: Parameters<RaftCore['step']>[0]): Outcome {
    const running = this.#running;
    if (running === undefined || this.#isEnded)
      return { kind: 'refused', reason: 'not-leader', text: 'raft is already shutdown' };
    try {
      const [startMs, termBefore] = [this.#nowMs(), running.core.state.term];
      const outcome = running.core.step(input, startMs);
      this.#observer.stepped(running.core, input, termBefore, startMs);
      // Flush immediately after an fsync or a tick. Other inputs are batched until the end of the turn.
      if (input.kind === 'persisted' || input.kind === 'tick') this.#turns.flush();
      else this.#turns.schedule();
      return outcome;
    } catch (error) {
      this.#fail(error);
      return { kind: 'refused', reason: 'invalid', text: 'raft has failed' };
    }
  }

  /** Ends a turn with one log write, one message batch per peer and one apply run. */
  #pass(): void {
    const running = this.#running;
    if (running === undefined || this.#isEnded) return;
    try {
      this.#requests.submit(running.core, this.#nowMs());
      this.#processReady(running, running.core.ready(this.#nowMs()));
    } catch (error) {
      this.#fail(error);
    }
  }

  #processReady(running: Running, ready: Ready): void {
    this.#observer.flushed(running.core);
    if (ready.write !== undefined) running.writer.write(ready.write);
    this.#send(running, ready.messages);
    for (const notice of ready.notices) this.#dispatchNotice(running, notice);
    this.#announceLeadership(running);
    if (ready.installSnapshot !== undefined)
      this.#inBackground(running.snapshots.install(ready.installSnapshot));
    running.repair.installIfReady();
    this.#apply(running);
    this.#requests.serveReads(running.applier.appliedIndex);
    this.#announceCondition(running);
    running.snapshots.considerLogSize();
    this.#logEnd?.advance();
  }

  #announceCondition({ applier, core }: Running): void {
    this.#freshness.update(core.state, applier.appliedIndex);
    this.#firstCatchUp?.update(core.state, applier.appliedIndex, this.#freshness.ageMs(core.state.nowMs));
    const lag = this.#freshness.isBehind ? 'behind' : 'ok';
    const condition = core.state.isDiverged ? 'diverged' : lag;
    if (condition !== 'ok') this.#requests.abandonConfirmedReads();
    if (condition === this.#condition) return;
    this.#condition = condition;
    logCondition(this.#options.log, condition, applier.appliedIndex);
    this.#emit({ kind: 'replica', condition });
  }

  #apply({ applier, core }: Running): void {
    const [startMs, before] = [this.#nowMs(), applier.appliedIndex];
    if (applier.run(core)) this.#turns.schedule();
    if (applier.appliedIndex === before) return;
    const endMs = this.#nowMs();
    // This needs no further pass: the next append or the core's deadline announces the index.
    core.step({ kind: 'applied', index: applier.appliedIndex }, endMs);
    this.#options.replication?.applied(endMs - startMs, core.state.role === 'leader');
  }

  #send(running: Running, messages: Ready['messages']): void {
    if (messages.length === 0) return;
    const byPeer = new Map<NodeId, WireMessage[]>();
    for (const { to, message } of messages) {
      if (message.kind === 'install-snapshot') {
        this.#inBackground(running.snapshots.send(to, message.term));
        continue;
      }
      if (message.kind === 'append' && message.entries.length > 0)
        this.#options.replication?.sent(to, message.entries.length);
      const batch = byPeer.get(to);
      if (batch === undefined) byPeer.set(to, [message]);
      else batch.push(message);
    }
    running.peers.send(byPeer);
  }

  #receive(from: NodeId, message: WireMessage): void {
    const problem = this.#running && validateMessage(this.#running.core.state, message);
    if (problem !== undefined) {
      this.#options.log.error('refused a message', { from, kind: message.kind, reason: problem });
      return;
    }
    if (message.kind === 'append' && this.#running?.repair.isLogFull) return;
    if (message.kind === 'snapshot-request') this.#inBackground(this.#running?.snapshots.sendForRepair(from));
    else if (message.kind === 'snapshot-chunk')
      this.#running?.[message.term === REPAIR_TERM ? 'repair' : 'snapshots'].chunkArrived(from, message);
    else if (message.kind === 'snapshot-chunk-reply') this.#running?.snapshots.replyArrived(from, message);
    else {
      this.#observer.received(from, message);
      this.#step({ kind: 'message', from, message: message satisfies Message });
      if ('commitIndex' in message && message.term === this.#running?.core.state.term)
        this.#freshness.announced(message.commitIndex, message.term, this.#nowMs());
    }
  }

  #checkStorage(): void {
    const running = this.#running;
    if (running === undefined) return;
    const condition = running.disk.check();
    if (condition !== running.core.state.storage.condition) this.#step({ kind: 'storage', condition });
  }

  #dispatchNotice(running: Running, notice: Notice): void {
    logNotice(this.#options.log, notice, this.#options.address, (id) => this.#addressOf(running, id));
    switch (notice.kind) {
      case 'reads-confirmed':
        this.#requests.readsConfirmed(notice.index, notice.contexts);
        return;
      case 'reads-failed':
        this.#requests.readsFailed(notice.contexts);
        return;
      case 'configuration': {
        const { configurations, leader, leadership } = running.core.state;
        const { peers } = configurations.current;
        running.peers.retain(
          (id) => id === leader || leadership?.progress.has(id) || peers.some((peer) => peer.id === id),
        );
        this.#emit({ kind: 'configuration', peers });
        return;
      }
      case 'heartbeat-timeout':
      case 'lost-quorum':
        this.#options.replication?.timedOut(notice.kind);
        return;
      case 'won-election':
      case 'storage-stuck':
        // Only the former leader knows that its disk caused a transfer.
        if (notice.kind === 'storage-stuck' || !notice.isTransfer) this.#options.replication?.failedOver();
        return;
      case 'transfer-aborted':
        this.#requests.transferAborted(notice.isTimeoutNowSent ? 'unknown' : 'no');
        return;
      default:
        return;
    }
  }

  #announceLeadership(running: Running): void {
    const { state } = running.core;
    const before = this.#lastAnnounced;
    if (before?.role === state.role && before.term === state.term && before.leader === state.leader) return;
    this.#lastAnnounced = { role: state.role, term: state.term, leader: state.leader };
    if (state.role !== 'leader') {
      this.#requests.leadershipEnded(state.commitIndex);
      running.snapshots.leadershipEnded();
    }
    const { role, term, leader } = this.status();
    if (before !== undefined || role !== 'follower' || leader !== undefined)
      this.#emit({ kind: 'leadership', role, term, leader });
  }

  async #stop(): Promise<void> {
    const running = this.#running;
    if (running === undefined || this.#isEnded) {
      this.#end(shuttingDown());
      return this.#logEnd?.close();
    }
    this.#turns.flush();
    this.#end(shuttingDown());
    await running.writer.close();
    await running.snapshots.idle();
    await running.repair.end();
    await this.#firstCatchUp?.idle();
    await running.storage.close();
    return this.#logEnd?.close();
  }

  /** The work handles the failures that it can recover from, so a rejection is fatal. */
  #inBackground(work: Promise<void> | undefined): void {
    work?.catch((error: unknown) => this.#fail(error));
  }

  #fail(error: unknown): void {
    if (this.#isEnded) return;
    const failure = error instanceof Error ? error : new Error(String(error));
    this.#failure = failure;
    this.#options.log.error('raft failed, the process must stop', { error: failure.message });
    this.#end(leadershipLost());
    this.#emit({ kind: 'fatal', error: failure });
  }

  /** Stops all input and output. */
  #end(error: Error): void {
    this.#isEnded = true;
    this.#turns.end();
    this.#running?.snapshots.end();
    this.#running?.peers.close();
    this.#requests.end(error);
  }

  #emit(event: RaftEvent): void {
    for (const listener of [...this.#listeners]) listener(event);
  }

  #addressOf(running: Running, id: NodeId | undefined): string {
    if (id === undefined) return '';
    if (id === this.#options.id) return this.#options.address;
    const known = running.core.state.configurations.current.peers.find((peer) => peer.id === id);
    return running.peers.addressOf(id) ?? known?.address ?? '';
  }

  #nowMs(): number {
    return this.#options.env.clock.monotonicMs();
  }
}
