import { expect, test } from 'vitest';
import { GatewayPaths } from './gateway-paths.ts';

test.each([
  ['itself', 'gw#2/2', false],
  ['a restart with another number of processes', 'gw#1/1', false],
  ['another of its processes', 'gw#1/2', true],
  ['another gateway', 'other#1/1', true],
])('whether a check waits for a gateway process after a report of %s', (_, name, waits) => {
  const paths = new GatewayPaths();
  paths.heard({ name: 'gw#2/2', upMs: 60_000 }, 0);
  paths.heard({ name, upMs: 20_000 }, 30_000);
  const path = { gateway: 'gw#2/2', ttlMs: 15_000 };
  expect(paths.waitMs('check', path, 30_000) > 0).toBe(waits);
});

test.each([
  ['long before', -600_000, true],
  ['just before, as in a rollout', -20_000, false],
  ['afterwards', 20_000, false],
])('whether a check waits for a silent gateway whose peer started %s', (_, startMs, waits) => {
  const paths = new GatewayPaths();
  paths.heard({ name: 'a#group=web', upMs: 600_000 }, 0);
  paths.heard({ name: 'b#group=web', upMs: 90_000 - startMs }, 90_000);
  const path = { gateway: 'a#group=web', ttlMs: 15_000 };
  expect(paths.waitMs('check', path, 90_000) > 0).toBe(waits);
});

test('an old peer is no replacement after a gap in its polls', () => {
  const paths = new GatewayPaths();
  for (const name of ['a#group=web', 'b#group=web']) paths.heard({ name, upMs: 600_000 }, 0);
  paths.heard({ name: 'b#group=web', upMs: 85_000 }, 90_000);
  const path = { gateway: 'a#group=web', ttlMs: 15_000 };
  expect(paths.waitMs('check', path, 90_000)).toBeGreaterThan(0);
});
