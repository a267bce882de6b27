/** The options of the local service and check manager. */

import type { ClusterIdentity } from '../../../shared/cluster-identity.ts';
import type { Env } from '../../../shared/env.ts';
import type { Logger } from '../../../shared/log.ts';
import type { Coordinate } from '../../../shared/model/coordinate.ts';
import type { CheckDefinition, ServiceDefinition } from '../../../shared/model/definitions.ts';
import type { Config } from '../../config/config.ts';
import type { Metrics } from '../../lib/metrics.ts';
import type { Backend } from '../../rpc/backend.ts';
import type { ProbeSettings } from '../checks/kinds.ts';
import type { CheckConnection, CheckProbe } from '../checks/types.ts';
import type { Manifest } from '../manifest/manifest.ts';

/** The agent's configuration plus runtime dependencies. `nodeId` is the resolved ID. */
export interface LocalAgentOptions extends Config {
  readonly backend: Backend;
  readonly env: Env;
  readonly log: Logger;
  readonly metrics?: Metrics | undefined;
  readonly manifest?: Manifest | undefined;
  /** LAN members, ≥ 1: scales the anti-entropy and coordinate intervals. */
  readonly clusterSize: () => number;
  /** Called when the servers start or stop refusing this agent's catalog updates. */
  readonly onSyncRefused?: ((isRefused: boolean) => void) | undefined;
  /** Called when a catalog update has reached no server for some seconds, and when that ends. */
  readonly onSyncStalled?: ((isStalled: boolean) => void) | undefined;
  /** Called when the agent starts or stops refusing floating services. */
  readonly onDraining?: ((isDraining: boolean) => void) | undefined;
  /** Called when the agent has had no leader for some time, and when that ends. */
  readonly onIsolated?: ((isIsolated: boolean) => void) | undefined;
  /** See `OrphansOptions`. */
  readonly onOrphans?: ((names: string | undefined) => void) | undefined;
  readonly cluster?: (() => ClusterIdentity | undefined) | undefined;
  readonly formerClusterId?: (() => string | undefined) | undefined;
  /** These two replace the network in simulations. */
  readonly createProbe?: ((definition: CheckDefinition) => CheckProbe) | undefined;
  readonly createConnection?: ((definition: CheckDefinition) => CheckConnection) | undefined;
  /** Checks that may run at the same time; default 256. */
  readonly maxRunningChecks?: number | undefined;
  /**
   * The certificate and CAs for TLS checks; returns the same object until they change. Defaults to the system
   * trust store.
   */
  readonly checkTls?: ProbeSettings['tls'] | undefined;
  /** Token of the agent itself (node, reads); default ''. */
  readonly agentToken?: (() => string) | undefined;
  /** Token of items registered without one; default ''. */
  readonly defaultToken?: (() => string) | undefined;
  /** Token of config file items that set none; default `defaultToken`. */
  readonly fileToken?: (() => string) | undefined;
  /** Full sync interval before scaling; default 1 m. */
  readonly fullSyncIntervalMs?: number | undefined;
  /** Undefined if coordinates are disabled. Returns null until a coordinate is available. */
  readonly coordinate?: (() => Coordinate | null) | undefined;
}

export interface Definitions {
  readonly services: readonly ServiceDefinition[];
  readonly checks: readonly CheckDefinition[];
}
