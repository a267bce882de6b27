/** Decides how a check is repeated while its instance restarts, until it passes. Uses no clock or I/O. */

import {
  RECOVERY_PAUSE_MS,
  RECOVERY_WINDOW_MS,
  SUCCESS_SERIES_MS,
} from '../../../shared/floating/floating-timing.ts';
import { NS_PER_MS } from '../../../shared/formats/durations.ts';
import type { CheckDefinition } from '../../../shared/model/definitions.ts';
import type { Counters } from './thresholds.ts';

/** With more instances than this, an agent lengthens the pauses, so that a mass failure cannot overload it. */
const FULL_SPEED_COUNT = 100;

/** @param count the checks, or the ports, that the agent is repeating */
export function recoveryPauseMs(count: number): number {
  return RECOVERY_PAUSE_MS * Math.max(1, count / FULL_SPEED_COUNT);
}

/** How long a restart is awaited. By then the check would be critical without crash detection too. */
export function recoveryWindowMs({
  FailuresBeforeCritical = 0,
  Interval = 0,
  TTL = 0,
}: CheckDefinition): number {
  return RECOVERY_WINDOW_MS + (TTL || Math.max(1, FailuresBeforeCritical) * Interval) / NS_PER_MS;
}

export class QuickRuns {
  readonly #checks = new Map<string, { readonly sinceMs: number; countsAtMs: number }>();

  start(id: string, nowMs: number): void {
    this.#checks.set(id, { sinceMs: nowMs, countsAtMs: nowMs });
  }

  has(id: string): boolean {
    return this.#checks.has(id);
  }

  end(id: string): void {
    this.#checks.delete(id);
  }

  /** Consecutive failures count once per interval, so that they reach a threshold no sooner than usual. */
  countsFailure(
    id: string,
    { Interval = 0 }: CheckDefinition,
    { successes }: Counters,
    nowMs: number,
  ): boolean {
    const check = this.#checks.get(id);
    if (check === undefined) return true;
    if (successes === 0 && nowMs < check.countsAtMs) return false;
    check.countsAtMs = nowMs + Interval / NS_PER_MS;
    return true;
  }

  /** @returns the pause before the next run, or undefined for the check's interval */
  pauseMs(
    id: string,
    definition: CheckDefinition,
    { successes }: Counters,
    nowMs: number,
  ): number | undefined {
    const check = this.#checks.get(id);
    if (check === undefined) return undefined;
    if (nowMs - check.sinceMs >= recoveryWindowMs(definition)) this.end(id);
    const { SuccessBeforePassing: needed = 0 } = definition;
    const share = successes > 0 && successes < needed ? SUCCESS_SERIES_MS / needed / RECOVERY_PAUSE_MS : 1;
    return share * recoveryPauseMs(this.#checks.size);
  }
}
