/** Slow disks on all servers must only delay writes, and one slow disk must still cost its server the leadership. */

import { describe, expect, test } from 'vitest';
import { raftTiming } from './driver/options.ts';
import { Cluster } from './testing/cluster.ts';

const DELAYS = [
  [1000, 1000],
  [1000, 2000],
  [2000, 2000],
];
const SEEDS = [1, 2, 3];
/** The disk writes of the other servers that a handover may wait for, one after the other. */
const SYNCS_PER_HANDOVER = 4;

async function started(seed, { size = 3, multiplier = 5 } = {}) {
  const cluster = new Cluster({ seed, size, maxDiskDelayMs: 1, node: { timing: raftTiming(multiplier) } });
  await cluster.bootstrap();
  const { node, server } = await cluster.elected();
  await cluster.propose(node, 'first');
  await cluster.advance(500);
  return { cluster, node, server, others: cluster.servers.filter((each) => each !== server) };
}

function slowDown(servers, delays) {
  for (const { disk } of servers) disk.delaySyncs(delays);
}

/** Proposes a command at the leader every 25 ms, until `isDone` or `forMs`. @returns the time that passed */
async function write(cluster, forMs, { isDone = () => false, outcomes = [] } = {}) {
  const startMs = cluster.clock.monotonicMs();
  while (!isDone() && cluster.clock.monotonicMs() - startMs < forMs) {
    outcomes.push(
      cluster
        .leader()
        ?.node.propose(Buffer.from('x'))
        .then(() => 'applied', String),
    );
    await cluster.advance(25);
  }
  return cluster.clock.monotonicMs() - startMs;
}

describe.each(DELAYS)('with %i to %i ms per write on every server', (...delays) => {
  test.each([
    [1, 5],
    [3, 1],
    [3, 5],
    [3, 10],
    [5, 5],
  ])('%i servers at multiplier %i keep their leader, reads and writes', async (size, multiplier) => {
    const { cluster, node } = await started(SEEDS[0], { size, multiplier });
    const { term } = node.status();
    slowDown(cluster.servers, delays);
    const outcomes = [];
    for (let i = 0; i < 20; i++) {
      await write(cluster, 700, { outcomes });
      expect(node.leaseLeftMs()).toBeGreaterThan(0);
      await cluster.settled(Promise.all(cluster.servers.map((each) => each.node.readBarrier())), 50);
    }
    expect(new Set(await cluster.settled(Promise.all(outcomes), 5000))).toEqual(new Set(['applied']));
    expect(node.status()).toMatchObject({ role: 'leader', term });
    expect(cluster.servers.flatMap(({ events }) => events.filter(({ kind }) => kind === 'replica'))).toEqual(
      [],
    );
  });

  test.each([3, 5].flatMap((size) => [1, 5].map((multiplier) => [size, multiplier])))(
    '%i servers at multiplier %i replace a killed leader',
    async (size, multiplier) => {
      for (const seed of SEEDS) {
        const { cluster, server } = await started(seed, { size, multiplier });
        slowDown(cluster.servers, delays);
        await write(cluster, 3000 + 333 * seed);
        cluster.crash(server);
        const { node } = await cluster.elected();
        const { term } = node.status();
        await cluster.propose(node, 'after');
        await write(cluster, 5000);
        expect(node.status()).toMatchObject({ role: 'leader', term });
      }
    },
  );

  test('an operator can transfer the leadership', async () => {
    const { cluster, node, others } = await started(1);
    slowDown(cluster.servers, delays);
    await write(cluster, 5000);
    await cluster.settled(node.transferLeadership(others[0].peer.id));
    await cluster.until('the target leads', () => cluster.leader() === others[0]);
  });
});

test('delays that vary between 0.2 and 2 s cause no election', async () => {
  const { cluster, node } = await started(1);
  const { term } = node.status();
  slowDown(cluster.servers, [200, 2000]);
  await write(cluster, 60_000);
  expect(node.status()).toMatchObject({ role: 'leader', term });
});

test.each(SEEDS)('a fast candidate wins with the vote of a slow server (seed %i)', async (seed) => {
  const { cluster, server, others } = await started(seed);
  others[0].disk.delaySyncs([3000, 3000]);
  cluster.crash(server);
  await cluster.propose((await cluster.elected()).node, 'after');
  expect(cluster.leader().node.status().term).toBe(3);
});

