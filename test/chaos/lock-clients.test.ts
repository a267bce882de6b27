import { expect, test } from 'vitest';
import { claim } from './lock-clients.ts';

test.each([
  ['the TTL after its last renewal', 1000, 2000],
  ['an acquire that is later, because that does not restart the TTL', 5000, 5000],
])('a client relies on its lock until %s', (_, provenAt, to) => {
  const recorder = { holds: [] };
  claim({ recorder }, { id: 's', endsByTtlOnly: true, ttlSeconds: 2, renewedAt: 0, provenAt }, 'k', 0, 9000);
  expect(recorder.holds).toEqual([{ session: 's', key: 'k', from: 0, to }]);
});
