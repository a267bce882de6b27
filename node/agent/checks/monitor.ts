/**
 * Runs the agent's checks on one shared timer, limits probe concurrency and applies thresholds to the
 * results.
 */

import type { Env, Timer } from '../../../shared/env.ts';
import { messageOf } from '../../../shared/errors.ts';
import { formatDurationMs, NS_PER_MS } from '../../../shared/formats/durations.ts';
import { checkKind } from '../../../shared/instances/check-kinds.ts';
import type { Logger } from '../../../shared/log.ts';
import type { CheckStatus } from '../../../shared/model/catalog.ts';
import type { CheckDefinition } from '../../../shared/model/definitions.ts';
import { isProbed, MIN_INTERVAL_MS } from './kinds.ts';
import { QuickRuns } from './quick-runs.ts';
import { isSameSchedule, isSameThresholds } from './redefinition.ts';
import { CheckSchedule, type ScheduleEffect, type ScheduleInput } from './schedule.ts';
import { applyThresholds, type Counters, initialCounters } from './thresholds.ts';
import { TtlDeadlines } from './ttl-deadlines.ts';
import { type CheckProbe, type CheckResult, critical } from './types.ts';

export interface CheckMonitorOptions {
  readonly env: Env;
  readonly log: Logger;
  /** Maximum number of concurrent probes, ≥ 1. */
  readonly maxRunning: number;
  readonly createProbe: (definition: CheckDefinition) => CheckProbe;
  /**
   * Sees each result before it counts towards the thresholds. Returns the result to count, or undefined to count one
   * later with `count`.
   *
   * @param status what the result would report, or undefined if it stays below its threshold
   */
  readonly review?: (
    checkId: string,
    result: CheckResult,
    status: CheckStatus | undefined,
  ) => CheckResult | undefined;
  /** Called for each result that meets its threshold, even if the status is unchanged. */
  readonly report: (checkId: string, result: CheckResult) => void;
  /** Called when a TTL expires. */
  readonly expired: (checkId: string) => void;
}

export interface CheckMonitor {
  /**
   * Starts or replaces a check. TTL and probe kinds only; others are ignored.
   *
   * @param resumedStatus the status that it reached on another agent, which the thresholds protect
   */
  watch(checkId: string, definition: CheckDefinition, resumedStatus?: string): void;
  /**
   * Uses a new definition from the next probe on. Cancelling the running one would hide a silent host for as long as
   * registrations keep coming.
   *
   * @returns false, without a change, unless the check is probed with the same target and timing
   */
  update(checkId: string, definition: CheckDefinition): boolean;
  /** Counts a result as if the check's probe had returned it. */
  count(checkId: string, result: CheckResult): void;
  /** The check became critical by other means. Passing again takes a full run of successes. */
  markCritical(checkId: string): void;
  /** Runs a probed check now, and then in quick succession until it passes, also if it is replaced meanwhile. */
  runUntilPassing(checkId: string): void;
  unwatch(checkId: string): void;
  hasTtl(checkId: string): boolean;
  /** @returns false when the check has no TTL */
  renewTtl(checkId: string): boolean;
  /** Script checks and TTL checks being watched. */
  counts(): { readonly scripts: number; readonly ttls: number };
  /** Cancels everything; nothing is reported afterwards. */
  stop(): void;
}

interface Watched {
  definition: CheckDefinition;
  probe: CheckProbe;
  counters: Counters;
}

