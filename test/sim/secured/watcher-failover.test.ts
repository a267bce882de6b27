/** Replaces the leader of the simulated secured cluster while one gateway holds 10,000 blocking queries. */

import { expect, test } from 'vitest';
import { headerOf } from '../../../gateway/http/message.ts';
import { SERVERS, SecuredCluster } from './cluster.ts';

const WATCHERS = 10_000;
/** Simulated HTTP is not multiplexed. */
const OPTIONS = { gatewaySettings: { GATEWAY_MAX_BLOCKING_QUERIES: '16384' } };

test.each(['crashes', 'hands over'])(
  'when the leader %s, all watchers are current within 3 s and delay no other request',
  { tags: ['long'] },
  (event) =>
    SecuredCluster.run(
      async (cluster) => {
        const leaderAmong = (nodes: string[]) => nodes.find((node) => cluster.agent(node).server.isLeader());
        await cluster.ok('PUT', 'kv/key', { body: 1 });
        const index = headerOf((await cluster.call('GET', 'kv/key')).headers, 'x-consul-index');
        // Distinct targets are not coalesced.
        const watchers = Promise.all(
          Array.from({ length: WATCHERS }, (_, i) => cluster.call('GET', `kv/key?raw&index=${index}&n=${i}`)),
        );
        await cluster.sleep(2000);

        const old = leaderAmong(SERVERS);
        if (event === 'crashes') cluster.kill(old);
        else await cluster.changeLeader();
        const interrupted = cluster.ok('GET', 'kv/key');
        while (leaderAmong(SERVERS.filter((node) => node !== old)) === undefined) await cluster.sleep(10);
        const electedMs = cluster.nowMs;
        await interrupted;
        await cluster.ok('PUT', 'kv/key', { body: 2 });
        expect(cluster.nowMs - electedMs).toBeLessThan(500);

        const outcomes = new Set((await watchers).map(({ status, text }) => `${status} ${text}`));
        expect([...outcomes]).toEqual(['200 2']);
        expect(cluster.nowMs - electedMs).toBeLessThan(3000);
      },
      undefined,
      OPTIONS,
    ),
);
