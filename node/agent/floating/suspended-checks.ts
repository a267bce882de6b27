/**
 * Keeps the status that a floating TTL check would have without the crash of its instance. Normally the new process's
 * heartbeat restores the check. While its gateway is down, an open port does.
 */

import type { Timer } from '../../../shared/env.ts';
import { RESTART_PATH_MS } from '../../../shared/floating-timing.ts';
import type { HeartbeatPath, Verdict } from '../../rpc/floating-messages.ts';
import { recoveryPauseMs } from '../checks/quick-runs.ts';
import type { CrashDetector } from '../crashes/crash-detector.ts';
import type { GatewayWaits } from './gateway-waits.ts';
import type { HealthOptions } from './health-options.ts';

/** Resolves to undefined if the leader could not be asked. */
type JudgePath = (checkId: string, path: HeartbeatPath) => Promise<Verdict | undefined>;

interface Suspended {
  readonly checkId: string;
  readonly serviceId: string;
  readonly status: 'passing' | 'warning';
  /** Set while the leader reports this gateway as down. */
  awaitedGateway?: string | undefined;
}

/** Invariant: each check is critical only because of a crash. The timer runs while there is one. */
export class SuspendedChecks {
  readonly #options: HealthOptions;
  readonly #crashes: CrashDetector;
  readonly #waits: GatewayWaits;
  readonly #judgePath: JudgePath;
  readonly #checks = new Map<string, Suspended>();
  #timer: Timer | undefined;
  #isStopped = false;

  constructor(options: HealthOptions, crashes: CrashDetector, waits: GatewayWaits, judgePath: JudgePath) {
    this.#options = options;
    this.#crashes = crashes;
    this.#waits = waits;
    this.#judgePath = judgePath;
  }

  /** A crash overrides this status. Ignores all but floating TTL checks. */
  suspend(checkId: string, status: string): void {
    const { runner, state } = this.#options.registry();
    const serviceId = state.floatingCheck(checkId)?.check.ServiceID;
    if (serviceId === undefined || !runner.hasTtl(checkId)) return;
    if (status === 'passing' || status === 'warning')
      this.#checks.set(checkId, { checkId, serviceId, status });
    this.#arm();
  }

  has(checkId: string): boolean {
    return this.#checks.has(checkId);
  }

  /** The port of the check's service has accepted a connection. */
  accepted(checkId: string): void {
    const check = this.#checks.get(checkId);
    if (check?.awaitedGateway === undefined) return;
    this.forget(checkId);
    this.#waits.reportNotCurrent(checkId, check.status, check.awaitedGateway);
  }

  /** The check has received a heartbeat, expired or stopped. */
  forget(checkId: string): void {
    this.#checks.delete(checkId);
  }

  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
  }

  #arm(): void {
    if (this.#checks.size === 0 || this.#isStopped) return;
    this.#timer ??= this.#options.env.clock.setTimer(recoveryPauseMs(this.#checks.size), () => {
      this.#timer = undefined;
      const gatewayOf = ({ checkId }: Suspended) => this.#waits.pathOf(checkId, 0)?.gateway;
      for (const [gateway, checks] of Map.groupBy(this.#checks.values(), gatewayOf))
        if (gateway !== undefined) void this.#probeIfDown(gateway, checks);
      this.#arm();
    });
  }

  /** One request to the leader serves all checks of a gateway. */
  async #probeIfDown(gateway: string, checks: readonly Suspended[]): Promise<void> {
    const path = { gateway, ttlMs: RESTART_PATH_MS, wasDisconnected: false };
    const verdict = checks[0] && (await this.#judgePath(checks[0].checkId, path));
    const isDown = verdict?.kind === 'no-path';
    for (const check of checks) {
      check.awaitedGateway = isDown ? gateway : undefined;
      if (isDown && this.has(check.checkId)) this.#crashes.probeForRestart(check.serviceId);
    }
  }
}
