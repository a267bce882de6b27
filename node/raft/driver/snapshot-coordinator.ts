/** Coordinates taking, sending, receiving and installing snapshots. */

import type { Timer } from '../../../shared/env.ts';
import { isOutOfDescriptors, messageOf, refused } from '../../../shared/errors.ts';
import type { RaftCore } from '../core/core.ts';
import { asIndex, type SnapshotMeta } from '../core/entry.ts';
import type { Input } from '../core/input.ts';
import type { SnapshotStore, StoredSnapshot } from '../snapshots/snapshot-store.ts';
import {
  REPAIR_TERM,
  type SnapshotChunk,
  type SnapshotChunkReply,
  type WireMessage,
} from '../transport/codec.ts';
import type { LogIndex, NodeId, Term } from '../types.ts';
import type { LogStorage } from '../wal/log-storage.ts';
import type { Applier } from './applier.ts';
import { shuttingDown } from './errors.ts';
import type { LogWriter } from './log-writer.ts';
import { DEFAULT_THRESHOLD_BYTES, type ResolvedOptions, type SnapshotStep } from './options.ts';
import { SnapshotReceiver } from './snapshot-receiver.ts';
import { SnapshotSender } from './snapshot-sender.ts';
import { compactionIndex, writeSnapshot } from './snapshot-taker.ts';

export interface SnapshotCoordinatorContext {
  readonly options: ResolvedOptions;
  readonly core: RaftCore;
  readonly applier: Applier;
  readonly storage: LogStorage;
  readonly writer: LogWriter;
  readonly store: SnapshotStore;
  readonly send: (to: NodeId, message: WireMessage) => void;
  readonly step: (input: Input) => void;
  readonly isEnded: () => boolean;
}

/** Byte limit on the trailing entries retained after a snapshot. */
const TRAILING_BYTES = 32 * 1024 * 1024;

/**
 * Above this multiple of `snapshotThresholdBytes`, the log is compacted even if a peer receiving a snapshot
 * needs it.
 */
const MAX_HELD_BACK = 2;

/** Minimum backoff after a snapshot could not be taken, usually because of a full disk, or installed. */
const RETRY_AFTER_FAILURE_MS = 10_000;

/** Invariant: at most one local snapshot is in progress, and at most one transfer per peer. */
export class SnapshotCoordinator {
  readonly #context: SnapshotCoordinatorContext;
  readonly #receiver: SnapshotReceiver;
  readonly #senders = new Map<NodeId, SnapshotSender>();
  /** A fully received snapshot, held until the core decides whether to install it. */
  #received: StoredSnapshot | undefined;
  #failedInstall: { readonly index: LogIndex; readonly retryAtMs: number } | undefined;
  #taking: Promise<SnapshotMeta> | undefined;
  #timer: Timer | undefined;
  #nextTransfer = 1;
  /** Size of the latest local snapshot. */
  #lastBytes = 0;
  /** The applier's `appliedBytes` at the latest snapshot. */
  #coveredBytes = 0;
  #notBeforeMs = Number.NEGATIVE_INFINITY;

