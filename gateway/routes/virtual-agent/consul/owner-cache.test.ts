import { expect, test } from 'vitest';
import { silentLogger } from '../../../../shared/log.ts';
import { simulatedEnv } from '../../../../shared/testing/simulated-env.ts';
import { CLIENT_ADDRESS_HEADER } from '../../../http/headers.ts';
import { textResponse } from '../../../http/message.ts';
import { kindOf } from '../../../http/request-kind.ts';
import { fakeOutage } from '../../../testing/fake-outage.ts';
import { NodePool } from '../../../upstream/node-pool.ts';
import { internalRead } from '../../../upstream/request.ts';
import { createVirtualAgent } from '../virtual-agent.ts';

function setUp() {
  const env = simulatedEnv(1);
  const pool = new NodePool(['former', 'new'], env.random);
  pool.apply(
    ['former', 'new'].map((name) => ({ name, url: name, role: 'client', isAlive: true })),
    0,
  );
  const cluster = { lookups: 0, holders: ['former'] };
  const agent = createVirtualAgent({
    logger: silentLogger,
    ...env,
    pool,
    poller: {
      ...fakeOutage(env.clock),
      isDegraded: () => false,
      backend: () => ({ kind: 'consul' }),
      hasLeader: () => true,
      named: (headers) => headers,
    },
    awaited: { holders: () => [] },
    transport: {},
    settings: { retryDeadlineMs: 1000 },
    tokens: { aclsEnabled: () => false, has: async (_, wanted) => wanted.map(() => true) },
    live: async ({ kind: { prefer }, target }) => {
      if (target.startsWith('/v1/agent/checks')) {
        const [CheckID] = /up\d*/.exec(target);
        cluster.lookups++;
        return textResponse(
          200,
          JSON.stringify(cluster.holders.includes(prefer.url) ? { [CheckID]: { CheckID } } : {}),
        );
      }
      return textResponse(200, '');
    },
  });
  const beat = async (caller, id = 'up') => {
    const read = internalRead(`/v1/agent/check/pass/${id}`, [CLIENT_ADDRESS_HEADER, caller]);
    return (await agent({ ...read, method: 'PUT', kind: kindOf('PUT', read.target) })).status;
  };
  return { beat, clock: env.clock, cluster };
}

test("in front of Consul, a host's addresses cost one lookup each, and a second agent is noticed after a minute", async () => {
  const { beat, clock, cluster } = setUp();
  for (let i = 0; i < 10; i++) expect(await beat(`192.0.2.${i % 2}`)).toBe(200);
  // Each lookup asks both agents.
  expect(cluster.lookups).toBe(4);
  cluster.holders.push('new');
  await clock.advanceAsync(62_000);
  expect(await beat('192.0.2.1')).toBe(400);
});

test('ever-changing addresses do not cost a lookup each', async () => {
  const { beat, cluster } = setUp();
  for (let i = 0; i < 100; i++) await beat(`192.0.2.${i}`);
  expect(cluster.lookups).toBe(2 * 4);
});

test("Consul's agents are asked about one check per second, however many there are", async () => {
  const { beat, clock, cluster } = setUp();
  for (let round = 0; round <= 10; round++) {
    for (let i = 0; i < 1000; i++) await beat('192.0.2.1', `up${i}`);
    await clock.advanceAsync(60_000);
  }
  const repeated = cluster.lookups / 2 - 1000;
  expect(repeated).toBeGreaterThan(300);
  expect(repeated).toBeLessThan(1200);
});
