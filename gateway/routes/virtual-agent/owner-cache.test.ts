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
  const cluster = {
    owner: 'former',
    isDegraded: false,
    lookups: 0,
    holders: ['former'],
    sharedMs: Number.NEGATIVE_INFINITY,
    onWrite: async () => {},
  };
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
      sharedCheckMs: () => cluster.sharedMs,
    },
    awaited: { holders: () => [] },
    transport: {},
    settings: { retryDeadlineMs: 1000 },
    tokens: { aclsEnabled: () => false, has: async (_, wanted) => wanted.map(() => true) },
    live: async ({ kind: { prefer }, target }) => {
      if (target.startsWith('/v1/agent/check/')) await cluster.onWrite();
      if (target.startsWith('/v1/agent/checks')) {
        const [CheckID] = /up\d*/.exec(target);
        cluster.lookups++;
        return textResponse(
          200,
          JSON.stringify(cluster.holders.includes(prefer.url) ? { [CheckID]: { CheckID } } : {}),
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
  const beat = async (caller, id = 'up') => {
    const read = internalRead(`/v1/agent/check/pass/${id}`, [CLIENT_ADDRESS_HEADER, caller]);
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

test("in front of Consul, a host's addresses cost one lookup each, and a second agent is noticed after a minute", async () => {
  const { beat, clock, cluster } = setUp('consul');
  for (let i = 0; i < 10; i++) expect(await beat(`192.0.2.${i % 2}`)).toBe(200);
  // Each lookup asks both agents.
  expect(cluster.lookups).toBe(4);
  cluster.holders.push('new');
  await clock.advanceAsync(62_000);
  expect(await beat('192.0.2.1')).toBe(400);
});

test('ever-changing addresses do not cost a lookup each', async () => {
  const { beat, cluster } = setUp('consul');
  for (let i = 0; i < 100; i++) await beat(`192.0.2.${i}`);
  expect(cluster.lookups).toBe(2 * 4);
});

test("Consul's agents are asked about one check per second, however many there are", async () => {
  const { beat, clock, cluster } = setUp('consul');
  for (let round = 0; round <= 10; round++) {
    for (let i = 0; i < 1000; i++) await beat('192.0.2.1', `up${i}`);
    await clock.advanceAsync(60_000);
  }
  const repeated = cluster.lookups / 2 - 1000;
  expect(repeated).toBeGreaterThan(300);
  expect(repeated).toBeLessThan(1200);
});

test('a lookup does not outlive a report that arrived while its heartbeat was on the way', async () => {
  const { beat, clock, cluster } = setUp('consul');
  cluster.onWrite = async () => {
    cluster.holders.push('new');
    cluster.sharedMs = clock.monotonicMs();
    await clock.advanceAsync(1500);
  };
  expect([await beat('192.0.2.1'), await beat('192.0.2.1')]).toEqual([200, 400]);
});
