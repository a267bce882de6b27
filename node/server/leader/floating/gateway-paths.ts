/** Tracks the gateways' reports, to tell whether heartbeats had a path to their agent. Uses no clock or I/O. */

import { LruCache } from '../../../../shared/collections/lru-cache.ts';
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

interface Gateway {
  readonly processes: string;
  readonly heardMs: number;
  readonly upSinceMs: number;
}

export class GatewayPaths {
  /** By name, and the latest report of each listener. */
  readonly #gateways = new Map<string, Gateway>();
  /** The gateway of each check that has moved, which its new agent does not know before the next heartbeat. */
  #moved: LruCache<string, string> | undefined;

  heard({ name, upMs }: GatewayReport, nowMs: number): void {
    const { listener, processes } = partsOf(name);
    for (const key of [name, listener]) {
      this.#gateways.delete(key);
      this.#gateways.set(key, { processes, heardMs: nowMs, upSinceMs: nowMs - upMs });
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
    const { listener, processes } = partsOf(name);
    const latest = this.#gateways.get(listener);
    return [latest?.processes === processes ? this.#gateways.get(name) : latest];
  }
}

/** A name may end in `#PROCESS/PROCESSES`. A restart with another number of processes replaces all of them. */
function partsOf(name: string): { readonly listener: string; readonly processes: string } {
  const [, listener = name, processes = ''] = /^(.*)#\d+\/(\d+)$/.exec(name) ?? [];
  return { listener, processes };
}
