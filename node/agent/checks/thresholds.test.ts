import { expect, it } from 'vitest';
import type { CheckStatus } from '../../../shared/model/catalog.ts';
import { applyThresholds, initialCounters } from './thresholds.ts';

/** Feeds in results (p, w, c) and returns the reported statuses, with `-` for none. */
function applied(results: string, success: number, failures: number, warnings?: number): string {
  const thresholds = {
    SuccessBeforePassing: success,
    FailuresBeforeCritical: failures,
    ...(warnings !== undefined && { FailuresBeforeWarning: warnings }),
  };
  const statuses: Record<string, CheckStatus> = { p: 'passing', w: 'warning', c: 'critical' };
  let counters = initialCounters(thresholds);
  let out = '';
  for (const letter of results) {
    const verdict = applyThresholds(counters, thresholds, {
      status: statuses[letter] ?? 'critical',
      output: '',
    });
    counters = verdict.counters;
    out += verdict.reported?.status.charAt(0) ?? '-';
  }
  return out;
}

it.each([
  ['without thresholds every result applies', 'pcwcp', 0, 0, 'pcwcp'],
  ['0 and 1 are the same', 'pcwcp', 1, 1, 'pcwcp'],
  ['the first result always applies: failure', 'cc', 3, 3, 'cc'],
  ['the first result always applies: success', 'pp', 3, 3, 'pp'],
  ['the second failure in a row flips', 'pcc', 0, 2, 'p-c'],
  ['a success in between resets the count', 'pcpccp', 0, 2, 'p-p-cp'],
  ['the third success in a row flips back', 'cppcppp', 3, 0, 'c--c--p'],
  ['a warning counts as success', 'cwwp', 2, 0, 'c-wp'],
  ['both', 'pccccppp', 2, 3, 'p--cc-pp'],
  ['failures warn before they are critical', 'pccccp', 0, 4, 'p-wwcp', 2],
])('%s', (_name, results, success, failures, expected, warnings?: number) => {
  expect(applied(results, success, failures, warnings)).toBe(expected);
});

it('a check that has moved needs a full run of results to change its status', () => {
  const thresholds = { SuccessBeforePassing: 2, FailuresBeforeCritical: 2 };
  const first = (resumed, status) =>
    applyThresholds(initialCounters(thresholds, resumed), thresholds, { status, output: '' }).reported
      ?.status;
  expect([first('passing', 'critical'), first('critical', 'passing')]).toEqual([undefined, undefined]);
  expect([first('passing', 'passing'), first('critical', 'critical')]).toEqual(['passing', 'critical']);
});
