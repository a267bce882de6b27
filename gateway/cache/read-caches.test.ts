import { expect, test } from 'vitest';
import { fakeOutage } from '../testing/fake-outage.ts';
import { fakeRead } from '../testing/fake-read.ts';
import { testSettings } from '../testing/harness.ts';
import { internalRead } from '../upstream/request.ts';
import { createReadCaches } from './read-caches.ts';
import { createMemoryState } from './store.ts';
import { SWEEP_MS } from './views.ts';

test('views stay open while every agent is ejected', async () => {
  const { dispatch, env } = fakeRead();
  const agents = [{ multiplexedCapacity: 0 }];
  const pool = { nodes: () => agents, usable: () => agents };
  const settings = testSettings(['http://127.0.0.1:1']);
  const upstream = {
    ...env,
    pool,
    settings,
    poller: fakeOutage(env.clock),
    transport: {},
    isLongRunning: true,
  };
  const { views } = createReadCaches(dispatch, upstream, { sharedState: createMemoryState(1e6, () => 0) });
  void views.hold(internalRead('/v1/health/service/web?stale', []), 300_000);
  pool.usable = () => [];
  await env.clock.advanceAsync(2 * SWEEP_MS);
  expect(views.size().count).toBe(1);
});
