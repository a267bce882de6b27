import { expect, test } from 'vitest';
import { SeededRandom } from '../../shared/testing/simulated-env.ts';
import { mapInChunks, runToCompletion, sorted } from './steps.ts';

test.each([0, 1, 511, 512, 513, 5000])('sorts %i items stably, like Array.prototype.sort', (count) => {
  const random = new SeededRandom(count);
  const items = Array.from({ length: count }, (_, at) => ({ key: Math.floor(random.next() * 50), at }));
  const byKey = (a: (typeof items)[0], b: (typeof items)[0]) => a.key - b.key;
  expect(runToCompletion(sorted(items, byKey))).toEqual(items.toSorted(byKey));
});

test('chunked processing gives the same result as a single pass', () => {
  const items = Array.from({ length: 1000 }, (_, i) => i);
  const steps = mapInChunks(items, (piece) => piece.filter((each) => each % 3 === 0));
  expect(steps.next().done).toBe(false);
  expect(runToCompletion(mapInChunks(items, (piece) => piece.filter((each) => each % 3 === 0)))).toEqual(
    items.filter((each) => each % 3 === 0),
  );
});
