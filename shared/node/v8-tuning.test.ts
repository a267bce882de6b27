import { execFileSync } from 'node:child_process';
import { expect, onTestFinished, test, vi } from 'vitest';
import { flagsFor, logSkippedTuning } from './v8-tuning.ts';

test('this version of V8 knows each of its flags', () => {
  const known = execFileSync(process.execPath, ['--v8-options'], { encoding: 'utf8' });
  const names = flagsFor(process.versions.v8, []).map((flag) => flag.replace(/no-|=.*/g, ''));
  expect(names).not.toEqual([]);
  expect(names.filter((name) => !known.includes(`  ${name} (`))).toEqual([]);
});

test('an unmeasured version gets no flag', () => {
  expect(flagsFor('15.0.1', [])).toEqual([]);
});

test.each([
  ['--max_semi_space_size=64', ['--semi-space-growth-factor']],
  ['--heap-growing-percent=10', ['--heap-growing-percent=50']],
  ['--no-external-memory-accounted-in-global-limit', ['--external-memory-accounted-in-global-limit']],
  ['--max-old-space-size=400', []],
  ['--require=./semi-space.js', []],
])('%s disables only %j', (given, disabled) => {
  const kept = flagsFor('14.1', [given]);
  expect(flagsFor('14.1', []).filter((flag) => !kept.includes(flag))).toEqual(disabled);
});

test.each([
  ['', '14.1', []],
  ['true', '12.4', []],
  ['false', '14.1', [/^info: V8 tuning is skipped because PROCONSUL_V8_TUNING/]],
  ['0', '15.0', [/^info: /]],
  ['', '15.0', [/^warn: V8 tuning is skipped on this version/]],
  ['never', '14.1', [/^warn: PROCONSUL_V8_TUNING must be true or false/]],
])('with the switch %j, V8 %s logs %s', (value, v8, expected) => {
  vi.stubEnv('PROCONSUL_V8_TUNING', value);
  onTestFinished(() => void vi.unstubAllEnvs());
  const lines = [];
  logSkippedTuning(
    { info: (text) => lines.push(`info: ${text}`), warn: (text) => lines.push(`warn: ${text}`) },
    v8,
  );
  expect(lines).toEqual(expected.map((pattern) => expect.stringMatching(pattern)));
});
