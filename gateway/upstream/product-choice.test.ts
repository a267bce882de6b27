/** Scripted agents that change between Consul and Proconsul at their addresses, on simulated time. */

import { describe, expect, test } from 'vitest';
import { CLUSTER_HEADER } from '../../shared/cluster-identity.ts';
import { sleep } from '../../shared/env.ts';
import { silentLogger } from '../../shared/log.ts';
import { simulatedEnv } from '../../shared/testing/simulated-env.ts';
import { createMemoryState } from '../cache/store.ts';
import { headerOf, textOf, textResponse } from '../http/message.ts';
import { createServices } from '../services.ts';
import { testSettings } from '../testing/harness.ts';
import { POOL_PATH } from './pool-listing.ts';
import { internalRead } from './request.ts';
import { UpstreamError } from './transport.ts';

const ID = 'a'.repeat(16);
const DELAYS_MS = { slow: 900, slower: 1300, slowest: 1500 };

describe.each([
  ['Node.js', true],
  ['Workers', false],
])('on %s', (_, isLongRunning) => {
  /** @param agents `consul`, `proconsul`, `masked` (a proxy hides the internal paths), `refusing` (Proconsul without the gateway's token), `down` or `silent`, by name */
  async function setUp(agents, settings = {}, durableState = undefined, cluster = { migration: 'none' }) {
    const env = simulatedEnv(1);
    const startMs = env.clock.monotonicMs();
    const lines = [];
    const log = (text, fields) => lines.push(`${text} ${fields?.url ?? ''}`);
    const logger = { ...silentLogger, info: log, warn: log, named: () => logger };
    const json = (value, headers = []) => textResponse(200, JSON.stringify(value), headers);
    const respond = (name, { headers, method, target }) => {
      const kind = agents[name];
      if (kind === 'down') throw new UpstreamError('not-sent', 'refused');
      if (['consul', 'masked'].includes(kind) && target.startsWith('/v1/internal/'))
        return textResponse(404, '');
      const wanted = headerOf(headers, CLUSTER_HEADER);
      if (kind !== 'consul' && wanted && !wanted.startsWith(ID))
        return textResponse(421, `The request is for cluster ${wanted}`);
      if (kind === 'refusing' && target === POOL_PATH) return textResponse(403, 'ACL not found');
      if (method === 'OPTIONS') return textResponse(200, '');
      if (target.startsWith('/v1/status/leader')) return json('10.0.0.1:8300');
      if (target === '/v1/agent/self') return json({ Config: { NodeName: name, Server: name[0] === 's' } });
      if (target.includes('/holders/')) return json({ Nodes: [], Migration: cluster.migration });
      if (target !== POOL_PATH) return textResponse(200, `${kind} ${name}`);
      const members = Object.keys(agents).filter((each) => agents[each] === 'proconsul');
      const listed = members.map((node) => ({
        node,
        role: node[0] === 's' ? 'server' : 'client',
        status: 'alive',
        httpAddress: `http://${node}`,
        isLeader: node === members[0],
        isSelf: node === name,
      }));
      return json(listed, [CLUSTER_HEADER, `${ID}.1.0.0 1`]);
    };
    const gateway = createServices({
      settings: testSettings(
        Object.keys(agents).map((name) => `http://${name}`),
        { pollMs: 1000, ...settings },
      ),
      transport: {
        send: async (url, request) => {
          const name = new URL(url).hostname;
          const isLate = name === 'late' && env.clock.monotonicMs() - startMs < 2000;
          if (agents[name] !== 'silent' && !isLate) {
            await sleep(env.clock, DELAYS_MS[name] ?? 1);
            return respond(name, request);
          }
          await sleep(env.clock, request.timeoutMs);
          throw new UpstreamError('timeout', 'response timed out');
        },
        forget: () => undefined,
        close: async () => undefined,
      },
      sharedState: createMemoryState(1e6, () => env.clock.monotonicMs()),
      durableState,
      isLongRunning,
      env,
      logger,
    });
    if (isLongRunning) gateway.poller.start();
    const listed = gateway.poller.refresh().then(() => env.clock.monotonicMs() - startMs);
    const firstListed = listed.then(() =>
      gateway.pool.nodes().flatMap((node) => (node.isAlive ? node.name : [])),
    );
    const pass = async (seconds) => {
      for (let i = 0; i < seconds; i++) {
        void gateway.poller.refreshIfStale();
        // Short steps let long chains of promises settle between timers.
        for (let step = 0; step < 101; step++) await env.clock.advanceAsync(10);
      }
    };
    /** The agents that serve a number of reads. */
    const served = async () => {
      const texts = Array.from({ length: 24 }, () => 'failed');
      for (const i of texts.keys())
        gateway.live(internalRead(`/v1/kv/${i}?stale`, [])).then(
          (response) => texts.splice(i, 1, textOf(response)),
          () => undefined,
        );
      await pass(3);
      return texts;
    };
    const products = async () => [...new Set((await served()).map((each) => each.split(' ')[0]))];
    const urls = () => gateway.pool.nodes().map(({ url }) => url.slice('http://'.length));
    await pass(3);
    return { cluster, firstListed, gateway, lines, listed, pass, products, urls };
  }

  test.each([
    ['consul', 'proconsul'],
    ['proconsul', 'consul'],
  ])('a gateway of %s drops an agent that moves, and readmits it', async (own, other) => {
    const agents = { s1: own, c1: own, c2: own };
    const { lines, pass, products, urls } = await setUp(agents, { discovery: false });
    agents.c1 = other;
    // Consul cannot refuse a request, so the gateway has to notice the move first.
    if (other === 'consul') await pass(12);
    expect(await products()).toEqual([own]);
    expect(urls()).toEqual(['s1', 'c2']);
    expect(lines.filter((line) => /^dropping .* http:\/\/c1$/.test(line))).toHaveLength(1);
    agents.c1 = own;
    await pass(8);
    expect(urls().sort()).toEqual(['c1', 'c2', 's1']);
  });

  test('a client agent that has left Proconsul is no last resort once Consul has its address', async () => {
    const agents = { s1: 'proconsul', c1: 'proconsul' };
    const { pass, products } = await setUp(agents);
    agents.c1 = 'consul';
    await pass(2);
    agents.s1 = 'down';
    expect(await products()).toEqual(['failed']);
  });

  test.each([
    ['consul', 'proconsul'],
    ['proconsul', 'consul'],
  ])('a gateway of %s changes over when %s has every address', async (own, other) => {
    const agents = { c1: own, c2: own };
    const { pass, products } = await setUp(agents);
    Object.assign(agents, { c1: other, c2: 'down' });
    await pass(5);
    expect(await products()).toEqual(['failed']);
    agents.c2 = other;
    await pass(5);
    expect(await products()).toEqual([other]);
  });

  test('a gateway of Consul changes over to a cluster that does not know its token', async () => {
    const agents = { c1: 'consul', c2: 'consul' };
    const { pass, products } = await setUp(agents);
    Object.assign(agents, { c1: 'refusing', c2: 'refusing' });
    await pass(5);
    expect(await products()).toEqual(['refusing']);
  });

  test("Consul's first listing includes a slow first entry", async () => {
    const { firstListed, pass } = await setUp({ slow: 'consul', s1: 'consul' }, { pollMs: 60_000 });
    await pass(4);
    expect(await firstListed).toEqual(['slow', 's1']);
  });

  test('an outage of Consul leads to Proconsul only after the migration has finished', async () => {
    const agents = { s1: 'consul', s2: 'proconsul' };
    const { cluster, pass, products } = await setUp(agents);
    agents.s1 = 'down';
    await pass(5);
    expect(await products()).toEqual(['failed']);
    agents.s1 = 'consul';
    cluster.migration = 'finished';
    await pass(5);
    expect(await products()).toEqual(['consul']);
    agents.s1 = 'down';
    await pass(5);
    expect(await products()).toEqual(['proconsul']);
    agents.s1 = 'consul';
    await pass(8);
    expect(await products()).toEqual(['proconsul']);
  });

  test.each([
    [{ s1: 'consul', s2: 'proconsul', s3: 'proconsul' }, '', 'consul'],
    [{ s1: 'proconsul', s2: 'consul', s3: 'consul' }, '', 'proconsul'],
    [{ s1: 'down', s2: 'consul', s3: 'proconsul' }, '', 'consul'],
    [{ s1: 'proconsul', s2: 'consul' }, 'consul', 'consul'],
    [{ s1: 'consul', s2: 'proconsul' }, ID, 'proconsul'],
    [{ s1: 'proconsul' }, 'consul', 'failed'],
    [{ s1: 'masked', s2: 'masked' }, '', 'masked'],
  ])('with %j and the cluster ID %j, it starts with %s', async (agents, clusterId, expected) => {
    const { products } = await setUp(agents, { clusterId });
    expect(await products()).toEqual([expected]);
  });

  test.each(['none', 'finished'])(
    'a silent first entry is awaited once if the migration is %s',
    async (migration) => {
      const { listed, pass } = await setUp({ gone: 'silent', s1: 'proconsul' }, {}, undefined, { migration });
      await pass(4);
      // A Worker asks one agent at a time.
      expect(await listed).toBeLessThan(isLongRunning ? 2100 : 3100);
    },
  );

  test.each(['consul', 'proconsul'])(
    'waiting for a silent entry is neither repeated nor taken for the distance to %s',
    async (product) => {
      const { gateway, listed, pass } = await setUp({ gone: 'silent', s1: product }, { pollMs: 60_000 });
      await pass(6);
      expect(await listed).toBeLessThan(isLongRunning ? 2100 : 3300);
      expect(gateway.poller.roundTrips.distanceMs()).toBe(0);
    },
  );

  if (isLongRunning) {
    test.each([
      { slow: 'consul', s1: 'proconsul', s2: 'proconsul' },
      { slowest: 'consul', slower: 'proconsul' },
    ])('a slow first entry still decides in %j', async (agents) => {
      const { pass, products } = await setUp(agents);
      await pass(5);
      expect(await products()).toEqual(['consul']);
    });

    test.each(['running', undefined])(
      'a first entry may be silent for 2 s if the migration is %s',
      async (migration) => {
        const { pass, urls } = await setUp({ late: 'consul', s1: 'proconsul' }, {}, undefined, { migration });
        await pass(2);
        expect(urls()).toEqual(['late']);
      },
    );
  }

  test('the saved choice outranks the first entry', async () => {
    const state = createMemoryState(1e6, () => 0);
    await setUp({ c1: 'consul', s1: 'consul' }, {}, state);
    const { products } = await setUp({ c1: 'proconsul', s1: 'consul' }, {}, state);
    expect(await products()).toEqual(['consul']);
  });
});
