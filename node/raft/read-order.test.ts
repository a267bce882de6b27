/** No server may show an entry while the leader can still serve reads without it. */

import { expect, test } from 'vitest';
import { raftTiming } from './driver/options.ts';
import { Cluster } from './testing/cluster.ts';

test('followers apply an entry only after a slow leader, and no read waits for it', async () => {
  const cluster = new Cluster({ seed: 1, size: 3, node: { timing: raftTiming(5) } });
  await cluster.bootstrap();
  const { node, server } = await cluster.elected();
  await cluster.propose(node, 'first');
  await cluster.advance(100);
  const applied = () => cluster.servers.map((each) => each.node.status().appliedIndex);
  const before = applied();
  let isHeld = true;
  const { apply } = server.recorder;
  server.recorder.apply = function* (...args) {
    // Uses up the time slice, as a large command does.
    while (isHeld) yield cluster.spend(server, 6);
    return apply(...args);
  };
  const written = node.propose(Buffer.from('large'));
  await cluster.advance(1000);

  expect(node.status().commitIndex).toBe(before[0] + 1);
  expect(node.leaseLeftMs()).toBeGreaterThan(0);
  expect(applied()).toEqual(before);
  const reads = Promise.all(cluster.servers.map((each) => each.node.readBarrier()));
  expect(await cluster.settled(reads, 100)).toEqual(before);

  isHeld = false;
  await cluster.settled(written);
  await cluster.advance(30);
  expect(applied()).toEqual(before.map((index) => index + 1));
});
