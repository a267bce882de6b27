import { describe, expect, test } from 'vitest';
import { ConsulError } from '../../../shared/errors.ts';
import { DIRECTION_STATUS, GENERATION_HEADER, PLACED_HEADER } from '../../../shared/http/virtual-agent.ts';
import { simulatedEnv } from '../../../shared/testing/simulated-env.ts';
import { CLIENT_ADDRESS_HEADER } from '../../http/headers.ts';
import { headerOf, textResponse } from '../../http/message.ts';
import { kindOf } from '../../http/request-kind.ts';
import { NodePool } from '../../upstream/node-pool.ts';
import { internalRead } from '../../upstream/request.ts';
import { Heartbeats } from './heartbeats.ts';
import { withoutServers } from './unresolved.ts';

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

describe('without servers', () => {
  const [A, B] = ['192.0.2.1', '192.0.2.2'];
  const SHARED = { a: ['up'], b: [`up@${B}`], c: [] };

  /** @param direction what the leader has told B before the outage, if anything */
  async function outage(held, direction = undefined) {
    const env = simulatedEnv(1);
    const ids = structuredClone(held);
    const pool = new NodePool([], env.random);
    pool.apply(
      Object.keys(ids).map((name) => ({ name, url: name, role: 'client', isAlive: true, level: 11 })),
      0,
    );
    let isOutage = false;
    const poller = {
      isDegraded: () => isOutage,
      isOutage: () => isOutage,
      hasLeader: () => !isOutage,
      backend: () => ({ kind: 'proconsul' }),
      named: (headers) => headers,
      sharedCheckMs: () => -Infinity,
    };
    const sendTo = async ({ name }, { target }) => {
      if (ids[name] === undefined) throw new ConsulError('refused', 503, 'down', { applied: 'no' });
      const id = decodeURIComponent(target.replace(/^.*\/|\?.*/g, ''));
      return textResponse(ids[name].includes(id) ? 200 : 404, '', ['Reached', `${name} ${id}`]);
    };
    const context = { ...env, pool, poller, sendTo, settings: { retryDeadlineMs: 0 } };
    const heartbeats = new Heartbeats(context, async () =>
      textResponse(DIRECTION_STATUS, JSON.stringify({ ...direction, Subject: '' })),
    );
    const requestOf = (method, target, caller) => ({
      ...internalRead(target, [CLIENT_ADDRESS_HEADER, caller]),
      method,
      kind: kindOf(method, target),
    });
    const reached = ({ headers, status }) => headerOf(headers, 'reached') ?? status;
    const beat = async (caller) =>
      reached(
        await heartbeats.send(requestOf('PUT', '/v1/agent/check/fail/up?note=a', caller), 'check', 'up'),
      );
    const read = async (path, caller) => {
      const request = requestOf('GET', `/v1/agent/${path}/up`, caller);
      return reached((await withoutServers(context, request, { kind: 'service', id: 'up' })).response);
    };
    if (direction !== undefined) await beat(B);
    isOutage = true;
    return { beat, ids, read };
  }

  test("a request for a shared ID reaches its host's instance", async () => {
    const { beat, ids, read } = await outage(SHARED);
    for (const path of ['service', 'health/service/id'])
      expect([await read(path, A), await read(path, B)]).toEqual(['a up', `b up@${B}`]);
    for (let i = 0; i < 2; i++) expect([await beat(A), await beat(B)]).toEqual(['a up', `b up@${B}`]);
    ids.b = undefined;
    expect(await beat(B)).toBe(503);
  });

  test.each([
    ['does not respond', undefined],
    ['has lost it', []],
  ])('a known stored ID is the only one to look for if its agent %s', async (_, left) => {
    const direction = { Agents: [{ Name: 'b', Generation: 7 }], ID: 'up@host' };
    const { beat, ids } = await outage({ ...SHARED, b: ['up@host'] }, direction);
    ids.b = left;
    expect([await beat(B), await beat(B)]).toEqual([503, 503]);
    ids.c = ['up@host'];
    expect([await beat(B), await beat(B)]).toEqual(['c up@host', 'c up@host']);
  });

  test("an agent's own check is not looked for at other agents", async () => {
    const { beat, ids } = await outage({ a: ['up'], b: ['up'] }, { Agents: [{ Name: 'b' }] });
    ids.b = undefined;
    expect(await beat(B)).toBe(503);
  });

  test("an agent that is down does not stop other agents' heartbeats", async () => {
    expect(await (await outage({ a: ['up'], b: undefined })).beat(B)).toBe('a up');
  });
});
