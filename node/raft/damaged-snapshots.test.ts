/** A server starts with all of its state, or not at all. */

import { expect, test } from 'vitest';
import { Cluster } from './testing/cluster.ts';

/** A stopped server with the commands a to d, whose snapshot after c is damaged. */
async function withDamagedSnapshot(node = {}) {
  const cluster = new Cluster({ seed: 1, size: 1, node });
  await cluster.bootstrap();
  const { server } = await cluster.elected();
  for (const commands of [['a'], ['b', 'c']]) {
    for (const command of commands) await cluster.propose(server.node, command);
    await cluster.settled(server.node.takeSnapshot());
  }
  await cluster.propose(server.node, 'd');
  await cluster.stop(server);
  const [, newest] = server.disk
    .paths()
    .filter((path) => path.endsWith('state.bin'))
    .sort();
  server.disk.plant(
    newest,
    server.disk.contents(newest).map((byte) => byte ^ 1),
  );
  return { cluster, server };
}

test('the older snapshot and the log replace a damaged snapshot', async () => {
  const { cluster, server } = await withDamagedSnapshot();
  await cluster.start(server);
  await cluster.propose((await cluster.elected()).node, 'e');
  expect(server.recorder.journal.map(({ command }) => command)).toEqual(['a', 'b', 'c', 'd', 'e']);
});

test('the start fails if the log no longer reaches the older snapshot', async () => {
  const { cluster, server } = await withDamagedSnapshot({ trailingLogs: 0, segmentBytes: 1 });
  await expect(cluster.start(server)).rejects.toMatchObject({ name: 'LogGapError' });
});
