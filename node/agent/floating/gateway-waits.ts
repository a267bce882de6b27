/** Lets an expired TTL check of a floating service keep its status while its heartbeats have no path. */

import { notCurrentOutput } from '../../../shared/floating/ttl-waits.ts';
import { NS_PER_MS } from '../../../shared/formats/durations.ts';
import type { HeartbeatPath } from '../../rpc/floating-messages.ts';
import type { CrashDetector } from '../crashes/crash-detector.ts';
import type { HealthOptions } from './health-options.ts';
import { HeartbeatRoutes } from './heartbeat-routes.ts';
import type { LeaderLink } from './leader-link.ts';

export class GatewayWaits {
  readonly routes = new HeartbeatRoutes();
  readonly #options: HealthOptions;
  readonly #link: LeaderLink;
  readonly #crashes: CrashDetector;

  constructor(options: HealthOptions, link: LeaderLink, crashes: CrashDetector) {
    this.#options = options;
    this.#link = link;
    this.#crashes = crashes;
  }

  /** A floating service has been registered through this gateway, or directly if the name is empty. */
  registered(serviceId: string, gateway: string): void {
    const { runner, state } = this.#options.registry();
    for (const checkId of state.checkIdsOf(serviceId).filter(runner.hasTtl))
      this.routes.registered(checkId, gateway);
  }

  /** @returns undefined unless the check's expiry depends on a gateway, and may wait for it any longer */
  pathOf(checkId: string, expiredForMs: number): HeartbeatPath | undefined {
    const { env, floatingHeartbeatWaitMs, registry } = this.#options;
    const { awaitedGateway, definition } = registry().state.floatingCheck(checkId) ?? {};
    const ttlMs = (definition?.TTL ?? 0) / NS_PER_MS;
    const mayWait = this.#link.hasResponded && expiredForMs < floatingHeartbeatWaitMs;
    return ttlMs > 0 && mayWait
      ? this.routes.pathOf(checkId, ttlMs, awaitedGateway, env.clock.monotonicMs())
      : undefined;
  }

  /** Marks the status as not current. Only its port can show that the instance has died meanwhile. */
  wait(checkId: string, gateway: string): void {
    const check = this.#options.registry().state.floatingCheck(checkId)?.check;
    if (check === undefined || check.Status === 'critical') return;
    this.reportNotCurrent(checkId, check.Status === 'passing' ? 'passing' : 'warning', gateway);
    this.#crashes.probe(check.ServiceID);
  }

  reportNotCurrent(checkId: string, status: 'passing' | 'warning', gateway: string): void {
    const { floatingHeartbeatWaitMs, registry } = this.#options;
    const output = notCurrentOutput(gateway, floatingHeartbeatWaitMs);
    registry().report(checkId, { status, output, awaitedGateway: gateway });
  }
}
