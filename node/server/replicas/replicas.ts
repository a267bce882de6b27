/** Connects a server's checkpoints and clock guard to Raft, the RPC port and the metrics. */

import { ConsulError } from '../../../shared/errors.ts';
import { defineMetric } from '../../lib/metric-definitions.ts';
import type { RaftNode, RaftPeer } from '../../raft/types.ts';
import type { ConnectionPool } from '../../rpc/connection-pool.ts';
import { statusReplica } from '../../rpc/endpoints.ts';
import { requestOf } from '../../rpc/messages.ts';
import type { ReplicaReport } from '../../rpc/replica-report.ts';
import { VERSION_TAG } from '../../rpc/server-members.ts';
import type { Store } from '../../state/store.ts';
import { ClockGuard } from '../clock-guard.ts';
import { DoubtfulTokens } from '../doubtful-tokens.ts';
import type { ServerOptions } from '../options.ts';
import { Checkpoints } from './checkpoints.ts';

const flag = (name: string, help: string) => defineMetric('gauge', name, '0 or 1', help);
const BEHIND = flag(
  'raft.replica.behind',
  'Whether this server hears from the leader but does not keep up with its commits.',
);
const DIVERGED = flag(
  'raft.replica.diverged',
  "Whether this server's state differs from the majority's and awaits its repair.",
);
const UNDECIDED = flag(
  'raft.replica.undecided',
  "Whether the servers' states differed without a majority at the last comparison.",
);
const MISMATCHES = defineMetric(
  'counter',
  'raft.replica.mismatches',
  'checkpoints',
  "Checkpoints at which this server's state differed from the majority's.",
);
const HASH_TIME = defineMetric(
  'sample',
  'raft.replica.hash',
  'ms',
  'Time on the main thread to hash the state at a checkpoint.',
);

export interface ReplicaAccess {
  readonly checkpoints: Checkpoints;
  /** Rejects if the server cannot be reached. */
  readonly reportOf: (peer: RaftPeer) => Promise<ReplicaReport>;
}

export interface Replicas extends ReplicaAccess {
  readonly clockGuard: ClockGuard;
  readonly doubtfulTokens: DoubtfulTokens;
  readonly ownReport: () => ReplicaReport;
}

/** @param raft is not called before the server starts, because Raft's state machine needs the checkpoints */
export function createReplicas(
  options: ServerOptions,
  store: Store,
  pool: ConnectionPool,
  raft: () => RaftNode,
): Replicas {
  const { env, lan, log, metrics, nodeId } = options;
  const [mismatches, hashTime] = [metrics.counter(MISMATCHES), metrics.sample(HASH_TIME)];
  const checkpoints = new Checkpoints({
    store,
    clock: env.clock,
    log,
    release: () => lan.localMember().tags[VERSION_TAG] ?? '',
    onHashed: (busyMs) => hashTime.add(busyMs),
    onDiverged(agreeing) {
      mismatches.add();
      raft().repairState(agreeing);
    },
  });
  metrics.onCollect(() => {
    const { peers, replica } = raft().status();
    metrics.gauge(BEHIND).set(Number(replica === 'behind'));
    metrics.gauge(DIVERGED).set(Number(replica === 'diverged'));
    metrics.gauge(UNDECIDED).set(Number(checkpoints.isUndecided && peers.length > 1));
  });
  const clockGuard = new ClockGuard(env.clock, log, () => {
    const { peers } = raft().status();
    return peers.filter(({ id, isVoter }) => isVoter && id !== nodeId).map(({ id }) => id);
  });
  const doubtfulTokens = new DoubtfulTokens(env.clock);
  const ownReport = (): ReplicaReport => ({
    condition: raft().status().replica,
    ...checkpoints.report(),
    clock: clockGuard.report(),
    doubtfulTokens: doubtfulTokens.report(),
  });
  return {
    checkpoints,
    clockGuard,
    doubtfulTokens,
    ownReport,
    async reportOf({ address, id }) {
      if (id === nodeId) return ownReport();
      const request = requestOf('read', statusReplica.name, {}, { datacenter: '', token: '' });
      const askedMs = env.clock.monotonicMs();
      const response = await pool.call(address, { ...request, isForwarded: true });
      if (response.kind !== 'read') throw new ConsulError('internal', 500, 'unexpected response from peer');
      // The endpoint's name fixes the type of its result.
      const report = response.reply.value as ReplicaReport;
      clockGuard.heard(id, report.clock, askedMs);
      doubtfulTokens.adopt(report.doubtfulTokens, askedMs);
      return report;
    },
  };
}
