import { expect, test } from 'vitest';
import { knownLeaderOf } from './known-leader.ts';

const STREAMED = { 'X-Consul-KnownLeader': 'false', 'X-Consul-Query-Backend': 'streaming' };

test.each([
  [{}, undefined],
  [{ 'X-Consul-KnownLeader': 'true' }, true],
  [{ ...STREAMED, 'X-Consul-Query-Backend': 'blocking-query' }, false],
  [STREAMED, undefined],
  [{ ...STREAMED, 'X-Proconsul-Stale': 'true' }, false],
])('%j: %s', (headers, expected) => {
  expect(knownLeaderOf((name) => new Headers(headers).get(name))).toBe(expected);
});
