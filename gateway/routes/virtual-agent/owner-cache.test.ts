import { expect, test } from 'vitest';
import { silentLogger } from '../../../shared/log.ts';
import { simulatedEnv } from '../../../shared/testing/simulated-env.ts';
import { CLIENT_ADDRESS_HEADER } from '../../http/headers.ts';
import { textResponse } from '../../http/message.ts';
import { kindOf } from '../../http/request-kind.ts';
import { fakeOutage } from '../../testing/fake-outage.ts';
import { NodePool } from '../../upstream/node-pool.ts';
import { internalRead } from '../../upstream/request.ts';
import { createVirtualAgent } from './virtual-agent.ts';

/** Both agents claim the service, as when the former owner has missed its move. */
function setUp(kind = 'proconsul') {
  const env = simulatedEnv(1);
  const pool = new NodePool(['former', 'new'], env.random);
  pool.apply(
    ['former', 'new'].map((name) => ({ name, url: name, role: 'client', isAlive: true })),
    0,
  );
  const cluster = { owner: 'former', isDegraded: false, lookups: 0, holders: ['former'] };
  const agent = createVirtualAgent({
    logger: silentLogger,
    ...env,
    pool,
    poller: {
      ...fakeOutage(env.clock),
      isDegraded: () => cluster.isDegraded,
      backend: () => ({ kind }),
      hasLeader: () => true,
      named: (headers) => headers,
      sharedCheckMs: () => Number.NEGATIVE_INFINITY,
    },
    awaited: { holders: () => [] },
    transport: {},
    settings: { retryDeadlineMs: 1000 },
    tokens: { aclsEnabled: () => false, has: async (_, wanted) => wanted.map(() => true) },
    live: async ({ kind: { prefer }, target }) => {
      if (target.startsWith('/v1/agent/checks')) {
        cluster.lookups++;
        return textResponse(
          200,
          JSON.stringify(cluster.holders.includes(prefer.url) ? { up: { CheckID: 'up' } } : {}),
        );
      }
      if (prefer.kind === 'only') return textResponse(200, '', ['Agent', prefer.url]);
      cluster.lookups++;
      return textResponse(200, JSON.stringify({ Nodes: [cluster.owner], Carrier: cluster.owner }));
    },
  });
  const ownerAfter = async (ms: number) => {
    await env.clock.advanceAsync(ms);
    return (await agent(internalRead('/v1/agent/service/web', []))).headers.at(-1);
  };
  const beat = async (caller) => {
    const read = internalRead('/v1/agent/check/pass/up', [CLIENT_ADDRESS_HEADER, caller]);
    return (await agent({ ...read, method: 'PUT', kind: kindOf('PUT', read.target) })).status;
  };
  return {
    beat,
    clock: env.clock,
    cluster,
    ownerAfter,
    move: () => Object.assign(cluster, { owner: 'new' }),
  };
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

test("in front of Consul, a host's addresses cost one lookup each, and a second agent is noticed within a minute", async () => {
  const { beat, clock, cluster } = setUp('consul');
  for (let i = 0; i < 10; i++) expect(await beat(`192.0.2.${i % 2}`)).toBe(200);
  // Each lookup asks both agents.
  expect(cluster.lookups).toBe(4);
  cluster.holders.push('new');
  await clock.advanceAsync(60_000);
  expect(await beat('192.0.2.1')).toBe(400);
});
