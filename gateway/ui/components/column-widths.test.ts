import { expect, test } from 'vitest';
import { columnWidths } from './column-widths.ts';

const name = { heading: 50, content: 300, preferred: 100 };
const address = { heading: 40, content: 300, preferred: 350 };
const output = { heading: 60, content: 500, preferred: undefined };

test.each([
  ['free text takes what is left', 1400, [300, 350, 750]],
  ['free text is truncated first', 900, [300, 300, 300]],
  ['free text keeps a share', 480, [192, 182, 106]],
  ['headings are never truncated', 100, [50, 40, 60]],
])('%s', (_, total, expected) => {
  expect(columnWidths([name, address, output], total).map(Math.round)).toEqual(expected);
});
