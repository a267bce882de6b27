import { expect, test } from 'vitest';
import { parseRfc3339 } from './rfc-3339.ts';

test.each(['2026-02-30', '2026-02-29', '2100-02-29', '2026-04-31', '2026-13-01', '2026-01-00'])(
  '%s is rejected',
  (date) => expect(parseRfc3339(`${date}T00:00:00Z`)).toBeUndefined(),
);

test('a leap day is accepted, also if its offset moves it into March', () => {
  expect(parseRfc3339('2028-02-29t23:30:00.5-02:00')).toBe(Date.UTC(2028, 2, 1, 1, 30, 0, 500));
});
