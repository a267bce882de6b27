/** Remembers the gateway through which each floating TTL check gets its heartbeats. Uses no clock or I/O. */

import type { HeartbeatPath } from '../../rpc/floating-messages.ts';

export class HeartbeatRoutes {
  /** Empty if the heartbeats come directly, or through a gateway that does not report to the leader. */
  readonly #routes = new Map<string, string>();
  readonly #heardMs = new Map<string, number>();
  /** When the last heartbeat came without the name of a gateway. */
  #unnamedMs = Number.NEGATIVE_INFINITY;

  /** The first heartbeat is likely to take the route of the registration. */
  registered(check: string, gateway: string): void {
    if (!this.#routes.has(check)) this.#routes.set(check, gateway);
  }

  heartbeat(check: string, gateway: string, nowMs: number): void {
    if (gateway === '') this.#unnamedMs = nowMs;
    this.#routes.set(check, gateway);
    this.#heardMs.set(check, nowMs);
  }

  wasHeardSince(check: string, sinceMs: number): boolean {
    return (this.#heardMs.get(check) ?? Number.NEGATIVE_INFINITY) > sinceMs;
  }

  forget(check: string): void {
    this.#routes.delete(check);
    this.#heardMs.delete(check);
  }

  gatewayOf(check: string): string {
    return this.#routes.get(check) ?? '';
  }

  /** @param awaited the gateway for which the check waits already, possibly since before a move */
  pathOf(
    check: string,
    ttlMs: number,
    awaited: string | undefined,
    nowMs: number,
  ): HeartbeatPath | undefined {
    const gateway = this.#routes.get(check) ?? (awaited || undefined);
    // A check of unknown route probably shares that of the others.
    if (gateway === '' || (gateway === undefined && nowMs - this.#unnamedMs < ttlMs)) return undefined;
    return { gateway: gateway ?? '', ttlMs: Math.ceil(ttlMs) };
  }
}
