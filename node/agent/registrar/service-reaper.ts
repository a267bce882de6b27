/** Deregisters services whose checks have been critical for longer than `DeregisterCriticalServiceAfter`. */

import { type Env, repeat, type Timer } from '../../../shared/env.ts';
import { messageOf } from '../../../shared/errors.ts';
import { NS_PER_MS } from '../../../shared/formats/durations.ts';
import type { Logger } from '../../../shared/log.ts';
import { deregisterAfterMs, REAP_INTERVAL_MS, type ReapCandidate, servicesToReap } from '../checks/reaper.ts';
import type { LocalState } from '../local/local-state.ts';

/** A failure on a machine without an agent cannot be confirmed, so its services stay for as long as Consul keeps a failed node. */
const ABSENT_MACHINE_MS = 72 * 3_600_000;
/** The default for an instance that shares its ID. Its host may have restarted at another address, and cannot deregister it. */
const SUCCEEDED_MS = 72 * 3_600_000;

export interface ServiceReaperOptions {
  readonly env: Env;
  readonly log: Logger;
  readonly state: LocalState;
  readonly deregister: (serviceId: string) => Promise<void>;
  /** Gets a second opinion on a floating service's check, and calls `reap` if the failure is confirmed. */
  readonly confirm: (checkId: string) => void;
}

export class ServiceReaper {
  readonly #options: ServiceReaperOptions;
  #timer: Timer | undefined;
  /** Monotonic times, by the ID of each check that waits for its machine. */
  #absentSinceMs = new Map<string, number>();

  constructor(options: ServiceReaperOptions) {
    this.#options = options;
  }

  start(): void {
    const { confirm, env, state } = this.#options;
    this.#timer = repeat(env.clock, REAP_INTERVAL_MS, () => {
      const nowMs = env.clock.monotonicMs();
      for (const [service, check] of servicesToReap(this.#candidates(), nowMs))
        if (state.service(service)?.floating === undefined) void this.reap(check);
        else confirm(check);
      for (const check of servicesToReap(this.#withoutMachine(nowMs), nowMs).values()) void this.reap(check);
    });
  }

  stop(): void {
    this.#timer?.cancel();
  }

  /** Deregisters the check's service, unless the check has recovered. Never rejects. */
  async reap(check: string): Promise<void> {
    const { deregister, log, state } = this.#options;
    const found = state.checks().get(check);
    if (found?.Status !== 'critical') return;
    const service = found.ServiceID;
    try {
      await deregister(service);
      log.info('Check for service has been critical for too long; deregistered service', { service, check });
    } catch (error) {
      const fields = { service, check, error: messageOf(error) };
      log.error('unable to deregister service after check has been critical for too long', fields);
    }
  }

  *#withoutMachine(nowMs: number): Iterable<ReapCandidate> {
    const { state } = this.#options;
    const before = this.#absentSinceMs;
    this.#absentSinceMs = new Map();
    for (const [checkId, { awaitsMachine, check, forbidden }] of state.checkRecords()) {
      const afterNs = forbidden?.DeregisterCriticalServiceAfter ?? 0;
      if (afterNs <= 0 || !awaitsMachine) continue;
      const criticalSinceMs = before.get(checkId) ?? nowMs;
      this.#absentSinceMs.set(checkId, criticalSinceMs);
      yield {
        checkId,
        serviceId: check.ServiceID,
        criticalSinceMs,
        deregisterAfterMs: Math.max(afterNs / NS_PER_MS, ABSENT_MACHINE_MS),
      };
    }
  }

  *#candidates(): Iterable<ReapCandidate> {
    const { state } = this.#options;
    for (const [checkId, { check, definition, criticalSinceMs }] of state.checkRecords()) {
      const defaultMs = definition ? defaultDelayMs(state, check.ServiceID) : 0;
      const afterMs = deregisterAfterMs(
        (definition?.DeregisterCriticalServiceAfter ?? 0) / NS_PER_MS || defaultMs,
      );
      yield { checkId, serviceId: check.ServiceID, criticalSinceMs, deregisterAfterMs: afterMs };
    }
  }
}

/** 0 unless the service shares its ID and none of its checks sets a delay. */
function defaultDelayMs(state: LocalState, serviceId: string): number {
  if (!state.service(serviceId)?.floating?.sharesId) return 0;
  const hasDelay = state.checkIdsOf(serviceId).some((id) => {
    const record = state.check(id);
    return ((record?.definition ?? record?.forbidden)?.DeregisterCriticalServiceAfter ?? 0) > 0;
  });
  return hasDelay ? 0 : SUCCEEDED_MS;
}
