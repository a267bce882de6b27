/** Tracks the gateways' reports, to tell whether heartbeats had a path to their agent. Uses no clock or I/O. */

import { LruCache } from '../../../../shared/collections/lru-cache.ts';
import { decodeRoute } from '../../../../shared/floating/gateway-route.ts';
import type { GatewayReport, HeartbeatPath } from '../../../rpc/floating-messages.ts';

const MAX_GATEWAYS = 10_000;
const MAX_MOVED_CHECKS = 100_000;
/** A gateway that is silent for this long no longer counts for checks whose gateway is unknown. */
const FORGET_MS = 10 * 60_000;
/** Applications send a heartbeat before this share of the TTL is left, so a later failure cannot have lost it. */
const TTL_MARGIN = 1 / 4;
const MIN_MARGIN_MS = 250;
/** The agent probes the instance's port each time that it asks again. */
const MAX_RETRY_MS = 5000;
/** The time for a load balancer to drop a silent gateway. Kubernetes takes up to 50 s to notice a lost node. */
const FAILOVER_MS = 60_000;
/** How long a rollout may run a gateway beside its replacement. */
const OVERLAP_MS = 60_000;

interface Gateway {
  readonly group: string;
  readonly processes: string;
  readonly heardMs: number;
  /** Since its last interruption. */
  readonly upSinceMs: number;
  /** The earliest time at which its listener is known to have been up. */
  readonly startedMs: number;
}

export class GatewayPaths {
  /** By name, and the latest report of each listener. */
  readonly #gateways = new Map<string, Gateway>();
  /** The gateway of each check that has moved, which its new agent does not know before the next heartbeat. */
  #moved: LruCache<string, string> | undefined;
  #firstHeardMs: number | undefined;

  heard({ name, upMs }: GatewayReport, nowMs: number): void {
    const { group, listener, processes } = decodeRoute(name);
    this.#firstHeardMs ??= nowMs;
    const upSinceMs = nowMs - upMs;
    const startedMs = Math.min(upSinceMs, this.#gateways.get(listener)?.startedMs ?? upSinceMs);
    for (const key of [name, listener]) {
      this.#gateways.delete(key);
      this.#gateways.set(key, { group, processes, heardMs: nowMs, upSinceMs, startedMs });
    }
    for (const [oldest, { heardMs }] of this.#gateways) {
      if (this.#gateways.size <= MAX_GATEWAYS && nowMs - heardMs < FORGET_MS) break;
      this.#gateways.delete(oldest);
    }
  }

  moved(check: string, gateway: string): void {
    this.#moved ??= new LruCache(MAX_MOVED_CHECKS);
    if (gateway !== '') this.#moved.set(check, gateway);
  }

  /** Empty if unknown. */
  gatewayOf(check: string, path: HeartbeatPath): string {
    return path.gateway || (this.#moved?.get(check) ?? '');
  }

  /**
   * @returns 0 if heartbeats have had a path for a whole TTL, and otherwise when to ask again. If the check's gateway is
   * unknown, any will do.
   */
  waitMs(check: string, path: HeartbeatPath, nowMs: number): number {
    const marginMs = Math.max(MIN_MARGIN_MS, path.ttlMs * TTL_MARGIN);
    const waits = this.#candidates(this.gatewayOf(check, path)).map((gateway) => {
      if (gateway === undefined || nowMs - gateway.heardMs > marginMs) return marginMs;
      return Math.min(marginMs, gateway.upSinceMs + path.ttlMs - nowMs);
    });
    return Math.max(0, Math.ceil(Math.min(MAX_RETRY_MS, ...waits)));
  }

  /** Whether the gateway's next report may simply not be due yet. */
  isReportPending({ gateway, ttlMs }: HeartbeatPath, withinMs: number, nowMs: number): boolean {
    return this.#candidates(gateway).some(
      (each) => each !== undefined && nowMs - each.heardMs < withinMs && each.upSinceMs + ttlMs <= nowMs,
    );
  }

  /** Undefined stands for a gateway that this leader has not heard. */
  #candidates(name: string): (Gateway | undefined)[] {
    if (name === '') return [undefined, ...this.#gateways.values()];
    const { group, listener, processes } = decodeRoute(name);
    const latest = this.#gateways.get(listener);
    // A restart with another number of processes, or in another group, replaces all processes.
    const own = latest?.processes === processes && latest.group === group ? this.#gateways.get(name) : latest;
    if (group === '') return [own];
    // While one process reports, a load balancer keeps using its listener.
    const silentSinceMs = latest?.heardMs ?? this.#firstHeardMs ?? 0;
    const failoverMs = silentSinceMs + FAILOVER_MS;
    // An older peer is no replacement: the silent gateway may only be cut off, and still receive the heartbeats.
    const peers = [...this.#gateways.values()].filter(
      (each) => each.group === group && each.startedMs >= silentSinceMs - OVERLAP_MS,
    );
    return [own, ...peers.map((each) => ({ ...each, upSinceMs: Math.max(each.upSinceMs, failoverMs) }))];
  }
}