test.each([1, 2, 3, 4, 5, 6, 7, 8])(
  'two fast and two slow servers elect a leader (seed %i)',
  async (seed) => {
    const { cluster, server, others } = await started(seed, { size: 5 });
    slowDown(others.slice(2), [2000, 2000]);
    cluster.crash(server);
    await cluster.propose((await cluster.elected()).node, 'after');
    expect(cluster.leader().node.status().term).toBeLessThanOrEqual(4);
  },
);

test('a second failed transfer does not restore the lease while the first target may still win', async () => {
  const { cluster, node, server, others } = await started(1, { size: 5 });
  const [first, second] = others;
  first.disk.stick();
  await cluster.settled(node.transferLeadership(first.peer.id).catch(String));
  cluster.network.cut(server.peer.address, second.peer.address);
  await cluster.settled(node.transferLeadership(second.peer.id).catch(String));
  cluster.network.heal();
  await cluster.advance(500);
  expect([node.status().role, node.leaseLeftMs()]).toEqual(['leader', 0]);
});

describe.each([3, 5])('among %i servers', (size) => {
  // The limits are those that release 0.8.0 meets.
  test.each([
    ['slow', (disk) => disk.delaySyncs([2000, 2000]), 1800],
    ['hung', (disk) => disk.stick(), 1800],
    ['full', (disk) => disk.fillUpAfter(0), 100],
  ])('a leader whose disk alone is %s hands over', async (_, harm, limitMs) => {
    for (const seed of SEEDS) {
      const { cluster, server, others } = await started(seed, { size });
      const otherDisksMs = 100 * (seed - 1);
      slowDown(others, [0, otherDisksMs]);
      await write(cluster, 1000);
      harm(server.disk);
      const isDone = () => others.includes(cluster.leader());
      expect(await write(cluster, 5000, { isDone })).toBeLessThanOrEqual(
        limitMs + SYNCS_PER_HANDOVER * otherDisksMs,
      );
    }
  });

  test('failover takes under a second after a long partition', async () => {
    for (const seed of SEEDS) {
      const { cluster } = await started(seed, { size });
      for (const a of cluster.servers)
        for (const b of cluster.servers) cluster.network.cut(a.peer.address, b.peer.address);
      await cluster.advance(60_000);
      cluster.network.heal();
      const { node, server } = await cluster.elected();
      await cluster.propose(node, 'healed');
      await cluster.advance(1000);
      cluster.crash(server);
      await cluster.until('another leads', () => cluster.leader() !== undefined, 1000);
    }
  });
});

test('a leader with a hung disk hands over to slow servers after ten seconds', async () => {
  const { cluster, server, others } = await started(1);
  slowDown(others, [1000, 2000]);
  server.disk.stick();
  const outcomes = [];
  await write(cluster, 5000, { outcomes });
  expect(new Set(await cluster.settled(Promise.all(outcomes)))).toEqual(new Set(['applied']));
  expect(await write(cluster, 20_000, { isDone: () => others.includes(cluster.leader()) })).toBeLessThan(
    20_000,
  );
});

test('a transfer that times out after the target was told to campaign has an unknown outcome', async () => {
  const { cluster, node, others } = await started(1);
  others[0].disk.delaySyncs([2000, 2000]);
  const error = await cluster.settled(node.transferLeadership(others[0].peer.id).catch((thrown) => thrown));
  await cluster.until('the target leads', () => cluster.leader() === others[0]);
  expect(error).toMatchObject({ message: 'leadership transfer timeout', applied: 'unknown' });
});

test.each([
  ['hangs', (disk) => disk.stick(), false],
  ['is full', (disk) => disk.fillUpAfter(0), false],
  ['is slow, and which then dies', (disk) => disk.delaySyncs([1000, 1000]), true],
])('a transfer to a server whose disk %s blocks writes for one election timeout', async (_, harm, dies) => {
  const { cluster, node, others } = await started(1);
  harm(others[0].disk);
  await write(cluster, 3000);
  const transfer = node.transferLeadership(others[0].peer.id).catch((thrown) => thrown);
  if (dies) cluster.crash(others[0]);
  expect(await cluster.settled(transfer, 1000)).toMatchObject({
    message: 'leadership transfer timeout',
    applied: 'no',
  });
  await cluster.propose(node, 'after');
});
