import { expect, test } from 'vitest';
import { nameFilter } from '../../shared/collections/name-filter.ts';
import { silentLogger } from '../../shared/log.ts';
import { SimulatedClock } from '../../shared/testing/simulated-env.ts';
import { createMemoryState } from '../cache/store.ts';
import { textResponse } from '../http/message.ts';
import { AwaitedServices } from './awaited-services.ts';
import { ClusterChoice } from './cluster-choice.ts';
import { internalRead } from './request.ts';
import { createSavedCluster } from './saved-pool.ts';

const clock = new SimulatedClock();
const listing = (digit: string, createdMs: number, aliveMs = createdMs) => ({
  hasLeader: true,
  cluster: { identity: { id: digit.repeat(16), createdMs, recoveries: 0, survivors: 0 }, aliveMs },
});

test('a pinned gateway uses neither the first cluster nor a successor', () => {
  const choice = new ClusterChoice('a'.repeat(16), clock, silentLogger);
  choice.resume(listing('b', 1).cluster);
  expect(choice.accepts('b', listing('b', 1))).toBe(false);
  expect(choice.accepts('a', listing('a', 1))).toBe(true);
  expect(choice.follows(listing('c', 9))).toBe(false);
  expect(choice.foreignAgents()).toBe(1);
});

test('a restarted gateway still tells a neighbour from a successor', async () => {
  const saved = createSavedCluster(
    createMemoryState(1e6, () => 0),
    ['seed'],
    clock,
  );
  saved.save(listing('a', 1, 5).cluster);
  const choice = new ClusterChoice(undefined, clock, silentLogger);
  choice.resume(await saved.load());
  expect(choice.follows(listing('b', 4))).toBe(false);
  expect(choice.follows(listing('c', 6))).toBe(true);
});

test('only stale reads of awaited names and of the service list fail, and only for a limited time', async () => {
  let nowMs = 0;
  const awaited = new AwaitedServices(1000, { monotonicMs: () => nowMs });
  awaited.listed([{ name: 'client', isAlive: true, orphans: nameFilter(['Web']) }], 'a');
  const dispatch = awaited.layer(async () => textResponse(200, '[]'));
  const paths = [
    'health/service/web?stale',
    'catalog/services?stale',
    'health/service/db?stale',
    'health/service/web',
    'kv/web?stale',
  ];
  const statuses = () =>
    Promise.all(
      paths.map(
        async (path) => (await dispatch(internalRead(`/v1/${path}`, [])).catch((error) => error)).status,
      ),
    );
  expect(await statuses()).toEqual([503, 503, 200, 200, 200]);
  nowMs = 1000;
  expect(await statuses()).toEqual([200, 200, 200, 200, 200]);
});