export function createCheckMonitor(options: CheckMonitorOptions): CheckMonitor {
  const { env, log } = options;
  const schedule = new CheckSchedule(options.maxRunning);
  const quickRuns = new QuickRuns();
  const ttls = new TtlDeadlines();
  const watched = new Map<string, Watched>();
  const running = new Map<number, AbortController>();
  let isStopped = false;
  let timer: Timer | undefined;
  let timerDueMs = Number.POSITIVE_INFINITY;

  const now = () => env.clock.monotonicMs();

  function step(input: ScheduleInput): void {
    if (isStopped) return;
    for (const effect of schedule.step(input, now())) apply(effect);
    arm();
  }

  function apply(effect: ScheduleEffect): void {
    switch (effect.kind) {
      case 'start':
        void run(effect.id, effect.run);
        return;
      case 'cancel':
        running.get(effect.run)?.abort();
        return;
      default:
        effect satisfies never;
    }
  }

  async function run(id: string, runNumber: number): Promise<void> {
    const check = watched.get(id);
    const controller = new AbortController();
    running.set(runNumber, controller);
    if (check !== undefined) {
      const result = await check.probe(controller.signal).catch((error) => critical(messageOf(error)));
      if (!controller.signal.aborted && watched.get(id) === check) review(id, check, result);
    }
    running.delete(runNumber);
    const pauseMs = check && quickRuns.pauseMs(id, check.definition, check.counters, now());
    step({ kind: 'finished', run: runNumber, pauseMs });
  }

  function review(id: string, check: Watched, result: CheckResult): void {
    if (result.status === 'critical' && !quickRuns.countsFailure(id, check.definition, check.counters, now()))
      return;
    const status = applyThresholds(check.counters, check.definition, result).reported?.status;
    const reviewed = options.review === undefined ? result : options.review(id, result, status);
    if (reviewed !== undefined) conclude(id, check, reviewed);
  }

  function conclude(id: string, check: Watched, result: CheckResult): void {
    const verdict = applyThresholds(check.counters, check.definition, result);
    check.counters = verdict.counters;
    if (verdict.reported?.status === 'passing') quickRuns.end(id);
    logVerdict(log, id, check, result, verdict.reported);
    if (verdict.reported !== undefined) options.report(id, verdict.reported);
  }

  /**
   * Sets the timer for the earliest deadline. The timer is never postponed, since firing early is harmless.
   */
  function arm(): void {
    const dueMs = Math.min(
      schedule.nextDueMs() ?? Number.POSITIVE_INFINITY,
      ttls.nextDueMs() ?? Number.POSITIVE_INFINITY,
    );
    if (dueMs >= timerDueMs || isStopped) return;
    timer?.cancel();
    timerDueMs = dueMs;
    timer = env.clock.setTimer(Math.max(0, dueMs - now()), onTimer);
  }

  function onTimer(): void {
    timerDueMs = Number.POSITIVE_INFINITY;
    if (isStopped) return;
    for (const id of ttls.step(now())) options.expired(id);
    step({ kind: 'tick' });
  }

  return {
    watch(checkId, definition, resumedStatus) {
      if (isStopped) return;
      if (checkKind(definition) === 'ttl') {
        forgetProbe(checkId);
        ttls.set(checkId, (definition.TTL ?? 0) / NS_PER_MS, now());
        arm();
        return;
      }
      ttls.remove(checkId);
      if (!isProbed(definition)) {
        forgetProbe(checkId);
        return;
      }
      const wantedMs = (definition.Interval ?? 0) / NS_PER_MS;
      if (wantedMs < MIN_INTERVAL_MS)
        log.warn('check has interval below minimum', {
          check: checkId,
          minimum_interval: formatDurationMs(MIN_INTERVAL_MS),
        });
      const intervalMs = Math.max(MIN_INTERVAL_MS, wantedMs);
      const probe = options.createProbe(definition);
      const isRestarting = quickRuns.has(checkId);
      const kept = isRestarting ? watched.get(checkId)?.counters : undefined;
      watched.set(checkId, {
        definition,
        probe,
        counters: kept ?? initialCounters(definition, resumedStatus),
      });
      const firstDelayMs = isRestarting ? 0 : env.random.next() * intervalMs;
      step({ kind: 'add', id: checkId, intervalMs, firstDelayMs });
    },
    update(checkId, definition) {
      const check = watched.get(checkId);
      if (check === undefined || !isSameSchedule(check.definition, definition)) return false;
      const isRestarting = quickRuns.has(checkId);
      if (!isRestarting && !isSameThresholds(check.definition, definition))
        check.counters = initialCounters(definition);
      check.definition = definition;
      check.probe = options.createProbe(definition);
      if (isRestarting) step({ kind: 'wake', id: checkId });
      return true;
    },
    count(checkId, result) {
      const check = watched.get(checkId);
      if (check !== undefined) conclude(checkId, check, result);
    },
    markCritical(checkId) {
      const check = watched.get(checkId);
      if (check !== undefined) check.counters = initialCounters(check.definition, 'critical');
      quickRuns.end(checkId);
    },
    runUntilPassing(checkId) {
      if (watched.has(checkId)) quickRuns.start(checkId, now());
      step({ kind: 'wake', id: checkId });
    },
    unwatch(checkId) {
      ttls.remove(checkId);
      forgetProbe(checkId);
    },
    hasTtl: (checkId) => ttls.has(checkId),
    renewTtl(checkId) {
      const isKnown = ttls.renew(checkId, now());
      arm();
      return isKnown;
    },
    counts: () => ({
      scripts: [...watched.values()].filter(({ definition }) => checkKind(definition) === 'script').length,
      ttls: ttls.size,
    }),
    stop() {
      isStopped = true;
      timer?.cancel();
      for (const controller of running.values()) controller.abort();
      watched.clear();
    },
  };

  function forgetProbe(checkId: string): void {
    quickRuns.end(checkId);
    if (watched.delete(checkId)) step({ kind: 'remove', id: checkId });
  }
}

function logVerdict(
  log: Logger,
  check: string,
  watched: Watched,
  result: CheckResult,
  reported: CheckResult | undefined,
): void {
  const { counters, definition } = watched;
  if (reported !== undefined) {
    if (result.status === 'critical') log.warn(`Check is now ${reported.status}`, { check });
    else log.debug('Check status updated', { check, status: result.status });
  } else if (result.status === 'critical') {
    log.warn('Check failed but has not reached failure threshold', {
      check,
      failure_count: counters.failures,
      failure_threshold: definition.FailuresBeforeCritical,
    });
  } else {
    log.warn('Check passed but has not reached success threshold', {
      check,
      success_count: counters.successes,
      success_threshold: definition.SuccessBeforePassing,
    });
  }
}
