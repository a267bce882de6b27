/** Servers that return with less than they acknowledged, or that receive heartbeats without keeping up. */

import { describe, expect, it } from 'vitest';
import { Cluster } from './testing/cluster.ts';

const commandsOf = (server) => server.recorder.journal.map(({ command }) => command);

async function started(options = {}) {
  const cluster = new Cluster({ seed: 3, size: 3, ...options });
  await cluster.bootstrap();
  const { server: leader, node } = await cluster.elected();
  await cluster.propose(node, 'a');
  await cluster.advance(100);
  return { cluster, leader, node, followers: cluster.servers.filter((each) => each !== leader) };
}

async function restartFrom(cluster, server, image) {
  cluster.crash(server);
  server.disk.revert(image);
  await cluster.start(server);
}

describe.each(['older', 'empty'])('a follower with an %s disk', (kind) => {
  it.each(['log', 'snapshot'])('catches up from the %s of an idle leader', async (source) => {
    const { cluster, node, followers } = await started({ node: { trailingLogs: 0 } });
    const image = kind === 'older' ? followers[0].disk.image() : new Map();
    await cluster.propose(node, 'b');
    await cluster.advance(100);
    if (source === 'snapshot') await cluster.settled(node.takeSnapshot());
    const { term } = node.status();
    await restartFrom(cluster, followers[0], image);
    await cluster.advance(1000);
    expect(commandsOf(followers[0])).toEqual(['a', 'b']);
    cluster.crash(followers[1]);
    await cluster.propose(node, 'c');
    expect(node.status().term).toBe(term);
  });
});

it('a forgotten acknowledgement does not count towards a commit', async () => {
  const { cluster, leader, node, followers } = await started({ size: 5 });
  const [forgetful, ...others] = followers;
  const image = forgetful.disk.image();
  for (const other of others) other.disk.stick();
  const proposed = node.propose(Buffer.from('b'));
  await cluster.advance(100);
  await restartFrom(cluster, forgetful, image);
  forgetful.disk.stick();
  await cluster.advance(500);
  others[0].disk.unstick();
  await cluster.advance(500);
  expect(commandsOf(leader)).toEqual(['a']);
  forgetful.disk.unstick();
  await cluster.settled(proposed);
});

it('an entry that was overwritten since the disk image is never applied', async () => {
  const { cluster, leader, node, followers } = await started();
  for (const follower of followers) cluster.crash(follower);
  void node.propose(Buffer.from('uncommitted')).catch(() => {});
  await cluster.advance(50);
  const image = leader.disk.image();
  cluster.crash(leader);
  for (const follower of followers) await cluster.start(follower);
  await cluster.propose((await cluster.elected()).node, 'b');
  await cluster.start(leader);
  await cluster.advance(1000);
  await restartFrom(cluster, leader, image);
  await cluster.advance(1000);
  expect(commandsOf(leader)).toEqual(['a', 'b']);
});
