/** A log with transactions whose results exhaust the heap of 0.10.0 opens with that heap, and with 0.10.0's outcomes. */

import { expect, test } from 'vitest';
import { LocalCluster } from '../../../launch/local-cluster.ts';
import { CURRENT } from '../../../launch/member.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { releaseBuild } from '../../releases.ts';

const heapOf = (mb) => ({ wrapper: ['env', `NODE_OPTIONS=--max-old-space-size=${mb}`] });
const set = (Key, bytes = 1) => ({ KV: { Verb: 'set', Key, Value: btoa('x'.repeat(bytes)) } });

test('transactions just below and above its limit, and one that ended it', async () => {
  await using cluster = new LocalCluster();
  const server = await cluster.agent('server1', { server: true, bootstrap_expect: 1, retry_join: [] });
  const restart = async (build, heapMb) => {
    await server.run(build, 'SIGKILL');
    await server.crash();
    server.start([], heapOf(heapMb));
    await eventually(() => cluster.call(server, 'catalog/nodes').then(({ length }) => length === 1));
  };
  /** Writes the key, and reads a tree of 4.5 MB `count` times. */
  const transact = async (key, count) => {
    const body = JSON.stringify([set(key), ...Array(count).fill({ KV: { Verb: 'get-tree', Key: 't/' } })]);
    const response = await cluster.fetch(server, 'txn', { method: 'PUT', body });
    await response.body.cancel();
    return response.status;
  };

  await restart(releaseBuild('0.10.0'), 2048);
  for (let batch = 0; batch < 30; batch++)
    await cluster.call(
      server,
      'txn',
      Array.from({ length: 100 }, (_, i) => set(`t/${batch}-${i}`, 1000)),
    );
  expect([await transact('w/below', 59), await transact('w/above', 60)]).toEqual([200, 409]);
  await server.crash();
  server.start([], heapOf(200));
  await server.process.exited;
  expect(server.process.output()).toContain('heap out of memory');

  await restart(CURRENT, 200);
  expect(await cluster.call(server, 'kv/w/?keys')).toEqual(['w/below']);
  expect(await transact('w/new', 59)).toBe(409);
  expect(await cluster.call(server, 'kv/w/?keys')).toEqual(['w/below']);
});
