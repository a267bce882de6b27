/** Routes snapshot saves and restores to this server, the leader or another datacenter. */

import type { Env } from '../../../shared/env.ts';
import type { RaftNode } from '../../raft/types.ts';
import type { ReadMeta } from '../../rpc/backend.ts';
import type { ConnectionPool } from '../../rpc/connection-pool.ts';
import { SNAPSHOT_PERMISSIONS } from '../../rpc/permissions.ts';
import {
  type RestoreTarget,
  remoteSnapshots,
  type SavedSnapshot,
  type SnapshotAccess,
  type SnapshotOptions,
  type SnapshotRequest,
  type SnapshotService,
} from '../../rpc/snapshots.ts';
import type { Store } from '../../state/store.ts';
import type { Guard } from '../access/guard.ts';
import { type Leadership, notLeader } from '../leadership.ts';
import type { Routing } from '../routing.ts';
import { type ArchiveSource, writeArchive } from './archive-writer.ts';
import type { RestoreRun } from './restore-run.ts';

/** Retry like a write: a rejected request may go to another server, but an interrupted transfer may not. */
const WRITE = { as: 'write' } as const;

export interface SnapshotPathOptions {
  readonly store: Store;
  readonly raft: RaftNode;
  readonly leadership: Leadership;
  readonly routing: Routing;
  readonly restoreRun: RestoreRun;
  readonly pool: ConnectionPool;
  readonly env: Env;
  /** Undefined if ACLs are disabled. */
  readonly guard: Guard | undefined;
}

export class SnapshotPath implements SnapshotService, SnapshotAccess {
  readonly #options: SnapshotPathOptions;

  constructor(options: SnapshotPathOptions) {
    this.#options = options;
  }

  saveSnapshot(snapshotOptions: SnapshotOptions): Promise<SavedSnapshot> {
    return this.save({ ...snapshotOptions, kind: 'save', isForwarded: false });
  }

  async restoreSnapshot(
    snapshotOptions: SnapshotOptions,
    archive: AsyncIterable<Uint8Array>,
  ): Promise<string[]> {
    const target = await this.restore({ ...snapshotOptions, kind: 'restore', isForwarded: false });
    return target.take(archive);
  }

  async save(request: SnapshotRequest): Promise<SavedSnapshot> {
    const { routing } = this.#options;
    const send = (address: string, isForwarded: boolean) =>
      remoteSnapshots(address, this.#options.pool).save({ ...request, isForwarded });
    if (!routing.isOwn(request.datacenter))
      return routing.viaDatacenter(request.datacenter, (address) => send(address, false), WRITE);
    const { knownLeader, ms } = this.#options.leadership.contact();
    if (request.isStale && ms !== undefined) {
      await this.#authorize(request);
      return this.#saveHere({ knownLeader, lastContactMs: Math.trunc(ms) });
    }
    if (request.isForwarded) return this.#saveAsLeader(request);
    return routing.viaLeader(
      () => this.#saveAsLeader(request),
      (address) => send(address, true),
      WRITE,
    );
  }

  async restore(request: SnapshotRequest): Promise<RestoreTarget> {
    const { routing } = this.#options;
    const send = (address: string, isForwarded: boolean) =>
      remoteSnapshots(address, this.#options.pool).restore({ ...request, isForwarded });
    if (!routing.isOwn(request.datacenter))
      return routing.viaDatacenter(request.datacenter, (address) => send(address, false), WRITE);
    if (request.isForwarded) return this.#restoreAsLeader(request);
    return routing.viaLeader(
      () => this.#restoreAsLeader(request),
      (address) => send(address, true),
      WRITE,
    );
  }

  async #authorize({ token }: SnapshotRequest): Promise<void> {
    await this.#options.guard?.require(token, ...SNAPSHOT_PERMISSIONS);
  }

  async #saveAsLeader(request: SnapshotRequest): Promise<SavedSnapshot> {
    if (!this.#options.leadership.isReady) throw notLeader();
    await this.#authorize(request);
    return this.saveOwn();
  }

  /** Saves a snapshot for the leader's own use, without an ACL check. */
  async saveOwn(): Promise<SavedSnapshot> {
    const { leadership, raft } = this.#options;
    if (!leadership.canReadUnderLease()) await raft.readBarrier();
    return this.#saveHere({ knownLeader: true, lastContactMs: 0 });
  }

  #saveHere(contact: Omit<ReadMeta, 'index'>): SavedSnapshot {
    const source = this.#source();
    return { meta: { ...contact, index: source.index }, archive: writeArchive(source) };
  }

  /**
   * Captures the current state. A view can be read only once, so each of the archive's two passes gets its
   * own.
   */
  #source(): ArchiveSource {
    const { env, raft, store } = this.#options;
    const views = [store.snapshot(), store.snapshot()];
    const unread = [...views];
    const status = raft.status();
    return {
      chunks() {
        const view = unread.shift();
        if (view === undefined) throw new Error('the state was read twice already');
        return view.chunks();
      },
      release() {
        for (const view of views) view.release();
      },
      index: Math.max(1, status.appliedIndex + store.indexOffset),
      term: status.term,
      peers: status.peers,
      configurationIndex: status.configurationIndex,
      timeMs: env.clock.nowMs(),
    };
  }

  /** @throws ConsulError `not-leader` */
  async #restoreAsLeader(request: SnapshotRequest): Promise<RestoreTarget> {
    const { leadership, restoreRun } = this.#options;
    if (!leadership.isReady) throw notLeader();
    await this.#authorize(request);
    return { take: (archive) => restoreRun.restore(archive, request.isExact), abandon: () => {} };
  }
}
