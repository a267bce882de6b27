/** Creates the components of a running Raft node, and connects them to its driver. */

import { RaftCore } from '../core/core.ts';
import { asIndex } from '../core/entry.ts';
import type { WireMessage } from '../transport/codec.ts';
import type { NodeId } from '../types.ts';
import { Applier } from './applier.ts';
import { DiskWatch } from './disk-watch.ts';
import { logShortage } from './log-lines.ts';
import { entrySizes, LogWriter } from './log-writer.ts';
import type { OpenedStorage } from './open.ts';
import { coreLimits, type ResolvedOptions } from './options.ts';
import { Peers } from './peers.ts';
import { ReplicaRepair } from './replica-repair.ts';
import type { Requests } from './requests.ts';
import { SnapshotCoordinator, type SnapshotCoordinatorContext } from './snapshot-coordinator.ts';

/** The components that exist between `start` and `stop`. */
export interface Running {
  readonly core: RaftCore;
  readonly storage: OpenedStorage['storage'];
  readonly writer: LogWriter;
  readonly disk: DiskWatch;
  readonly applier: Applier;
  readonly peers: Peers;
  readonly snapshots: SnapshotCoordinator;
  readonly repair: ReplicaRepair;
}

interface DriverHooks extends Pick<SnapshotCoordinatorContext, 'step' | 'isEnded'> {
  readonly pending: Requests['pending'];
  readonly receive: (from: NodeId, message: WireMessage) => void;
  readonly checkStorage: () => void;
  readonly fail: (error: unknown) => void;
}

export function assemble(
  options: ResolvedOptions,
  { storage, snapshots: store, diverged, restored }: OpenedStorage,
  driver: DriverHooks,
): Running {
  const { address, env, id, log, network, stateMachine, timing } = options;
  const random = () => env.random.next();
  const core = new RaftCore(
    { id, timing, limits: coreLimits(options.maxEntriesPerAppend), random },
    restored,
    env.clock.monotonicMs(),
  );
  const writer = new LogWriter({
    storage,
    clock: env.clock,
    onPersisted: (sequence) => {
      driver.step({ kind: 'persisted', sequence });
      if (core.state.storage.condition !== 'ok') driver.checkStorage();
    },
    onStored: (elapsedMs, items) =>
      options.replication?.stored(elapsedMs, {
        entryBytes: entrySizes(items),
        isLeader: core.state.role === 'leader',
      }),
    onShortage: (shortage, before) => {
      logShortage(log, shortage, before);
      driver.checkStorage();
    },
    onFailure: driver.fail,
  });
  const peers = new Peers({
    id,
    address,
    network,
    env,
    log,
    peerById: (peer) => core.state.configurations.current.peers.find((known) => known.id === peer),
    liveMs: 2 * timing.electionMs,
    onDecoded: (elapsedMs) => options.replication?.processed('decode', elapsedMs),
    onMessage: driver.receive,
    onInboundClosed: (from) => driver.step({ kind: 'stream-closed', id: from }),
    onLost: (peer) => {
      snapshots.peerLost(peer);
      driver.step({ kind: 'unreachable', id: peer });
    },
  });
  const applier = new Applier(
    stateMachine,
    driver.pending,
    env.clock,
    restored.snapshot?.index ?? asIndex(0),
    options.directory,
  );
  const context: SnapshotCoordinatorContext = {
    options,
    core,
    applier,
    storage,
    writer,
    store,
    send: (to, message) => peers.send([[to, [message]]]),
    step: driver.step,
    isEnded: driver.isEnded,
  };
  const snapshots = new SnapshotCoordinator(context);
  const repair = new ReplicaRepair({ ...context, snapshots, diverged, fail: driver.fail });
  const disk = new DiskWatch(writer, timing.electionMs);
  return { core, storage, writer, disk, peers, applier, snapshots, repair };
}
