/** Scripted Consul agents, on simulated time. */

import { describe, expect, test } from 'vitest';
import { silentLogger } from '../../shared/log.ts';
import { simulatedEnv } from '../../shared/testing/simulated-env.ts';
import { createMemoryState } from '../cache/store.ts';
import { textOf, textResponse, type UpstreamResponse } from '../http/message.ts';
import { createServices } from '../services.ts';
import { testSettings } from '../testing/harness.ts';
import { POOL_PATH } from './pool-listing.ts';
import { internalRead } from './request.ts';
import { type Transport, UpstreamError } from './transport.ts';

/** A client that is `cut off` holds whatever needs a server, and keeps serving what it has streamed. */
type State = 'up' | 'cut off' | 'frozen';

const NAMES = ['s1', 's2', 'c1', 'c2'];
const STREAMED = ['X-Consul-Knownleader', 'false', 'X-Consul-Query-Backend', 'streaming'];

describe.each([
  ['Node.js', true],
  ['Workers', false],
])('on %s', (_, isLongRunning) => {
  async function setUp() {
    const env = simulatedEnv(1);
    const states = new Map<string, State>();
    const cluster = { leader: 's2' };
    const reads: string[] = [];
    const respond = (name: string, target: string): UpstreamResponse | undefined => {
      if (states.get(name) === 'frozen') return undefined;
      if (target === POOL_PATH) return textResponse(404, '');
      if (target.startsWith('/v1/health/')) {
        reads.push(name);
        return textResponse(200, name, STREAMED);
      }
      if (states.get(name) === 'cut off') return undefined;
      if (target.startsWith('/v1/status/leader'))
        return textResponse(200, `"10.0.0.1:830${cluster.leader[1]}"`);
      const Member = { Addr: '10.0.0.1', Tags: { port: `830${name[1]}` } };
      return textResponse(
        200,
        JSON.stringify({ Config: { NodeName: name, Server: name[0] === 's' }, Member }),
      );
    };
    const transport: Transport = {
      send: (url, { target, timeoutMs }) =>
        new Promise((resolve, reject) => {
          const response = respond(new URL(url).hostname, target);
          if (response !== undefined) env.clock.setTimer(1, () => resolve(response));
          else env.clock.setTimer(timeoutMs, () => reject(new UpstreamError('timeout', 'timeout')));
        }),
      forget: () => undefined,
      close: async () => undefined,
    };
    const { live, pool, poller } = createServices({
      settings: testSettings(
        NAMES.map((name) => `http://${name}`),
        { pollMs: 1000 },
      ),
      transport,
      sharedState: createMemoryState(1e6, () => env.clock.monotonicMs()),
      isLongRunning,
      env,
      logger: silentLogger,
    });
    /** @returns how long the last refresh took */
    const poll = async (times = 1): Promise<number> => {
      let tookMs = 0;
      for (let i = 0; i < times; i++) {
        const startMs = env.clock.monotonicMs();
        void poller.refresh().then(() => {
          tookMs = env.clock.monotonicMs() - startMs;
        });
        await env.clock.advanceAsync(2500);
      }
      return tookMs;
    };
    /** @returns the agents whose responses the callers received */
    const read = async (): Promise<string[]> => {
      const pending = Array.from({ length: 20 }, (_, i) =>
        live(internalRead(`/v1/health/service/${i}?stale`, [])),
      );
      await env.clock.advanceAsync(50);
      return [...new Set((await Promise.all(pending)).map(textOf))].sort();
    };
    await poll();
    return { cluster, poll, pool, read, reads, states };
  }

  test('the leader is found behind a host name, among servers on one host', async () => {
    const { pool } = await setUp();
    expect(pool.lastKnownLeader()?.name).toBe('s2');
  });

  test('a frozen agent keeps its name and role, and does not hold up later listings', async () => {
    const { cluster, poll, pool, states } = await setUp();
    states.set('c2', 'frozen');
    await poll(2);
    cluster.leader = 's1';
    expect(await poll()).toBeLessThan(400);
    expect(pool.dead()).toMatchObject([{ name: 'c2', role: 'client' }]);
    expect(pool.lastKnownLeader()?.name).toBe('s1');
    states.delete('c2');
    await poll(2);
    expect(pool.dead()).toEqual([]);
  });

  test('a streamed response is not repeated at the leader', async () => {
    const { read, reads } = await setUp();
    expect(await read()).toEqual(['c1', 'c2', 's1', 's2']);
    expect(reads).toHaveLength(20);
  });

  test('a client that is cut off keeps its services, and gets no reads or new services', async () => {
    const { poll, pool, read, states } = await setUp();
    states.set('c1', 'cut off');
    await poll(2);
    expect(await read()).not.toContain('c1');
    expect([pool.dead(), pool.owners(0).map(({ name }) => name)]).toEqual([[], ['c2']]);
  });
});
