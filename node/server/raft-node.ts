/** Creates a server's Raft node from its configuration. */

import { join } from 'node:path';
import type { RaftNodeOptions } from '../raft/driver/options.ts';
import { RaftDriver } from '../raft/driver/raft-driver.ts';
import type { NodeId, RaftNode } from '../raft/types.ts';
import type { ServerOptions } from './options.ts';
import { replicationMetrics } from './raft-metrics.ts';

/**
 * The snapshot threshold without a data directory. It is low because the log is only in memory and snapshots
 * cost no disk I/O.
 */
const MEMORY_LOG_BYTES = 2 * 1024 * 1024;

interface RaftParts extends Pick<RaftNodeOptions, 'address' | 'network' | 'stateMachine'> {
  /** Called after a recovery has given the cluster a new identity. */
  readonly onRecovered: () => void;
}

export function createRaftNode(
  server: ServerOptions,
  { address, network, onRecovered, stateMachine }: RaftParts,
): RaftNode {
  const { dataDir, env, log, metrics, nodeId, platform, ...config } = server;
  const options: RaftNodeOptions = {
    id: nodeId as NodeId,
    address,
    directory: dataDir === undefined ? undefined : join(dataDir, 'raft'),
    stateMachine,
    network,
    env,
    log: log.named('raft'),
    timing: config.raftTiming,
    snapshotIntervalMs: config.raftSnapshotIntervalMs,
    snapshotThreshold: config.raftSnapshotThreshold,
    trailingLogs: config.raftTrailingLogs,
    ...(dataDir === undefined && { snapshotThresholdBytes: MEMORY_LOG_BYTES }),
    marksLogEnd: platform === undefined,
    replication: replicationMetrics(metrics, env.clock),
    onRecovery: async (survivors, former) => {
      await config.cluster?.recover(survivors, former);
      onRecovered();
    },
  };
  return platform?.createRaft(options) ?? new RaftDriver(options);
}
