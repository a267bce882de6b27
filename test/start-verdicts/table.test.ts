import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeAll, expect, test } from 'vitest';
import { DIFFERENCES, differenceOf, isExplained, type Verdicts } from './differences.ts';
import { recordedVerdicts } from './table.ts';
import { checkedVerdict } from './verdicts.ts';

const all: Verdicts[] = [];
beforeAll(async () => {
  for (const row of recordedVerdicts()) all.push({ ...row, proconsul: await checkedVerdict(row.line) });
});

test('a command line starts exactly if it does in Consul, apart from the listed differences', () => {
  expect(all.filter((each) => !isExplained(each))).toEqual([]);
});

test.each(DIFFERENCES)('the difference $row exists, and the manual lists it', (difference) => {
  const manual = readFileSync(join(import.meta.dirname, '../../docs/reference/compatibility.md'), 'utf8');
  expect(all.some((each) => differenceOf(each) === difference)).toBe(true);
  expect(manual.includes(`\n| ${difference.row}`)).toBe(true);
});
