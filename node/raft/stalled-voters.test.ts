/** With one of three servers down, a stall of the only other voter must not cost a further election. */

import { expect, test } from 'vitest';
import { raftTiming } from './driver/options.ts';
import { Cluster, coreOf } from './testing/cluster.ts';

const SEEDS = [1, 2, 3, 4, 5];
const stateOf = (server) => coreOf(server.node).state;

async function afterLeaderCrash(seed) {
  const cluster = new Cluster({ seed, size: 3, node: { timing: raftTiming(5) } });
  await cluster.bootstrap();
  const { server } = await cluster.elected();
  await cluster.advance(1000);
  cluster.crash(server);
  return { cluster, survivors: cluster.servers.filter((each) => each !== server) };
}

test.each(
  SEEDS.flatMap((seed) => [
    ['candidate', seed],
    ['leader', seed],
  ]),
)('a %s keeps its term while the voter stalls (seed %i)', async (role, seed) => {
  const { cluster, survivors } = await afterLeaderCrash(seed);
  const find = () => survivors.find((each) => stateOf(each).role === role);
  for (let ms = 0; ms < 10_000 && find() === undefined; ms++) await cluster.advance(1);
  const server = find();
  const { term } = stateOf(server);
  cluster.pause(
    survivors.find((each) => each !== server),
    1800,
  );
  await cluster.advance(5000);
  expect([stateOf(server).role, stateOf(server).term]).toEqual(['leader', term]);
});

test('a leader without a quorum loses its lease on time and steps down after the grace period', async () => {
  const { cluster, survivors } = await afterLeaderCrash(1);
  const { server, node } = await cluster.elected();
  cluster.crash(survivors.find((each) => each !== server));
  await cluster.advance(400);
  expect(node.leaseLeftMs()).toBeLessThanOrEqual(0);
  await cluster.advance(2300);
  expect(stateOf(server).role).not.toBe('leader');
});
