import { execFileSync } from 'node:child_process';
import { expect, test } from 'vitest';
import { flagsFor } from './v8-tuning.ts';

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
  ['--parallel-scavenge', ['--no-parallel-scavenge']],
  ['--max-old-space-size=400', []],
  ['--require=./semi-space.js', []],
])('%s disables only %j', (given, disabled) => {
  const kept = flagsFor('14.1', [given]);
  expect(flagsFor('14.1', []).filter((flag) => !kept.includes(flag))).toEqual(disabled);
});
