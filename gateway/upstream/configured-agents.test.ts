import { describe, expect, test } from 'vitest';
import { scriptedPool } from '../testing/scripted-pool.ts';
import { isUsable } from './node-pool.ts';

describe.each([
  ['a process', true],
  ['a Worker', false],
])('with a configured agent that has never responded, %s', (_, isLongRunning) => {
  async function setUp() {
    const delaysMs = { s1: 1, s2: 1, gone: Number.POSITIVE_INFINITY };
    const gateway = scriptedPool({ isLongRunning, delaysMs, variables: { GATEWAY_DISCOVERY: 'false' } });
    const request = (path, init) => gateway.settled(gateway.app.request(path, init));
    await gateway.settled(gateway.poller.refresh());
    /** Reads twice a second. Returns the agents that were asked, and the longest wait. */
    const read = async (seconds) => {
      gateway.sent.length = 0;
      let longestMs = 0;
      for (let i = 0; i < 2 * seconds; i++) {
        const startMs = gateway.clock.monotonicMs();
        expect((await request(`/v1/kv/${i}?stale`)).status).toBe(200);
        longestMs = Math.max(longestMs, gateway.clock.monotonicMs() - startMs);
        await gateway.pass(500);
      }
      const reads = gateway.sent.filter(({ target }) => target.startsWith('/v1/kv/'));
      return { asked: [...new Set(reads.map(({ name }) => name))].sort(), longestMs };
    };
    const missing = async () =>
      (await request('/v1/agent/reload', { method: 'PUT' })).headers.get('X-Proconsul-Missing-Agents');
    return { ...gateway, delaysMs, missing, read };
  }

  test('sends it no read', async () => {
    const { asked, longestMs } = await (await setUp()).read(30);
    // A Worker's request may wait for the next check of the agent.
    expect.soft(longestMs).toBeLessThan(isLongRunning ? 100 : 3100);
    expect(asked).toEqual(['s1', 's2']);
  });

  test('names it in the response to a command, also once it is ejected', async () => {
    const { clock, missing, pool } = await setUp();
    expect(await missing()).toMatch(/^(http:\/\/gone|\*)$/);
    pool.note(pool.byUrl('http://gone'), 'broken', clock.monotonicMs());
    expect(await missing()).toMatch(/^(http:\/\/gone|\*)$/);
  });

  test('prefers an ejected agent to it', async () => {
    const { clock, pool } = await setUp();
    const nowMs = clock.monotonicMs();
    for (const name of ['s1', 's2']) pool.note(pool.byUrl(`http://${name}`), 'broken', nowMs);
    expect(pool.pick({ kind: 'any' }, new Set(), nowMs, Number.POSITIVE_INFINITY).name).toMatch(/^s/);
  });

  test('uses it once a listing names it', async () => {
    const { clock, pool } = await setUp();
    const agent = { url: 'http://gone', name: 'gone', role: 'server', isAlive: true, isLeader: false };
    pool.apply([agent], clock.monotonicMs());
    expect(isUsable(pool.byUrl(agent.url), clock.monotonicMs())).toBe(true);
  });

  test('uses it once it responds', async () => {
    const { delaysMs, missing, read } = await setUp();
    await read(5);
    delaysMs.gone = 1;
    await read(12);
    expect(await missing()).toBeNull();
    expect((await read(10)).asked).toEqual(['gone', 's1', 's2']);
  });
});
