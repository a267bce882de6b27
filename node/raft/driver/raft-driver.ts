/** The Raft driver, which connects the pure core to the clock, disk and network. */

import { refused } from '../../../shared/errors.ts';
import { RaftCore } from '../core/core.ts';
import { asIndex } from '../core/entry.ts';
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
import { Applier } from './applier.ts';
import { leadershipLost, notLeader, shuttingDown, tooLarge } from './errors.ts';
import { FlushScheduler } from './flush-scheduler.ts';
import { Freshness } from './freshness.ts';
import { logCondition, logFollower, logInitialConfiguration, logNotice } from './log-lines.ts';
import { entrySizes, LogWriter } from './log-writer.ts';
import { type OpenedStorage, openStorage } from './open.ts';
import {
  coreLimits,
  DEFAULTS,
  MAX_COMMAND_BYTES,
  type RaftNodeOptions,
  type ResolvedOptions,
} from './options.ts';
import { Peers } from './peers.ts';
import { ReplicaRepair } from './replica-repair.ts';
import { Requests } from './requests.ts';
import { SnapshotCoordinator, type SnapshotCoordinatorContext } from './snapshot-coordinator.ts';
import { NOT_STARTED, raftStatus } from './status.ts';
import { validateMessage } from './validate-message.ts';

/** Minimum stall before storage counts as stuck. Healthy disks occasionally come close to it. */
const MIN_STUCK_MS = 1000;

/** The components that exist between `start` and `stop`. */
interface Running {
  readonly core: RaftCore;
  readonly storage: OpenedStorage['storage'];
  readonly writer: LogWriter;
  readonly applier: Applier;
  readonly peers: Peers;
  readonly snapshots: SnapshotCoordinator;
  readonly repair: ReplicaRepair;
}

/**
 * Invariant: the core is stepped and flushed synchronously, never across an await. Its effects run in the
 * order write, send, notify, install. After `#end`, nothing is stepped, sent or resolved.
 */
export class RaftDriver implements RaftNode {
  readonly #options: ResolvedOptions;
  readonly #requests = new Requests();
  readonly #turns: FlushScheduler;
  readonly #listeners = new Set<(event: RaftEvent) => void>();
  readonly #freshness = new Freshness();
  #condition: ReplicaCondition = 'ok';
  #running: Running | undefined;
  #logEnd: LogEndMarker | undefined;
  #isEnded = false;
  #failure: Error | undefined;
  #stopping: Promise<void> | undefined;
  /** The batch that was overdue at the previous storage check. */
  #lateBatch: number | undefined;
  /** The peers and commit index last reported to the observer. */
  #observedPeers: readonly RaftPeer[] | undefined;
  #observedCommitIndex = 0;
  #lastAnnounced:
    | { readonly role: string; readonly term: number; readonly leader: string | undefined }
    | undefined;

