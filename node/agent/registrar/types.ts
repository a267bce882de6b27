/** The interface of the local service and check manager. */

import type {
  CheckDefinition,
  DefinitionSource,
  ServiceDefinition,
} from '../../../shared/model/definitions.ts';
import type { ServiceUpdate } from '../../../shared/model/service-patch.ts';
import type { Caller } from '../../acl/caller.ts';
import type { AgentCaller, LocalOperations } from '../../http/agent-api.ts';
import type { Definitions } from '../local/types.ts';
import type { PlaceService } from '../previous-release/place-service.ts';
import type { PlacementProgress } from '../previous-release/placement-progress.ts';

export interface RegisterServiceOptions {
  readonly source: DefinitionSource;
  readonly replaceExistingChecks: boolean;
  /** The expected version. Keeps maintenance mode. */
  readonly cas?: number | undefined;
  /** An existing service keeps its token, if that may still write it. */
  readonly isEdit?: boolean | undefined;
  /** The sidecar's own token, which authorizes it instead of the caller. */
  readonly sidecarCaller?: Caller | undefined;
}

export interface DeregisterServiceOptions {
  /** Also deregister a floating service placed on another agent. */
  readonly isFloating: boolean;
  /** Removes only the service with this version, wherever it is placed. */
  readonly cas?: number | undefined;
}

/** The section `agent` of `proconsul info`. */
export interface LocalAgentStats {
  readonly check_monitors: number;
  readonly check_ttls: number;
  readonly checks: number;
  readonly services: number;
}

export interface LocalAgent extends LocalOperations {
  /**
   * Registers the file definitions, restores what is persisted, starts checks and anti-entropy. Call once.
   *
   * @throws ConsulError `Failed to register service "x": …` for a bad definition; damaged persisted files are only logged
   */
  start(definitions: Definitions): Promise<void>;
  /** Moves the floating services that are not pinned to other agents. Never rejects. @returns false if it is skipped */
  handOver(): Promise<boolean>;
  /** Stops checks, timers and pushes; resolves when everything pending is on disk. */
  stop(): Promise<void>;

  readonly previousRelease: { readonly place: PlaceService; readonly progress: PlacementProgress };

  /**
   * Resolves once persisted and synced. A failed sync is only logged.
   * @throws ConsulError, leaving the state unchanged
   */
  registerService(
    caller: AgentCaller,
    definition: ServiceDefinition,
    options: RegisterServiceOptions,
  ): Promise<void>;
  patchService(caller: AgentCaller, update: ServiceUpdate): Promise<void>;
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

  /**
   * Replaces all config file definitions. Retained checks keep their status. @throws ConsulError see `start`
   */
  reloadDefinitions(definitions: Definitions): Promise<void>;
  setDiscardCheckOutput(discard: boolean): void;
  setHostFloatingServices(hosts: boolean): void;
  /** New node metadata after a reload; pushed with the next sync. */
  setNodeMeta(nodeMeta: Readonly<Record<string, string>>): void;
  /** The current node metadata, including the built-in keys. */
  nodeMeta(): Readonly<Record<string, string>>;

  /** Calls nest. The last `resumeSync` starts a full sync. */
  pauseSync(): void;
  resumeSync(): void;
  /** A server joined or a leader was elected: a full sync follows within seconds. */
  serverJoined(): void;
  /** Another cluster has replaced the agent's, and knows none of its services. */
  clusterReplaced(): void;
  /** Registers the floating services of a lost cluster with this token. Rejects with a ConsulError. */
  reclaimOrphans(token: string): Promise<void>;

  stats(): LocalAgentStats;
}
