/** Coalesced watchers follow the agent's limits. If they did not, these waits would outlast the test's timeout. */

import { expect, test } from 'vitest';
import { startCluster } from '../../../launch/local-cluster.ts';
import { findConsul } from '../tools.ts';

const consul = findConsul();

test.for(['Proconsul', 'Consul'])(
  'max_query_time and default_query_time apply in front of %s',
  async (name, { skip }) => {
    skip(name === 'Consul' && consul === undefined);
    await using cluster = await startCluster({
      consul: name === 'Consul' ? consul : undefined,
      servers: 1,
      isSecured: true,
      settings: { max_query_time: '1s', default_query_time: '500ms', performance: { raft_multiplier: 1 } },
    });
    await cluster.call(cluster.firstGateway, 'kv/watched', 'value');
    const entries = await cluster.call(cluster.firstGateway, 'kv/watched');
    const watch = async (wait) =>
      expect(
        await cluster.call(cluster.firstGateway, `kv/watched?stale&index=${entries[0].ModifyIndex}${wait}`),
      ).toEqual(entries);

    let isDone = false;
    const poll = async () => {
      while (!isDone) await watch('&wait=100ms');
    };
    const watchers = Promise.all(['&wait=10m', '&wait=10m', '', ''].map(watch)).finally(() => {
      isDone = true;
    });
    await Promise.all([watchers, poll()]);
  },
);
