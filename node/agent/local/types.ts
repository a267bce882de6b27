/** What the agent's own services and checks need from outside, and what they offer to the rest of the agent. */

import type { Env } from '../../../shared/env.ts';
import type { Logger } from '../../../shared/log.ts';
import type { CheckStatus, HealthCheck, Service } from '../../../shared/model/catalog.ts';
import type { Coordinate } from '../../../shared/model/coordinate.ts';
import type {
  CheckDefinition,
  DefinitionSource,
  ServiceDefinition,
} from '../../../shared/model/definitions.ts';
import type { Config } from '../../config/config.ts';
import type { AgentCaller } from '../../http/agent-api.ts';
import type { Backend } from '../../rpc/backend.ts';
import type { ProbeSettings } from '../checks/kinds.ts';

/** The agent's configuration, and what else its services and checks need. `nodeId` is the one in use. */
export interface LocalAgentOptions extends Config {
  readonly backend: Backend;
  readonly env: Env;
  readonly log: Logger;
  /** LAN members, ≥ 1: scales the anti-entropy and coordinate intervals. */
  readonly clusterSize: () => number;
  /** Checks that may run at the same time; default 256. */
  readonly maxRunningChecks?: number | undefined;
  /** What checks over TLS show and believe, the same value until it changes; without it what the system believes. */
  readonly checkTls?: ProbeSettings['tls'] | undefined;
  /** Token of the agent itself (node, reads); default ''. */
  readonly agentToken?: (() => string) | undefined;
  /** Token of items registered without one; default ''. */
  readonly defaultToken?: (() => string) | undefined;
  /** The same for those of files; default `defaultToken`. */
  readonly fileToken?: (() => string) | undefined;
  /** Full sync interval before scaling; default 1 m. */
  readonly fullSyncIntervalMs?: number | undefined;
  /** undefined: coordinates are off. The callback answers null while there is none yet. */
  readonly coordinate?: (() => Coordinate | null) | undefined;
}

export interface Definitions {
  readonly services: readonly ServiceDefinition[];
  readonly checks: readonly CheckDefinition[];
}

export interface RegisterServiceOptions {
  readonly source: DefinitionSource;
  readonly replaceExistingChecks: boolean;
  /** The service belongs to the cluster and this agent is to carry it; one that is this agent's own stays its own. */
  readonly isFloating?: boolean | undefined;
}

export interface DeregisterServiceOptions {
  /** Also when it is a floating service that another agent carries. */
  readonly isFloating: boolean;
}

/** The section `agent` of `proconsul info`. */
export interface LocalAgentStats {
  readonly check_monitors: number;
  readonly check_ttls: number;
  readonly checks: number;
  readonly services: number;
}

export interface LocalAgent {
  /**
   * Registers the file definitions, restores what is persisted, starts checks and anti-entropy. Call once.
   *
   * @throws ConsulError `Failed to register service "x": …` for a bad definition; damaged persisted files are only logged
   */
  start(definitions: Definitions): Promise<void>;
  /** Stops checks, timers and pushes; resolves when everything pending is on disk. */
  stop(): Promise<void>;

  /** Live views, catalog form with indexes 0. */
  services(): ReadonlyMap<string, Service>;
  checks(): ReadonlyMap<string, HealthCheck>;
  /** Whether this is a floating service assigned to the agent. */
  isFloating(serviceId: string): boolean;
  /** Calls back once when this service's definition changes or goes. */
  onServiceChange(serviceId: string, changed: () => void): () => void;

  /** Resolves when on disk and pushed (floating: committed); a failed push is only logged. @throws ConsulError, nothing changed then */
  registerService(
    caller: AgentCaller,
    definition: ServiceDefinition,
    options: RegisterServiceOptions,
  ): Promise<void>;
  deregisterService(
    caller: AgentCaller,
    serviceId: string,
    options?: DeregisterServiceOptions,
  ): Promise<void>;
  registerCheck(
    caller: AgentCaller,
    definition: CheckDefinition,
    options?: { readonly source: DefinitionSource },
  ): Promise<void>;
  deregisterCheck(caller: AgentCaller, checkId: string): Promise<void>;
  /** Cuts the output to the limit itself. Resolves at once; the push follows. */
  updateTtl(caller: AgentCaller, checkId: string, status: CheckStatus, output: string): Promise<void>;
  setNodeMaintenance(caller: AgentCaller, enable: boolean, reason: string): Promise<void>;
  setServiceMaintenance(
    caller: AgentCaller,
    serviceId: string,
    enable: boolean,
    reason: string,
  ): Promise<void>;

  /** Replaces all file definitions; checks that stay keep their status. @throws ConsulError as `start` */
  reloadDefinitions(definitions: Definitions): Promise<void>;
  setDiscardCheckOutput(discard: boolean): void;
  /** New node metadata after a reload; pushed with the next sync. */
  setNodeMeta(nodeMeta: Readonly<Record<string, string>>): void;
  /** The current node metadata, including the built-in keys. */
  nodeMeta(): Readonly<Record<string, string>>;

  /** Nested; a full sync follows the last resume. */
  pauseSync(): void;
  resumeSync(): void;
  /** A server joined or a leader was elected: a full sync follows within 3 s. */
  serverJoined(): void;

  stats(): LocalAgentStats;
}
