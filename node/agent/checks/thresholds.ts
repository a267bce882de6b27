/** Decides when a probe's result becomes the check's status: after enough consecutive results of one class. */

import type { CheckDefinition } from '../../../shared/model/definitions.ts';
import type { CheckResult } from './types.ts';

/**
 * Consecutive results required for a status change. Warnings count as successes; 0 and 1 mean the first
 * result.
 */
type Thresholds = Pick<
  CheckDefinition,
  'SuccessBeforePassing' | 'FailuresBeforeWarning' | 'FailuresBeforeCritical'
>;

export interface Counters {
  readonly successes: number;
  readonly failures: number;
}

export interface Verdict {
  readonly counters: Counters;
  /** The result to report, or undefined until a threshold is reached. */
  readonly reported: CheckResult | undefined;
}

/**
 * A new check's counters start at their thresholds, so that its first result always applies.
 *
 * @param resumedStatus the status of a check that has run elsewhere. Leaving it takes a full run of results.
 */
export function initialCounters(thresholds: Thresholds, resumedStatus?: string): Counters {
  const { SuccessBeforePassing: successes = 0, FailuresBeforeCritical: failures = 0 } = thresholds;
  if (resumedStatus === undefined) return { successes, failures };
  return resumedStatus === 'critical' ? { successes: 0, failures } : { successes, failures: 0 };
}

/** Counts one result. A success resets the failure counter and vice versa. */
export function applyThresholds(counters: Counters, thresholds: Thresholds, result: CheckResult): Verdict {
  const { SuccessBeforePassing = 0, FailuresBeforeCritical = 0 } = thresholds;
  const { FailuresBeforeWarning = FailuresBeforeCritical } = thresholds;
  if (result.status !== 'critical') {
    const successes = counters.successes + 1;
    const reported = successes >= SuccessBeforePassing ? result : undefined;
    return { counters: { successes, failures: 0 }, reported };
  }
  const failures = counters.failures + 1;
  const isWarning = failures < FailuresBeforeCritical;
  const reported: CheckResult = isWarning ? { ...result, status: 'warning' } : result;
  return {
    counters: { successes: 0, failures },
    reported: isWarning && failures < FailuresBeforeWarning ? undefined : reported,
  };
}
