/** The facts that `doctor` collects from agents to derive its findings. */

import type { ReplicationStatus } from '../../../../shared/model/acl.ts';
import type { Member } from '../../../../shared/model/agent.ts';
import type { BackupReport } from '../../../../shared/model/backup-report.ts';
import type { HostBoundService, LinkFinding } from '../../../../shared/model/floating.ts';
import type { IdConflict } from '../../../../shared/model/id-conflicts.ts';
import type { Mistake } from '../../../../shared/model/instance-definition.ts';
import type { ClusterLoad } from '../../../../shared/model/load.ts';
import type { GatewayCondition } from '../../../../shared/model/member-report.ts';
import type { UnknownHealth } from '../../../../shared/model/unknown-health.ts';
import type { MetricsReport } from '../../../lib/metric-reports.ts';
import type { ImporterState } from '../../../migration/importer-state.ts';
import type { LeftInstance } from '../../../migration/left-behind.ts';
import type { RaftServer } from './voters.ts';

/** Values of a member's `Status`. */
export const ALIVE = 1;
export const FAILED = 4;

/** The state that one agent reports about itself. */
export interface AgentFacts {
  readonly self: {
    readonly Config: { readonly NodeName: string; readonly NodeID: string; readonly Server: boolean };
    readonly DebugConfig: Settings;
    readonly Stats: Readonly<Record<string, Readonly<Record<string, string>> | undefined>>;
  };
  readonly metrics: MetricsReport;
  /** Undefined if it could not be read, which a stalled disk can cause. */
  readonly host:
    | undefined
    | {
        readonly CollectionTime: number | bigint;
        readonly Disk: {
          readonly path: string;
          readonly usedPercent: number;
          readonly inodesUsedPercent: number;
        };
      };
  /** Estimated offset of the agent's clock from the local clock, and its error bound. */
  readonly clock: { readonly aheadMs: number; readonly errorMs: number } | undefined;
}

/** The offset of an agent's or gateway's clock from the local clock, and its error bound. */
export interface ClockFacts {
  readonly name: string;
  readonly isGateway?: boolean;
  readonly aheadMs: number;
  readonly errorMs: number;
}

export interface FailingLookups {
  readonly down: readonly string[];
  readonly removed?: readonly string[];
  readonly unknown: readonly string[];
}

/** The agent's `DebugConfig`. */
export interface DnsDebugConfig {
  readonly DNSPort?: number;
  readonly DNSEnableTruncate?: boolean;
  readonly DNSUDPAnswerLimit?: number;
}

interface Settings extends DnsDebugConfig {
  readonly ACLDefaultPolicy: string;
  readonly ACLsEnabled: boolean;
  readonly AllowWriteHTTPFrom: readonly string[];
  readonly Backups?: BackupReport;
  readonly Bootstrap: boolean;
  /** Why the agent has recently refused a member of another cluster. */
  readonly ClusterRefusal?: string;
  readonly DevMode: boolean;
  readonly EnableRemoteScriptChecks: boolean;
  readonly FloatingHosts?: readonly string[];
  readonly HTTPAddrs: readonly string[];
  readonly HTTPSAddrs: readonly string[];
  readonly LeaveOnTerm: boolean;
  readonly RPCBindAddr: string;
  readonly TLS: Readonly<Record<'HTTPS' | 'InternalRPC', { readonly VerifyIncoming: boolean }>>;
  readonly Telemetry: { readonly DisableHostname: boolean; readonly PrometheusRetentionTime?: string };
}

export interface ClusterFacts {
  /** The queried agent, all reachable servers, and the client agents that respond without a token. */
  readonly agents: readonly AgentFacts[];
  /** Empty if there is no leader. */
  readonly leader: string;
  /** The Raft configuration, if there is no leader. */
  readonly raftServers?: readonly RaftServer[] | undefined;
  /** `autopilot.min_quorum` and `cleanup_dead_servers` as the cluster has stored them. */
  readonly cleanup?: { readonly MinQuorum: number; readonly CleanupDeadServers: boolean } | undefined;
  /** Why no server could be asked for the leader. */
  readonly serverError?: string | undefined;
  /** Requests that failed because of a certificate's dates. */
  readonly expiryErrors?: readonly string[] | undefined;
  readonly members: readonly Member[];
  /** Versions of the alive agents; '' for an agent that reports none. */
  readonly versions: readonly { readonly node: string; readonly version: string }[];
  /** Disagreements between the catalog and gossip. */
  readonly catalogDrift?: readonly string[] | undefined;
  /** Names of the agents whose catalog updates are refused. */
  readonly syncRefused?: readonly string[] | undefined;
  readonly rejectedTokens?: readonly { readonly node: string; readonly kind: string }[] | undefined;
  readonly unknownHealth?: readonly UnknownHealth[] | undefined;
  /** The checks that the cluster failed to serve. */
  readonly failedChecks?: readonly string[] | undefined;
  /** Some checks need operations that the cluster lacks. */
  readonly lacksChecks?: boolean;
  /** Names of the agents that keep floating services of a lost cluster. */
  readonly orphanHolders?: readonly string[] | undefined;
  /** Services that do not fit in a default DNS answer. */
  readonly largeServices?: readonly string[] | undefined;
  readonly unusableTemplates?: readonly string[] | undefined;
  readonly downServices?: readonly string[] | undefined;
  readonly failingLookups?: FailingLookups | undefined;
  readonly gatewayConditions?: readonly GatewayCondition[] | undefined;
  readonly clocks?: readonly ClockFacts[] | undefined;
  /** The clock of the queried gateway. */
  readonly gatewayClock?: ClockFacts | undefined;
  /** Names of the live servers that did not respond. */
  readonly unreachedServers?: readonly string[] | undefined;
  /** Names of the live client agents that have neither reported their clocks nor responded. */
  readonly unreachedClients?: readonly string[] | undefined;
  /** Names of the live client agents that are not among `agents`. */
  readonly unexaminedClients?: readonly string[] | undefined;
  /** Names of the agents that have recently lost log lines. */
  readonly losingLogLines?: readonly string[] | undefined;
  readonly load?: ClusterLoad | undefined;
  readonly mistakes?: readonly Mistake[] | undefined;
  readonly idConflicts?: readonly IdConflict[] | undefined;
  /** Only read from Consul. */
  readonly duplicateIds?: readonly string[] | undefined;
  readonly hostBound?: readonly HostBoundService[] | undefined;
  readonly brokenLinks?: readonly LinkFinding[] | undefined;
  readonly failedDatacenters?: readonly string[] | undefined;
  readonly replication?: ReplicationStatus | undefined;
  readonly importer?: ImporterState | undefined;
  readonly leftBehind?: readonly LeftInstance[] | undefined;
  /** Undefined if the autopilot state could not be read. */
  readonly autopilot:
    | {
        readonly FailureTolerance: number;
        readonly Voters: readonly string[] | null;
        readonly Servers: Readonly<Record<string, { readonly Name: string; readonly Healthy: boolean }>>;
      }
    | undefined;
}

export function gauge({ metrics }: AgentFacts, name: string): number | undefined {
  return metrics.Gauges.find(({ Name }) => Name.endsWith(`.${name}`))?.Value;
}
