/** A server that cannot open a file acknowledges nothing, keeps running, and recovers by itself. */

import { expect, test } from 'vitest';
import { Cluster, type Server } from './testing/cluster.ts';

const commandsOf = (server: Server) => server.recorder.journal.map(({ command }) => command);
const hasFailed = (server: Server) => server.events.some(({ kind }) => kind === 'fatal');

/** Every batch starts a segment. */
async function cluster(size: number) {
  const lines: string[] = [];
  const made = new Cluster({
    seed: 3,
    size,
    maxDiskDelayMs: 1,
    node: { segmentBytes: 1, trailingLogs: 0 },
    onLog: (_server, { message }) => lines.push(message),
  });
  await made.bootstrap();
  const elected = await made.elected();
  await made.propose(elected.node, 'a');
  await made.advance(2000);
  return { made, lines, ...elected };
}

test('a single server reports the shortage as what it is, and completes the write afterwards', async () => {
  const { made, lines, node, server } = await cluster(1);
  server.disk.runOutOfDescriptorsAfter(0);
  let isDone = false;
  const pending = node.propose(new TextEncoder().encode('b')).then(() => {
    isDone = true;
  });
  await made.advance(30_000);
  await expect(made.propose(node, 'refused')).rejects.toThrow('too many open files');
  expect([isDone, hasFailed(server), node.status().disk]).toEqual([false, false, 'no-descriptors']);
  server.disk.freeDescriptors();
  await made.settled(pending);
  await made.propose(node, 'c');
  expect(commandsOf(server)).toEqual(['a', 'b', 'c']);
  expect(lines.filter((line) => /descriptors|disk/.test(line))).toEqual([
    'out of file descriptors: writes are not logged or acknowledged until some are free',
    'file descriptors are available again',
  ]);
});

test.each([
  [300, true],
  [1000, false],
])('after a shortage of %i ms, the leader is the same: %s', async (shortageMs, isSame) => {
  const { made, node, server } = await cluster(3);
  server.disk.runOutOfDescriptorsAfter(0);
  await made.propose(node, 'b');
  await made.advance(shortageMs);
  server.disk.freeDescriptors();
  await made.advance(2000);
  expect((await made.elected()).server === server).toBe(isSame);
});

test('three servers that run out together elect nobody, and lose nothing', async () => {
  const { made, node } = await cluster(3);
  for (const { disk } of made.servers) disk.runOutOfDescriptorsAfter(0);
  const outcome = node.propose(new TextEncoder().encode('b')).then(
    () => 'acknowledged',
    () => 'failed',
  );
  await made.advance(20_000);
  expect([await outcome, made.leader()]).toEqual(['failed', undefined]);
  for (const { disk } of made.servers) disk.freeDescriptors();
  await made.propose((await made.elected()).node, 'c');
  await made.until('all have it', () => made.servers.every((each) => commandsOf(each).at(-1) === 'c'));
  expect(made.servers.map((each) => [hasFailed(each), commandsOf(each)[0]])).toEqual(
    Array(3).fill([false, 'a']),
  );
});

test.each(['leader', 'follower'])(
  'any open may fail on the %s while a snapshot is taken, sent and installed',
  async (role) => {
    for (let opens = 0; opens < 25; opens++) {
      const { made, node, server } = await cluster(3);
      const follower = made.servers.find((each) => each !== server);
      made.network.cut(server.peer.address, follower.peer.address);
      await made.propose(node, 'b');
      const { disk } = role === 'leader' ? server : follower;
      disk.runOutOfDescriptorsAfter(opens);
      await made.settled(node.takeSnapshot().catch(({ code }) => expect(code).toBe('EMFILE')));
      made.network.heal();
      await made.advance(2000);
      disk.freeDescriptors();
      await made.propose((await made.elected()).node, 'c');
      await made.until('it has caught up', () => commandsOf(follower).join() === 'a,b,c', 20_000);
      expect(made.servers.filter(hasFailed)).toEqual([]);
      made.crash(follower);
      await made.start(follower);
      await made.until('it has kept all', () => commandsOf(follower).join() === 'a,b,c');
    }
  },
);
