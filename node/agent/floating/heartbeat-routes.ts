/** Remembers the gateway through which each floating TTL check gets its heartbeats. Uses no clock or I/O. */

import type { HeartbeatPath } from '../../rpc/floating-messages.ts';

/** A heartbeat that arrives this soon after the end of a held request may have been sent before it. */
const IN_FLIGHT_MS = 1000;

interface Route {
  /** Empty if the heartbeats come directly, or through a gateway that does not report to the leader. */
  gateway: string;
  disconnectedMs: number | undefined;
}

export class HeartbeatRoutes {
  readonly #routes = new Map<string, Route>();
  /** When the last heartbeat came without the name of a gateway. */
  #unnamedMs = Number.NEGATIVE_INFINITY;

  /** The first heartbeat is likely to take the route of the registration. */
  registered(check: string, gateway: string): void {
    if (!this.#routes.has(check)) this.#routes.set(check, { gateway, disconnectedMs: undefined });
  }

  heartbeat(check: string, gateway: string, nowMs: number): void {
    if (gateway === '') this.#unnamedMs = nowMs;
    const route = this.#routes.get(check);
    if (route === undefined) {
      this.registered(check, gateway);
      return;
    }
    route.gateway = gateway;
    if (nowMs - (route.disconnectedMs ?? nowMs) >= IN_FLIGHT_MS) route.disconnectedMs = undefined;
  }

  /** The instance's held request has ended. Only a later heartbeat shows that it has a path again. */
  disconnected(check: string, nowMs: number): void {
    const route = this.#routes.get(check);
    if (route !== undefined) route.disconnectedMs = nowMs;
  }

  forget(check: string): void {
    this.#routes.delete(check);
  }

  gatewayOf(check: string): string {
    return this.#routes.get(check)?.gateway ?? '';
  }

  /** @param awaited the gateway for which the check waits already, possibly since before a move */
  pathOf(
    check: string,
    ttlMs: number,
    awaited: string | undefined,
    nowMs: number,
  ): HeartbeatPath | undefined {
    const route = this.#routes.get(check);
    const gateway = route?.gateway ?? (awaited || undefined);
    // A check of unknown route probably shares that of the others.
    if (gateway === '' || (gateway === undefined && nowMs - this.#unnamedMs < ttlMs)) return undefined;
    const wasDisconnected = route?.disconnectedMs !== undefined;
    return { gateway: gateway ?? '', ttlMs: Math.ceil(ttlMs), wasDisconnected };
  }
}
