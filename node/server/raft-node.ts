/** Creates a server's Raft node from its configuration. */

import { join } from 'node:path';
import { SHARES } from '../../shared/load/limits.ts';
import { memoryLimit } from '../../shared/node/memory-limit.ts';
import { DEFAULT_THRESHOLD_BYTES, type RaftNodeOptions } from '../raft/driver/options.ts';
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
    snapshotThresholdBytes: dataDir === undefined ? MEMORY_LOG_BYTES : logBytes(config.memoryMaxBytes),
    marksLogEnd: platform === undefined,
    replication: replicationMetrics(metrics, env.clock),
    onRecovery: async (survivors, former) => {
      await config.cluster?.recover(survivors, former);
      onRecovered();
    },
  };
  return platform?.createRaft(options) ?? new RaftDriver(options);
}

/** The log since the last snapshot is in memory too. @param configuredBytes 0 for the memory of the machine or cgroup */
function logBytes(configuredBytes: number): number {
  return Math.min(DEFAULT_THRESHOLD_BYTES, SHARES.raftLog * (configuredBytes || memoryLimit()));
}
