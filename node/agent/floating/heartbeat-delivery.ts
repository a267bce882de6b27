/** Applies each heartbeat once, on the assigned agent, also if it is relayed or its check is moving. */

import { LruCache } from '../../../shared/collections/lru-cache.ts';
import { sleep } from '../../../shared/env.ts';
import { toConsulError } from '../../../shared/errors.ts';
import {
  HANDOVER_ATTEMPTS,
  HANDOVER_PAUSE_MS,
  RELEASE_MS,
} from '../../../shared/floating/floating-timing.ts';
import { floatingHeartbeat } from '../../rpc/endpoints.ts';
import {
  clipped,
  type HeartbeatSource,
  type RelayedHeartbeat,
  type Task,
  type TaskResult,
} from '../../rpc/floating-messages.ts';
import type { CheckResult } from '../checks/types.ts';
import type { CrashDetector } from '../crashes/crash-detector.ts';
import type { HealthOptions } from './health-options.ts';
import type { HeartbeatRoutes } from './heartbeat-routes.ts';
import type { LeaderLink } from './leader-link.ts';

type Heartbeat = Task & { readonly kind: 'heartbeat' };
type Delivered = TaskResult | undefined;

/** Only the attempts of a link's first seconds without a route can still arrive. */
const MAX_RELAYED_IDS = 50_000;

export class HeartbeatDelivery {
  readonly #options: HealthOptions;
  readonly #link: LeaderLink;
  readonly #crashes: CrashDetector;
  readonly #routes: HeartbeatRoutes;
  /** TTL checks that may be moving away, with the time at which the move counts as abandoned. */
  readonly #released = new Map<string, number>();
  /** The heartbeats that have arrived by relay. */
  #relayed: LruCache<string, true> | undefined;

  constructor(options: HealthOptions, link: LeaderLink, crashes: CrashDetector, routes: HeartbeatRoutes) {
    this.#options = options;
    this.#link = link;
    this.#crashes = crashes;
    this.#routes = routes;
  }

  /** Applies a TTL update to a floating or agent-local check. */
  apply(checkId: string, result: CheckResult, source: HeartbeatSource | undefined): void {
    const registry = this.#options.registry();
    if (registry.state.floatingCheck(checkId) !== undefined)
      this.#routes.heartbeat(checkId, source?.gateway ?? '', this.#nowMs());
    registry.renewTtl(checkId, result, (truncated) => this.#crashes.admits(checkId, truncated, source));
  }

  /** Whether another attempt to deliver this heartbeat has succeeded. Applying it again could undo a newer one. */
  wasRelayed(checkId: string, id: string | undefined): boolean {
    return this.#relayed?.has(`${id} ${checkId}`) ?? false;
  }

  /** Whether the check may have moved, so that only the leader knows where its heartbeats belong. */
  isReleased(checkId: string): boolean {
    const untilMs = this.#released.get(checkId);
    if (untilMs === undefined) return false;
    if (this.#link.contact !== 'established' || this.#nowMs() < untilMs) return true;
    this.#released.delete(checkId);
    return false;
  }

  /**
   * Sends a TTL update to the assigned agent through the leader. Rejects with a ConsulError.
   *
   * @returns false if no floating service has the check
   */
  async relay(given: RelayedHeartbeat, source: HeartbeatSource | undefined, token: string): Promise<boolean> {
    const { backend, datacenter, env } = this.#options;
    const heartbeat = source ? { ...given, source } : given;
    for (let attempt = 1; ; attempt++) {
      try {
        return await backend.write(floatingHeartbeat, heartbeat, { datacenter, token });
      } catch (error) {
        // A gateway retries by itself, with a new lookup.
        if (
          heartbeat.unreachable !== '' ||
          attempt === HANDOVER_ATTEMPTS ||
          toConsulError(error).code !== 'timeout'
        )
          throw error;
      }
      await sleep(env.clock, HANDOVER_PAUSE_MS);
    }
  }

  /** Applies a heartbeat that the leader relays. @returns what the check holds now, or undefined if this agent does not have it */
  deliver(task: Heartbeat): Delivered | Promise<Delivered> {
    const placing = this.#options.awaitPlacement(task.check, task.generation ?? 0);
    return placing ? placing.then(() => this.#deliver(task)) : this.#deliver(task);
  }

  /** Has the leader route the check's heartbeats during its move. @returns undefined if this agent does not have it */
  release(checkId: string): TaskResult | undefined {
    const result = this.#resultOf(checkId);
    if (result === undefined) return undefined;
    this.#released.set(checkId, this.#nowMs() + RELEASE_MS);
    return { status: result.status, output: '', gateway: this.#routes.gatewayOf(checkId) };
  }

  /** Released checks may have moved while the leader was unreachable. */
  reconnected(): void {
    for (const checkId of this.#released.keys()) this.#released.set(checkId, this.#nowMs() + RELEASE_MS);
  }

  forget(checkId: string): void {
    this.#released.delete(checkId);
    this.#routes.forget(checkId);
  }

  #deliver({ check: checkId, id, result, source }: Heartbeat): Delivered | Promise<Delivered> {
    const before = this.#resultOf(checkId);
    if (before === undefined || this.wasRelayed(checkId, id)) return before;
    this.#relayed ??= new LruCache(MAX_RELAYED_IDS);
    if (id !== '') this.#relayed.set(`${id} ${checkId}`, true);
    this.apply(checkId, result, source);
    const after = this.#resultOf(checkId);
    // The gateway's lists come from the servers, and its caller may read them next.
    return after?.status === before.status ? after : this.#options.awaitSync(checkId).then(() => after);
  }

  #resultOf(checkId: string): TaskResult | undefined {
    const { runner, state } = this.#options.registry();
    const check = runner.hasTtl(checkId) ? state.floatingCheck(checkId)?.check : undefined;
    if (check === undefined) return undefined;
    const { Output: output, Status } = check;
    return clipped({ status: Status === 'passing' || Status === 'warning' ? Status : 'critical', output });
  }

  #nowMs(): number {
    return this.#options.env.clock.monotonicMs();
  }
}