  /** Nothing runs before `start`. */
  constructor(options: RaftNodeOptions) {
    this.#options = { ...DEFAULTS, ...options };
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
    const running = this.#assemble(opened);
    this.#running = running;
    const { address, log } = this.#options;
    logInitialConfiguration(log, running.core.state.configurations.current);
    logFollower(log, address, '');
    // Apply the entries known to be committed before the restart, so that stale reads work immediately.
    while (running.applier.run(running.core)) {
      await new Promise<void>((resolve) => this.#options.endOfTurn(resolve));
      if (this.#isEnded) throw shuttingDown();
    }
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
    const { core, applier, peers, writer } = this.#running;
    const disk = writer.isFull ? 'full' : this.#isWriteLate(writer) ? 'stalled' : 'ok';
    const nowMs = this.#nowMs();
    const stateAgeMs = this.#freshness.ageMs(nowMs);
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

  #assemble({ storage, snapshots: store, diverged, restored }: OpenedStorage): Running {
    const { address, env, id, log, network, stateMachine, timing } = this.#options;
    const random = () => env.random.next();
    const core = new RaftCore(
      { id, timing, limits: coreLimits(this.#options.maxEntriesPerAppend), random },
      restored,
      this.#nowMs(),
    );
    const writer = new LogWriter({
      storage,
      clock: env.clock,
      onPersisted: (sequence) => {
        this.#step({ kind: 'persisted', sequence });
        if (core.state.storage.isStuck) this.#checkStorage();
      },
      onStored: (elapsedMs, items) =>
        this.#options.replication?.stored(elapsedMs, {
          entryBytes: entrySizes(items),
          isLeader: core.state.role === 'leader',
        }),
      onDiskFull: (isFull) => this.#diskFull(isFull),
      onFailure: (error) => this.#fail(error),
    });
    const peers = new Peers({
      id,
      address,
      network,
      env,
      log,
      peerById: (peer) => core.state.configurations.current.peers.find((known) => known.id === peer),
      liveMs: 2 * timing.electionMs,
      onDecoded: (elapsedMs) => this.#options.replication?.processed('decode', elapsedMs),
      onMessage: (from, message) => this.#receive(from, message),
      onInboundClosed: (from) => void this.#step({ kind: 'stream-closed', id: from }),
      onLost: (peer) => this.#lost(peer),
    });
    const applier = new Applier(
      stateMachine,
      this.#requests.pending,
      env.clock,
      restored.snapshot?.index ?? asIndex(0),
      this.#options.directory,
    );
    const context: SnapshotCoordinatorContext = {
      options: this.#options,
      core,
      applier,
      storage,
      writer,
      store,
      send: (to, message) => peers.send([[to, [message]]]),
      step: (input) => void this.#step(input),
      isEnded: () => this.#isEnded,
    };
    const snapshots = new SnapshotCoordinator(context);
    const repair = new ReplicaRepair({ ...context, snapshots, diverged });
    return { core, storage, writer, peers, applier, snapshots, repair };
  }

  /** Steps the core. An exception indicates a violated invariant and is fatal. */
  #step(input: Parameters<RaftCore['step']>[0]): Outcome {
    const running = this.#running;
    if (running === undefined || this.#isEnded)
      return { kind: 'refused', reason: 'not-leader', text: 'raft is already shutdown' };
    try {
      const [startMs, termBefore] = [this.#nowMs(), running.core.state.term];
      const outcome = running.core.step(input, startMs);
      this.#observeStep(running.core, input, termBefore, startMs);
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
    this.#observeState(running.core);
    if (ready.write !== undefined) running.writer.write(ready.write);
    this.#send(running, ready.messages);
    for (const notice of ready.notices) this.#dispatchNotice(running, notice);
    this.#announceLeadership(running);
    if (ready.installSnapshot !== undefined) void running.snapshots.install(ready.installSnapshot);
    running.repair.installIfReady();
    this.#apply(running);
    this.#requests.serveReads(running.applier.appliedIndex);
    this.#announceCondition(running);
    running.snapshots.considerLogSize();
  }

  #announceCondition({ applier, core }: Running): void {
    this.#freshness.update(core.state, applier.appliedIndex);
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
    if (applier.appliedIndex > before)
      this.#options.replication?.applied(this.#nowMs() - startMs, core.state.role === 'leader');
  }

  #observeStep(
    { state }: RaftCore,
    input: Parameters<RaftCore['step']>[0],
    termBefore: Term,
    startMs: number,
  ): void {
    const { replication } = this.#options;
    const kind = input.kind === 'message' ? input.message.kind : undefined;
    if (state.term > termBefore && state.role !== 'follower')
      replication?.processed('campaign', this.#nowMs() - startMs);
    else if (kind === 'append' || kind === 'heartbeat' || kind === 'vote-request')
      replication?.processed(kind, this.#nowMs() - startMs);
  }

  #observeState({ state }: RaftCore): void {
    const { id, replication } = this.#options;
    const { peers } = state.configurations.current;
    if (peers !== this.#observedPeers)
      replication?.configured(peers.map((peer) => peer.id).filter((peer) => peer !== id));
    if (state.role === 'leader' && state.commitIndex > this.#observedCommitIndex)
      replication?.committed(state.commitIndex - this.#observedCommitIndex);
    this.#observedPeers = peers;
    this.#observedCommitIndex = state.commitIndex;
  }

  #send(running: Running, messages: Ready['messages']): void {
    if (messages.length === 0) return;
    const byPeer = new Map<NodeId, WireMessage[]>();
    for (const { to, message } of messages) {
      if (message.kind === 'install-snapshot') {
        void running.snapshots.send(to, message.term);
        continue;
      }
      if (message.kind === 'timeout-now') this.#options.onHandOver?.();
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
    if (message.kind === 'snapshot-request') void this.#running?.snapshots.sendForRepair(from);
    else if (message.kind === 'snapshot-chunk')
      this.#running?.[message.term === REPAIR_TERM ? 'repair' : 'snapshots'].chunkArrived(from, message);
    else if (message.kind === 'snapshot-chunk-reply') this.#running?.snapshots.replyArrived(from, message);
    else {
      this.#observeReply(from, message);
      this.#step({ kind: 'message', from, message: message satisfies Message });
      if ('commitIndex' in message && message.term === this.#running?.core.state.term)
        this.#freshness.announced(message.commitIndex, message.term, this.#nowMs());
    }
  }

  #observeReply(from: NodeId, message: Message): void {
    const { replication } = this.#options;
    const isReply = message.kind === 'append-reply' || message.kind === 'heartbeat-reply';
    // Round 0 marks a reply without a stamp. Other stamps carry this server's own clock.
    if (replication === undefined || !isReply || message.stamp.round === 0) return;
    const elapsedMs = Math.max(0, this.#nowMs() - message.stamp.sentAtMs);
    replication.replied(message.kind === 'append-reply' ? 'append' : 'heartbeat', from, elapsedMs);
  }

  #lost(peer: NodeId): void {
    this.#running?.snapshots.peerLost(peer);
    this.#step({ kind: 'unreachable', id: peer });
  }

  #diskFull(isFull: boolean): void {
    const { log } = this.#options;
    if (isFull) log.error('disk is full: writes are not logged or acknowledged until space is freed');
    else log.info('disk space is available again');
    this.#checkStorage();
  }

  #checkStorage(): void {
    const running = this.#running;
    if (running === undefined) return;
    const isStuck = running.writer.isFull || this.#isWriteStuck(running.writer);
    if (isStuck !== running.core.state.storage.isStuck) this.#step({ kind: 'storage', isStuck });
  }

  /**
   * Whether the same batch was overdue at two consecutive checks. The second check rules out a process pause
   * during which the write completed unnoticed. The delay is harmless while the other servers form a quorum.
   */
  #isWriteStuck(writer: LogWriter): boolean {
    const isLate = this.#isWriteLate(writer);
    const isLateStill = isLate && this.#lateBatch === writer.batch;
    this.#lateBatch = isLate ? writer.batch : undefined;
    return isLateStill;
  }

  #isWriteLate(writer: LogWriter): boolean {
    return writer.behindMs() >= Math.max(2 * this.#options.timing.electionMs, MIN_STUCK_MS);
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
      case 'transfer-aborted':
        this.#requests.transferAborted();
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
    await running.storage.close();
    return this.#logEnd?.close();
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