  constructor(context: SnapshotCoordinatorContext) {
    this.#context = context;
    this.#receiver = new SnapshotReceiver({
      store: context.store,
      reply: (to, transfer, offset) => this.#reply(to, transfer, offset),
      onReceived: (from, chunk, snapshot) => this.#arrived(from, chunk.term, snapshot),
      onFailure: (error) => context.options.log.error('failed to receive snapshot', { error: error.message }),
    });
  }

  /** Starts the periodic check for whether a snapshot is due. */
  start(): void {
    const { options, core, applier, isEnded } = this.#context;
    const delayMs = options.snapshotIntervalMs * (1 + options.env.random.next());
    this.#timer = options.env.clock.setTimer(delayMs, () => {
      if (isEnded()) return;
      const since = applier.appliedIndex - (core.state.snapshot?.index ?? 0);
      if (since >= options.snapshotThreshold) this.#takeInBackground();
      this.start();
    });
  }

  /** Cancels transfers and the periodic check. Use `idle` to wait for writes in progress. */
  end(): void {
    this.#timer?.cancel();
    for (const sender of this.#senders.values()) sender.cancel();
    this.#senders.clear();
  }

  /** Resolves when all disk I/O has finished. Call after `end`. */
  async idle(): Promise<void> {
    this.#receiver.abort();
    await this.#receiver.idle();
    await this.untilTaken();
  }

  /** Resolves when the local snapshot in progress, if any, has ended. */
  async untilTaken(): Promise<void> {
    await this.#taking?.catch(() => {
      // The error was reported to the caller that requested the snapshot.
    });
  }

  /** Takes a snapshot of the applied state, or returns the latest one if it is current. */
  async take(): Promise<SnapshotMeta> {
    const { core, applier, isEnded } = this.#context;
    while (this.#taking !== undefined)
      await this.#taking.catch(() => {
        // This attempt may succeed although the previous one failed.
      });
    if (isEnded()) throw shuttingDown();
    const last = core.state.snapshot;
    if (last !== undefined && last.index >= applier.appliedIndex) return last;
    if (applier.appliedIndex === 0) throw refused('nothing new to snapshot');
    return this.#take();
  }

  /**
   * Takes a snapshot if the in-memory log exceeds its size limit. Half that many bytes must have been applied since
   * the last one, or a log that cannot be compacted would cause a snapshot after every entry.
   */
  considerLogSize(): void {
    const { options, core, applier } = this.#context;
    const limitBytes = this.#sizeLimitBytes();
    if (core.state.log.bytes < limitBytes || this.#taking !== undefined) return;
    if (options.env.clock.monotonicMs() < this.#notBeforeMs) return;
    if (applier.appliedBytes - this.#coveredBytes >= limitBytes / 2) this.#takeInBackground();
  }

  /** Whether the log has grown to twice its size limit while a snapshot is being written. */
  get isOutpaced(): boolean {
    return this.#taking !== undefined && this.#context.core.state.log.bytes > 2 * this.#sizeLimitBytes();
  }

  /**
   * A small threshold grows with the snapshot size, up to the default, to avoid rewriting a large state
   * constantly.
   */
  #sizeLimitBytes(): number {
    const { snapshotThresholdBytes } = this.#context.options;
    return Math.max(snapshotThresholdBytes, Math.min(this.#lastBytes, DEFAULT_THRESHOLD_BYTES));
  }

  /** Streams the latest snapshot to a peer. */
  async send(to: NodeId, term: Term): Promise<void> {
    const { core, store, isEnded, step } = this.#context;
    this.#senders.get(to)?.cancel();
    this.#senders.delete(to);
    const [snapshot] = await store.list().catch(() => []);
    if (isEnded()) return;
    if (snapshot === undefined || core.state.role !== 'leader' || core.state.term !== term) {
      step({ kind: 'snapshot-sent', to, ok: false });
      return;
    }
    this.#transfer(to, term, snapshot);
  }

  /** Streams a new snapshot to a peer whose state has diverged. On failure the peer asks again. */
  async sendForRepair(to: NodeId): Promise<void> {
    const { core, isEnded, options, store } = this.#context;
    const isPeer = core.state.configurations.current.peers.some(({ id }) => id === to);
    if (!isPeer || core.state.isDiverged || this.#taking !== undefined) return;
    try {
      await this.take();
      const [snapshot] = await store.list();
      const isCatchingUp = core.state.leadership?.progress.get(to)?.state === 'snapshot';
      if (snapshot !== undefined && !isEnded() && !isCatchingUp) this.#transfer(to, REPAIR_TERM, snapshot);
    } catch (error) {
      options.log.error('failed to take snapshot', { error: messageOf(error) });
    }
  }

  #transfer(to: NodeId, term: Term, snapshot: StoredSnapshot): void {
    const { options, store, step } = this.#context;
    this.#senders.get(to)?.cancel();
    const transfer = this.#nextTransfer++;
    const release = store.hold(snapshot);
    const sender = new SnapshotSender({
      env: options.env,
      term,
      transfer,
      snapshot,
      readAt: (offset, length, into) => store.readAt(snapshot, offset, length, into),
      send: (chunk) => this.#context.send(to, chunk),
      retryMs: options.timing.electionMs,
      onRelease: release,
      onEnd: (ok) => {
        if (this.#senders.get(to)?.transfer !== transfer) return;
        this.#senders.delete(to);
        step({ kind: 'snapshot-sent', to, ok });
      },
    });
    this.#senders.set(to, sender);
    sender.start();
  }

  peerLost(peer: NodeId): void {
    const sender = this.#senders.get(peer);
    if (sender === undefined) return;
    sender.cancel();
    this.#senders.delete(peer);
    this.#context.step({ kind: 'snapshot-sent', to: peer, ok: false });
  }

  leadershipEnded(): void {
    for (const id of [...this.#senders.keys()]) this.peerLost(id);
  }

  chunkArrived(from: NodeId, chunk: SnapshotChunk): void {
    const { core, isEnded, options } = this.#context;
    const failed = this.#failedInstall;
    if (chunk.meta.index === failed?.index && options.env.clock.monotonicMs() < failed.retryAtMs) return;
    if (!isEnded() && chunk.term >= core.state.term) this.#receiver.chunk(from, chunk);
  }

  replyArrived(from: NodeId, reply: SnapshotChunkReply): void {
    this.#senders.get(from)?.acknowledged(reply);
  }

  /** Restores the state from the received snapshot, then resets the log to follow it. */
  async install(meta: SnapshotMeta): Promise<void> {
    const { options, applier, store, writer, step } = this.#context;
    const finished = this.#stopwatch();
    const received = this.#received;
    this.#received = undefined;
    try {
      if (received?.meta.index !== meta.index) throw new Error('the snapshot is gone');
      await applier.replace(meta.index, store.read(received));
      this.#coveredBytes = applier.appliedBytes;
    } catch (error) {
      options.log.error('failed to restore snapshot', { error: messageOf(error) });
      // The file may be damaged, so the next transfer starts over.
      if (!isOutOfDescriptors(error)) this.#receiver.abort();
      const retryAtMs = options.env.clock.monotonicMs() + RETRY_AFTER_FAILURE_MS;
      this.#failedInstall = { index: meta.index, retryAtMs };
      step({ kind: 'snapshot-failed' });
      return;
    }
    await writer.writeItem({ kind: 'reset', index: meta.index, term: meta.term });
    finished('install');
    options.log.info('Installed remote snapshot');
    step({ kind: 'snapshot-installed', meta });
    this.#compact(meta.index);
  }

  #arrived(from: NodeId, term: Term, snapshot: StoredSnapshot): void {
    this.#received = snapshot;
    const message = { kind: 'install-snapshot', term, meta: snapshot.meta } as const;
    this.#context.step({ kind: 'message', from, message });
  }

  #reply(to: NodeId, transfer: number, offset: number): void {
    if (this.#context.isEnded()) return;
    const { term } = this.#context.core.state;
    this.#context.send(to, { kind: 'snapshot-chunk-reply', term, transfer, offset });
  }

  #takeInBackground(): void {
    if (this.#taking !== undefined || this.#context.core.state.isDiverged) return;
    this.#take().catch((error: unknown) => {
      const { env, log } = this.#context.options;
      this.#notBeforeMs = env.clock.monotonicMs() + RETRY_AFTER_FAILURE_MS;
      log.error('failed to take snapshot', { error: messageOf(error) });
    });
  }

  #take(): Promise<SnapshotMeta> {
    const taking = this.#takeAndCompact().finally(() => {
      this.#taking = undefined;
    });
    this.#taking = taking;
    return taking;
  }

  async #takeAndCompact(): Promise<SnapshotMeta> {
    const { options, core, applier, store, step } = this.#context;
    if (applier.isReplacing || core.state.isDiverged) throw refused('a snapshot is being restored');
    options.log.info('starting snapshot up to', { index: applier.appliedIndex });
    const finished = this.#stopwatch();
    const { appliedBytes } = applier;
    const { meta, bytes } = await writeSnapshot(core, options.stateMachine, store, applier.appliedIndex, () =>
      finished('create'),
    );
    finished('persist');
    this.#lastBytes = bytes;
    this.#coveredBytes = appliedBytes;
    const trailingBytes = Math.min(TRAILING_BYTES, options.snapshotThresholdBytes / 2);
    const compactTo = compactionIndex(core.state.log, meta.index, options.trailingLogs, trailingBytes);
    step({ kind: 'snapshot-taken', meta, compactTo: asIndex(Math.min(compactTo, this.#neededFrom())) });
    this.#compact(core.state.log.baseIndex);
    finished('take');
    options.log.info('snapshot complete up to', { index: meta.index });
    return meta;
  }

  /**
   * The index after which entries are retained for peers receiving a snapshot, which would otherwise need
   * another one immediately. Capped so that a slow peer cannot exhaust the leader's memory.
   */
  #neededFrom(): number {
    const { core, options } = this.#context;
    const { leadership, log } = core.state;
    if (leadership === undefined || log.bytes > MAX_HELD_BACK * options.snapshotThresholdBytes)
      return Number.POSITIVE_INFINITY;
    let needed = Number.POSITIVE_INFINITY;
    for (const peer of leadership.progress.values())
      if (peer.state === 'snapshot') needed = Math.min(needed, peer.snapshotIndex);
    return needed;
  }

  /** @returns a function that reports the time since this call */
  #stopwatch(): (step: SnapshotStep) => void {
    const { env, replication } = this.#context.options;
    const startMs = env.clock.monotonicMs();
    return (step) => replication?.snapshotStep(step, env.clock.monotonicMs() - startMs);
  }

  #compact(index: LogIndex): void {
    if (this.#context.isEnded()) return;
    const finished = this.#stopwatch();
    this.#context.storage.compact(index).then(
      () => finished('compact'),
      (error: unknown) => {
        // Leftover segments only waste space, and the next compaction retries them.
        this.#context.options.log.warn('failed to compact logs', { error: messageOf(error) });
      },
    );
  }
}
