import { expect, test } from 'vitest';
import { silentLogger } from '../../../shared/log.ts';
import { simulatedEnv } from '../../../shared/testing/simulated-env.ts';
import { textResponse } from '../../http/message.ts';
import { NodePool } from '../../upstream/node-pool.ts';
import { internalRead } from '../../upstream/request.ts';
import { createVirtualAgent } from './virtual-agent.ts';

/** Both agents claim the service, as when the former owner has missed its move. */
function setUp() {
  const env = simulatedEnv(1);
  const pool = new NodePool(['former', 'new'], env.random);
  const cluster = { owner: pool.nodes()[0], isDegraded: false, lookups: 0 };
  const agent = createVirtualAgent({
    logger: silentLogger,
    ...env,
    pool,
    poller: {
      hasLeader: () => true,
      isDegraded: () => cluster.isDegraded,
      backend: () => ({ kind: 'proconsul' }),
    },
    transport: {},
    retryDeadlineMs: 1000,
    find: async () => {
      cluster.lookups++;
      return {
        agents: [cluster.owner],
        holders: [],
        deadNodes: [],
        assignedAgentState: 'usable',
        assigned: cluster.owner,
      };
    },
    sendTo: async ({ url }) => textResponse(200, '', ['Agent', url]),
  });
  const ownerAfter = async (ms: number) => {
    await env.clock.advanceAsync(ms);
    return (await agent(internalRead('/v1/agent/service/web', []))).headers.at(-1);
  };
  return { cluster, ownerAfter, move: () => Object.assign(cluster, { owner: pool.nodes()[1] }) };
}

test('an owner is looked up again after a minute, however often it is used', async () => {
  const { cluster, ownerAfter, move } = setUp();
  await ownerAfter(0);
  move();
  for (let i = 0; i < 5; i++) expect(await ownerAfter(10_000)).toBe('former');
  expect(await ownerAfter(10_000)).toBe('new');
  expect(await ownerAfter(10_000)).toBe('new');
  expect(cluster.lookups).toBe(2);
});

test('an owner stays in use while there is no leader to move the service', async () => {
  const { cluster, ownerAfter } = setUp();
  await ownerAfter(0);
  cluster.isDegraded = true;
  expect([await ownerAfter(120_000), cluster.lookups]).toEqual(['former', 1]);
});
