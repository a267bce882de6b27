import { expect, test } from 'vitest';
import { CacheValidity, CacheValidityView } from './cache-validity.ts';

test('a pause while the lease is published does not extend it', () => {
  let nowMs = 0;
  const validity = new CacheValidity(() => nowMs);
  const isValid = new CacheValidityView(validity.memory, () => nowMs).capture()(
    validity.stamp(validity.allocate()),
  );
  validity.renewLease(() => {
    nowMs += 300;
    return 400;
  });
  expect(isValid()).toBe(true);
  nowMs = 400;
  expect(isValid()).toBe(false);
});
