/** Enters and leaves maintenance mode, and drains the node's floating services. */

import { LruCache } from '../../../shared/collections/lru-cache.ts';
import { parseRequestId } from '../../../shared/http/request-id.ts';
import type { HealthCheck, Service } from '../../../shared/model/catalog.ts';
import { endFields } from '../../../shared/model/timed-maintenance.ts';
import {
  maintenanceCheck,
  NODE_MAINTENANCE_ID,
  serviceMaintenanceId,
} from '../../definitions/maintenance.ts';
import type { AgentCaller } from '../../http/agent-api.ts';
import type { LocalState } from '../local/local-state.ts';
import { endOf } from '../local/local-state.ts';
import type { LocalAgentOptions } from '../local/types.ts';

const MAX_REMEMBERED_REQUESTS = 1024;
/** As long as the servers keep an idle write session. */
const REMEMBERED_MS = 3_600_000;

export interface MaintenanceOptions
  extends Pick<LocalAgentOptions, 'env' | 'nodeName' | 'log' | 'hostFloatingServices' | 'onDraining'> {
  readonly state: LocalState;
  /** @param forMs a floating service's end is set by the servers */
  readonly addCheck: (caller: AgentCaller, check: HealthCheck, forMs?: number) => Promise<void>;
  readonly removeCheck: (caller: AgentCaller, checkId: string) => Promise<void>;
  /** Resolves when the floating services have moved away. */
  readonly drain: () => Promise<void>;
}

/** Invariant: `onDraining` has been told whether the node accepts floating services. */
export class MaintenanceMode {
  readonly #options: MaintenanceOptions;
  #hostsFloating: boolean;
  /** Requests for maintenance mode that wait for the floating services to move away. */
  #drains = 0;
  /** The monotonic times at which requests have set an end. The servers remember those for floating services. */
  readonly #applied = new LruCache<string, number>(MAX_REMEMBERED_REQUESTS);

  constructor(options: MaintenanceOptions) {
    this.#options = options;
    this.#hostsFloating = options.hostFloatingServices;
    options.state.onChange(({ id }) => id === NODE_MAINTENANCE_ID && this.#announceDraining());
  }

  async setNode(caller: AgentCaller, enable: boolean, reason: string, forMs?: number): Promise<void> {
    const { log, removeCheck, drain } = this.#options;
    if (this.#isMisused(NODE_MAINTENANCE_ID, '')) await removeCheck(caller, NODE_MAINTENANCE_ID);
    if (this.#hasCheck(NODE_MAINTENANCE_ID) === enable)
      return enable ? this.#enable(caller, undefined, reason, forMs) : undefined;
    log.info(enable ? 'Node entered maintenance mode' : 'Node left maintenance mode');
    if (!enable) return removeCheck(caller, NODE_MAINTENANCE_ID);
    // The maintenance check would take the floating services out of discovery along with the node's own.
    this.#drains++;
    this.#announceDraining();
    try {
      await drain();
      await this.#enable(caller, undefined, reason, forMs);
    } finally {
      this.#drains--;
      this.#announceDraining();
    }
  }

  /** A restore can return floating services to a node that is in maintenance mode, and remove its check. */
  beforeSync(checkId: string): Promise<void> | undefined {
    return checkId === NODE_MAINTENANCE_ID && this.#drains === 0 ? this.#options.drain() : undefined;
  }

  async setService(
    caller: AgentCaller,
    service: Service,
    enable: boolean,
    reason: string,
    forMs?: number,
  ): Promise<void> {
    const { log, removeCheck, state } = this.#options;
    const ownId = serviceMaintenanceId(service.ID);
    // 0.10.0 stored a floating service's check with the caller's spelling of the ID.
    const isOwnId = (id: string) => id.toLowerCase() === ownId.toLowerCase();
    const checkId = (!enable && [...state.checkIdsOf(service.ID)].find(isOwnId)) || ownId;
    if (this.#isMisused(checkId, service.ID)) await removeCheck(caller, checkId);
    const message = enable ? 'Service entered maintenance mode' : 'Service left maintenance mode';
    if (this.#hasCheck(checkId) !== enable) log.info(message, { service: service.ID });
    if (enable) await this.#enable(caller, service, reason, forMs);
    else if (this.#hasCheck(checkId)) await removeCheck(caller, checkId);
  }

  /** Starts maintenance, or replaces its end. Maintenance without an end stays as it is. */
  async #enable(
    caller: AgentCaller,
    service: Service | undefined,
    reason: string,
    forMs: number | undefined,
  ): Promise<void> {
    const { addCheck, env, nodeName, state } = this.#options;
    const before = state.check(service ? serviceMaintenanceId(service.ID) : NODE_MAINTENANCE_ID);
    if (before !== undefined && endOf(before) === undefined) return;
    const check = maintenanceCheck(nodeName, service, reason || (before?.check.Notes ?? ''));
    const isOwn = service === undefined || state.service(service.ID)?.floating === undefined;
    const timed =
      isOwn && forMs !== undefined ? { ...check, ...endFields(env.clock.nowMs() + forMs) } : check;
    const id = isOwn && forMs !== undefined ? parseRequestId(caller.requestId ?? '') : undefined;
    const request = id && `${id.session} ${id.sequence} ${forMs} ${check.CheckID}`;
    if (request === undefined) return addCheck(caller, timed, forMs);
    // A retry must not postpone the end or restart ended maintenance, even while the first attempt still waits for the servers.
    const nowMs = env.clock.monotonicMs();
    if (nowMs - (this.#applied.get(request) ?? -Infinity) < REMEMBERED_MS) return;
    this.#applied.set(request, nowMs);
    await addCheck(caller, timed, forMs).catch((error: unknown) => {
      this.#applied.delete(request);
      throw error;
    });
  }

  setHostFloatingServices(hosts: boolean): void {
    if (hosts === this.#hostsFloating) return;
    this.#hostsFloating = hosts;
    this.#announceDraining();
    if (!hosts) void this.#options.drain();
  }

  #announceDraining(): void {
    const isInMaintenance = this.#drains > 0 || this.#hasCheck(NODE_MAINTENANCE_ID);
    this.#options.onDraining?.(isInMaintenance || !this.#hostsFloating);
  }

  /** Another instance's check under this ID would pass for maintenance mode. */
  #isMisused(id: string, serviceId: string): boolean {
    return (this.#options.state.check(id)?.check.ServiceID || serviceId) !== serviceId;
  }

  #hasCheck(id: string): boolean {
    return this.#options.state.check(id) !== undefined;
  }
}
