/** The dependencies of the leader's background tasks. */

import type { AutopilotSettings } from '../../../shared/model/autopilot.ts';
import type { AgentTokens } from '../../acl/agent-tokens.ts';
import type { RaftNode } from '../../raft/types.ts';
import type { Backend } from '../../rpc/backend.ts';
import type { ReadEndpoint, WriteEndpoint } from '../../rpc/endpoint.ts';
import type { ServerMember } from '../../rpc/server-members.ts';
import type { SavedSnapshot } from '../../rpc/snapshots.ts';
import type { Tables } from '../../state/tables.ts';
import type { WatchRegistry } from '../../state/watch-registry.ts';
import type { ClockGuard } from '../clock-guard.ts';
import type { Command } from '../commands/commands.ts';
import type { DoubtfulTokens } from '../doubtful-tokens.ts';
import type { ServerOptions } from '../options.ts';
import type { BackupInventory } from '../snapshot/backup-inventory.ts';

/** Direct local reads and writes, without forwarding or ACL checks. */
export interface LocalState {
  read<Args, Result>(endpoint: ReadEndpoint<Args, Result>, args: Args): Result;
  write<Args, Result>(endpoint: WriteEndpoint<Args, Result>, args: Args): Promise<Result>;
}

export interface LeaderContext extends Omit<ServerOptions, 'raftTiming' | 'onFatal' | 'agentTokens'> {
  readonly raft: RaftNode;
  readonly state: LocalState;
  /** The replicated state as it is now. */
  readonly tables: () => Tables;
  readonly stateWatches: Pick<WatchRegistry, 'watch'>;
  /** The regular read path, which can reach other datacenters. */
  readonly read: Backend['read'];
  readonly agentTokens: AgentTokens;
  /** Takes a snapshot without an ACL check. */
  readonly saveSnapshot: () => Promise<SavedSnapshot>;
  /** The only source of time for deletions by date. */
  readonly clockGuard: ClockGuard;
  readonly doubtfulTokens: DoubtfulTokens;
  readonly backups: readonly BackupInventory[];
  /** Proposes a command and resolves with the result of `apply`. */
  readonly propose: (command: Command) => Promise<unknown>;
  /** The current autopilot settings. */
  readonly settings: () => AutopilotSettings;
  /** The local datacenter's servers according to gossip, in any status. */
  readonly servers: () => readonly ServerMember[];
  /** Whether the server has begun to leave, though gossip may still show it alive. */
  readonly isLeaving: (id: string) => boolean;
  /** An upper bound on the index of any change so far. */
  readonly newestIndex: () => number;
  /** The Raft heartbeat interval. A healthy idle follower can be silent for this long. */
  readonly heartbeatMs: number;
  /** The interval between full reconciliations. */
  readonly reconcileIntervalMs: number;
}
