import { expect, test } from 'vitest';
import { DoctorRule } from './rule.ts';

const WELL = 'All is well with n1.\n';

/** @param outcomes one character per 10 s: `x` fails, `.` succeeds, and a space sends nothing */
async function ruleAfter(outcomes: string, report: string): Promise<DoctorRule> {
  let nowMs = 0;
  const rule = new DoctorRule(() => nowMs);
  for (const outcome of outcomes) {
    if (outcome !== ' ') rule.begin('writes', async () => report)(outcome === '.');
    rule.begin('reads', async () => report)(true);
    await Promise.resolve();
    nowMs += 10_000;
  }
  return rule;
}

test.each([
  WELL,
  'No findings for n1, but some agents or gateways were not checked.\n',
  'open-api: n1\nno-spare-server: one server\nWarning: no-backup: off\n',
])('rejects the report %j after a bad minute', async (report) => {
  const rule = await ruleAfter('xxxxxxxx', report);
  expect(() => rule.verify()).toThrow('bad minute of writes');
});

test.each([
  ['failures for less than a minute', 'xxxxxx.xxxxxx', WELL, 0],
  ['failures with a pause between them', 'xxxx  xxxx', WELL, 0],
  ['a fault that ends while doctor runs', 'xxxxxxx.x', WELL, 1],
  ['a finding, once a minute', 'xxxxxxxxxxxxxx', 'open-api: n1\nno-leader: none\n', 2],
  ['an error of doctor', 'xxxxxxxx', 'connection refused', 1],
])('accepts %s', async (_, outcomes, report, runs) => {
  const rule = await ruleAfter(outcomes, report);
  expect(() => rule.verify()).not.toThrow();
  expect(rule.reports).toHaveLength(runs);
});
