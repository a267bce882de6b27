/**
 * Keeps the status that a TTL check would have without the crash of its instance. An open port restores it: always with
 * `resume_ttl_on_listen`, and otherwise only while the check's gateway is down.
 *
 * A crash stops neither the TTL nor the review of its expiry, so the check expires when it would without crash detection.
 */

import type { Timer } from '../../../shared/env.ts';
import { RESTART_PATH_MS } from '../../../shared/floating/floating-timing.ts';
import { withSuspension } from '../../../shared/floating/ttl-waits.ts';
import type { HeartbeatPath, Verdict } from '../../rpc/floating-messages.ts';
import { recoveryPauseMs } from '../checks/quick-runs.ts';
import type { SuspendedStatus } from '../checks/types.ts';
import type { CrashDetector } from '../crashes/crash-detector.ts';
import type { GatewayWaits } from './gateway-waits.ts';
import type { HealthOptions } from './health-options.ts';

const RESUMED_OUTPUT = 'Instance is listening again. This is the status of its last heartbeat.';

/** Resolves to undefined if the leader could not be asked. */
type JudgePath = (checkId: string, path: HeartbeatPath) => Promise<Verdict | undefined>;

interface Suspended {
  readonly checkId: string;
  readonly serviceId: string;
  readonly status: SuspendedStatus;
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

  /** A crash has overridden this status. Ignores the checks that an open port cannot restore. */
  suspend(checkId: string, status: string): void {
    const { registry, resumeTtlOnListen } = this.#options;
    const { runner, state } = registry();
    const check = (resumeTtlOnListen ? state.check(checkId) : state.floatingCheck(checkId))?.check;
    if (check?.Status !== 'critical' || !runner.hasTtl(checkId)) return;
    if (status !== 'passing' && status !== 'warning') return;
    this.#checks.set(checkId, { checkId, serviceId: check.ServiceID, status });
    if (resumeTtlOnListen) this.#publish(checkId, status);
    this.#arm();
  }

  /** A suspension outlasts a move and a new registration, as the status would. */
  started(checkId: string): void {
    const status = this.#options.registry().state.check(checkId)?.suspendedStatus;
    if (status !== undefined) this.suspend(checkId, status);
  }

  has(checkId: string): boolean {
    return this.#checks.has(checkId);
  }

  /** The port of the check's service has accepted a connection. */
  accepted(checkId: string): void {
    const check = this.#checks.get(checkId);
    if (check === undefined) return;
    const { awaitedGateway, status } = check;
    const { registry, resumeTtlOnListen } = this.#options;
    if (resumeTtlOnListen) registry().report(checkId, { status, output: RESUMED_OUTPUT });
    else if (awaitedGateway !== undefined) this.#waits.reportNotCurrent(checkId, status, awaitedGateway);
  }

  expired(checkId: string): void {
    if (this.#checks.delete(checkId)) this.#publish(checkId, undefined);
  }

  /** The check has received a heartbeat, regained its status or stopped. */
  forget(checkId: string): void {
    this.#checks.delete(checkId);
  }

  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
  }

  #publish(checkId: string, suspendedStatus: SuspendedStatus | undefined): void {
    const registry = this.#options.registry();
    const output = withSuspension(registry.state.check(checkId)?.check.Output ?? '', suspendedStatus);
    registry.report(checkId, { status: 'critical', output, suspendedStatus });
  }

  #arm(): void {
    if (this.#checks.size === 0 || this.#isStopped) return;
    this.#timer ??= this.#options.env.clock.setTimer(recoveryPauseMs(this.#checks.size), () => {
      this.#timer = undefined;
      this.#probe();
      this.#arm();
    });
  }

  #probe(): void {
    if (this.#options.resumeTtlOnListen) {
      for (const { serviceId } of this.#checks.values()) this.#crashes.probeForRestart(serviceId);
      return;
    }
    const gatewayOf = ({ checkId }: Suspended) => this.#waits.pathOf(checkId, 0)?.gateway;
    for (const [gateway, checks] of Map.groupBy(this.#checks.values(), gatewayOf))
      if (gateway !== undefined) void this.#probeIfDown(gateway, checks);
  }

  /** One request to the leader serves all checks of a gateway. */
  async #probeIfDown(gateway: string, checks: readonly Suspended[]): Promise<void> {
    const path = { gateway, ttlMs: RESTART_PATH_MS };
    const verdict = checks[0] && (await this.#judgePath(checks[0].checkId, path));
    const isDown = verdict?.kind === 'no-path';
    for (const check of checks) {
      check.awaitedGateway = isDown ? gateway : undefined;
      if (isDown && this.has(check.checkId)) this.#crashes.probeForRestart(check.serviceId);
    }
  }
}
