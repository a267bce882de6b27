import { expect, test } from 'vitest';
import { OPERATIONS } from '../../shared/model/api/operations.ts';
import { casesOf, OMITTED } from './cases.ts';

test('every operation is timed, or omitted for a reason', () => {
  const untimed = Object.keys(OPERATIONS).filter((name) => casesOf(name).length === 0);
  expect(untimed.filter((name) => !Object.values(OMITTED).some((each) => each.test(name)))).toEqual([]);
});
