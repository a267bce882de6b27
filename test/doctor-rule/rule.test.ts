import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { DoctorRule } from './rule.ts';
import { CLIENT_FUNCTION, verifyShellClients } from './shell.ts';

const WELL = 'All is well with n1.\n';

/** @param outcomes one character per 10 s: `x` fails, `.` succeeds, and a space sends nothing */
async function ruleAfter(outcomes: string, report: string): Promise<DoctorRule> {
  let nowMs = 0;
  const rule = new DoctorRule(() => nowMs);
  for (const outcome of outcomes) {
    if (outcome !== ' ')
      await rule
        .observe('writes', async () => report, outcome === '.' ? Promise.resolve() : Promise.reject())
        .catch(String);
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

test.skipIf(process.platform === 'win32').for([
  ['false false false false', WELL, true],
  ['false false false true false', WELL, false],
  ['false false false false', 'no-leader: none', false],
])(
  'judges a shell client with the outcomes %s and the report %j',
  ([outcomes, report, isViolation], { onTestFinished }) => {
    const cwd = mkdtempSync(join(tmpdir(), 'doctor-rule-'));
    onTestFinished(() => rmSync(cwd, { recursive: true }));
    const script = `${CLIENT_FUNCTION}
    now=0; date() { echo $now; }; proconsul() { echo '${report}'; }
    for outcome in ${outcomes}; do client $outcome || true; now=$((now + 40)); done`;
    execFileSync('sh', ['-ec', script], { cwd });
    if (isViolation) expect(() => verifyShellClients(cwd)).toThrow('bad minute');
    else expect(() => verifyShellClients(cwd)).not.toThrow();
  },
);
