import { expect, test } from 'vitest';
import { DIRECTION_STATUS, GENERATION_HEADER, PLACED_HEADER } from '../../../shared/http/virtual-agent.ts';
import { simulatedEnv } from '../../../shared/testing/simulated-env.ts';
import { CLIENT_ADDRESS_HEADER } from '../../http/headers.ts';
import { headerOf, textResponse } from '../../http/message.ts';
import { kindOf } from '../../http/request-kind.ts';
import { NodePool } from '../../upstream/node-pool.ts';
import { internalRead } from '../../upstream/request.ts';
import { Heartbeats } from './heartbeats.ts';

/** Both agents accept every heartbeat unless `denies` is set, as when the former has missed a move. */
function setUp() {
  const env = simulatedEnv(1);
  const pool = new NodePool(['former', 'new'], env.random);
  pool.apply(
    ['former', 'new'].map((name) => ({ name, url: name, role: 'client', isAlive: true, level: 11 })),
    0,
  );
  const cluster = {
    owner: 'former',
    denies: '',
    isDegraded: false,
    lookups: 0,
    sharedMs: -Infinity,
    onLookup: async () => {},
  };
  const poller = {
    isDegraded: () => cluster.isDegraded,
    isOutage: () => false,
    backend: () => ({ kind: 'proconsul' }),
    named: (headers) => headers,
    sharedCheckMs: () => cluster.sharedMs,
  };
  const sendTo = async ({ name }, { headers }) =>
    textResponse(name === cluster.denies ? 404 : 200, '', [
      'Agent',
      name,
      'Generation',
      headerOf(headers, GENERATION_HEADER),
    ]);
  const heartbeats = new Heartbeats(
    { ...env, pool, poller, sendTo, settings: { retryDeadlineMs: 1000 } },
    async () => {
      cluster.lookups++;
      const direction = { Agents: [{ Name: cluster.owner, Generation: 7 }], Subject: '' };
      await cluster.onLookup();
      return textResponse(DIRECTION_STATUS, JSON.stringify(direction));
    },
  );
  const requestOf = (headers = []) => {
    const read = internalRead('/v1/agent/check/pass/up', headers);
    return { ...read, method: 'PUT', kind: kindOf('PUT', read.target) };
  };
  const beat = async (afterMs = 0, headers = []) => {
    await env.clock.advanceAsync(afterMs);
    const response = await heartbeats.send(requestOf(headers), 'check', 'up');
    return {
      agent: headerOf(response.headers, 'agent'),
      generation: headerOf(response.headers, 'generation'),
    };
  };
  return {
    beat,
    clock: env.clock,
    cluster,
    learn: (response) => heartbeats.learnFrom(requestOf(), response),
  };
}

test('the leader is asked again after a minute, however often a route is used', async () => {
  const { beat, cluster } = setUp();
  await beat();
  cluster.owner = 'new';
  for (let i = 0; i < 5; i++) expect((await beat(10_000)).agent).toBe('former');
  for (let i = 0; i < 2; i++) expect((await beat(10_000)).agent).toBe('new');
  expect(cluster.lookups).toBe(2);
});

test('the leader is asked again when the agent denies having the check', async () => {
  const { beat, cluster } = setUp();
  await beat();
  Object.assign(cluster, { owner: 'new', denies: 'former' });
  expect((await beat()).agent).toBe('new');
});

test('a route stays in use while there is no leader to move the service', async () => {
  const { beat, cluster } = setUp();
  await beat();
  cluster.isDegraded = true;
  expect([(await beat(120_000)).agent, cluster.lookups]).toEqual(['former', 1]);
});

test('each caller and each token has a route of its own', async () => {
  const { beat, cluster } = setUp();
  const callers = [[], [CLIENT_ADDRESS_HEADER, '192.0.2.1'], ['X-Consul-Token', 'other']];
  for (const headers of [...callers, ...callers]) await beat(0, headers);
  expect(cluster.lookups).toBe(3);
});

test('a route does not outlive a report that arrived while the leader was asked', async () => {
  const { beat, clock, cluster } = setUp();
  cluster.onLookup = async () => {
    await clock.advanceAsync(10);
    Object.assign(cluster, { owner: 'new', sharedMs: clock.monotonicMs(), onLookup: async () => {} });
  };
  expect([(await beat()).agent, (await beat(1)).agent]).toEqual(['former', 'new']);
});

test("a registration's response routes the first heartbeat, which names the generation once", async () => {
  const { beat, cluster, learn } = setUp();
  const placed = encodeURIComponent(JSON.stringify({ Name: 'new', Generation: 9, Checks: ['up'] }));
  expect(
    headerOf(learn(textResponse(200, '', [PLACED_HEADER, placed])).headers, PLACED_HEADER),
  ).toBeUndefined();
  expect([await beat(), await beat(), cluster.lookups]).toEqual([
    { agent: 'new', generation: '9' },
    { agent: 'new', generation: '0' },
    0,
  ]);
});
