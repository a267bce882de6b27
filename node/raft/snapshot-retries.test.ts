/** A follower that has received a snapshot without installing it must not wait for the leader's next one. */

import { expect, test } from 'vitest';
import { Cluster, coreOf } from './testing/cluster.ts';

/** Returns a restarted follower that needs the leader's snapshot, before it has heard from the leader. */
async function laggingFollower() {
  const cluster = new Cluster({ seed: 1, size: 3, maxDiskDelayMs: 1, node: { trailingLogs: 0 } });
  await cluster.bootstrap();
  const { node, server } = await cluster.elected();
  const follower = cluster.servers.find((each) => each !== server);
  cluster.crash(follower);
  for (const command of ['a', 'b']) await cluster.propose(node, command);
  await cluster.settled(node.takeSnapshot());
  cluster.network.cut(server.peer.address, follower.peer.address);
  await cluster.start(follower);
  const hasCaughtUp = () => follower.recorder.journal.length === 2;
  return { cluster, follower, hasCaughtUp };
}

test('a failed installation is repeated, at most every ten seconds', async () => {
  const { cluster, follower, hasCaughtUp } = await laggingFollower();
  const { restore } = follower.recorder;
  let attempts = 0;
  follower.recorder.restore = (chunks) =>
    ++attempts < 3 ? Promise.reject(new Error('EIO')) : restore(chunks);
  cluster.network.heal();
  await cluster.advance(15_000);
  expect(attempts).toBe(2);
  await cluster.until('it has caught up', hasCaughtUp);
});

test('a snapshot that became complete after its term had ended is installed when it is sent again', async () => {
  const { cluster, follower, hasCaughtUp } = await laggingFollower();
  const core = coreOf(follower.node);
  const step = core.step.bind(core);
  let arrivals = 0;
  core.step = (input, nowMs) =>
    input.message?.kind === 'install-snapshot' && ++arrivals === 1 ? { kind: 'done' } : step(input, nowMs);
  cluster.network.heal();
  await cluster.until('it has caught up', hasCaughtUp, 2000);
  expect(arrivals).toBe(2);
});
