/** Scripted agents that, like those of 0.4.0 and Consul, hold their blocking queries after losing the leader. */

import { expect, test } from 'vitest';
import { silentLogger } from '../../shared/log.ts';
import { simulatedEnv } from '../../shared/testing/simulated-env.ts';
import { createMemoryState } from '../cache/store.ts';
import { textOf, textResponse, type UpstreamResponse } from '../http/message.ts';
import { createServices } from '../services.ts';
import { testSettings } from '../testing/harness.ts';
import { POOL_PATH } from './pool-listing.ts';
import { internalRead } from './request.ts';
import { type Transport, UpstreamError } from './transport.ts';

type State = 'current' | 'cut off' | 'silent';

/** Agents named `s…` are servers. `s1` leads, even if it is not listed. */
async function setUp(names: readonly string[], isLongRunning = true) {
  const env = simulatedEnv(1);
  const states = new Map<string, State>(names.map((name) => [name, 'current']));
  const reads: string[] = [];
  const listing = [...new Set(['s1', ...names])].map((node) => ({
    node,
    role: node.startsWith('s') ? 'server' : 'client',
    status: 'alive',
    httpAddress: states.has(node) ? `http://${node}` : '',
    isLeader: node === 's1',
  }));
  const respond = (name: string, target: string): UpstreamResponse | undefined => {
    const isCurrent = states.get(name) === 'current';
    if (states.get(name) === 'silent') return undefined;
    if (target === POOL_PATH)
      return textResponse(
        200,
        JSON.stringify(listing.map((each) => ({ ...each, isLeader: each.isLeader && isCurrent }))),
      );
    if (target.startsWith('/v1/status/leader')) return textResponse(200, isCurrent ? '"s1:8300"' : '""');
    if (!target.startsWith('/v1/kv/')) return textResponse(200, '[]');
    reads.push(name);
    if (target.includes('index=')) return undefined;
    if (target.includes('new') && !isCurrent) return textResponse(404, 'Query not found');
    return { ...textResponse(200, name), headers: ['X-Consul-Knownleader', String(isCurrent)] };
  };
  const transport: Transport = {
    send: (url, { target, onStart, timeoutMs }) =>
      new Promise((resolve, reject) => {
        const response = respond(new URL(url).hostname, target);
        onStart?.(reject);
        if (response !== undefined) env.clock.setTimer(1, () => resolve(response));
        else env.clock.setTimer(timeoutMs, () => reject(new UpstreamError('timeout', 'timeout')));
      }),
    forget: () => undefined,
    close: async () => undefined,
  };
  const { live, poller } = createServices({
    settings: testSettings([`http://${names[0]}`], { pollMs: 1000 }),
    transport,
    sharedState: createMemoryState(1e6, () => env.clock.monotonicMs()),
    isLongRunning,
    env,
    logger: silentLogger,
  });
  if (isLongRunning) poller.start();
  else void poller.refresh();
  await env.clock.advanceAsync(100);
  let keys = 0;
  const send = (count: number, query: string) =>
    Array.from({ length: count }, () => live(internalRead(`/v1/kv/${keys++}?${query}`, [])));
  /** @returns the agents whose responses the callers received */
  const read = async (withinMs = 50): Promise<string[]> => {
    const served: string[] = [];
    for (const pending of send(20, 'stale')) void pending.then((response) => served.push(textOf(response)));
    await env.clock.advanceAsync(withinMs);
    expect(served).toHaveLength(20);
    return [...new Set(served)].sort();
  };
  return { clock: env.clock, states, reads, send, read };
}

test.each([
  ['a client agent that uses an unreachable server', 'c1', true],
  ['a follower, on Workers', 's2', false],
])(
  'the response of %s is replaced, and the agent is avoided until it recovers',
  async (_, name, isLongRunning) => {
    const { clock, states, reads, read } = await setUp(['s1', name], isLongRunning);
    states.set(name, 'cut off');
    expect(await read()).toEqual(['s1']);
    expect(reads.splice(0)).toContain(name);
    expect(await read()).toEqual(['s1']);
    expect(reads).not.toContain(name);
    states.set(name, 'current');
    await clock.advanceAsync(3000);
    expect(await read()).toContain(name);
  },
);

test("a client agent's 404 without metadata is replaced too", async () => {
  const { clock, states, reads, send } = await setUp(['s1', 'c1']);
  states.set('c1', 'cut off');
  const responses = Promise.all(send(20, 'stale&new'));
  await clock.advanceAsync(50);
  expect(reads).toContain('c1');
  expect(new Set((await responses).map(textOf))).toEqual(new Set(['s1']));
});

test('blocking queries leave a client agent whose server has lost the leader', async () => {
  const { clock, states, reads, send } = await setUp(['c1', 'c2']);
  void send(20, 'stale&index=5');
  await clock.advanceAsync(100);
  const waiting = reads.splice(0).filter((name) => name === 'c1');
  expect(waiting).not.toEqual([]);
  states.set('c1', 'cut off');
  await clock.advanceAsync(2000);
  expect(reads).toEqual(waiting.map(() => 'c2'));
});

test('blocking queries stay where they are while no agent has a leader', async () => {
  const { clock, states, reads, send, read } = await setUp(['s1', 's2', 'c1']);
  void send(20, 'stale&index=5');
  await clock.advanceAsync(100);
  for (const name of states.keys()) states.set(name, 'cut off');
  await clock.advanceAsync(5000);
  expect(reads).toHaveLength(20);
  expect(await read()).toEqual(['c1', 's1', 's2']);
});

test('a follower stays in use if the leader has hung', async () => {
  const { clock, states, reads, send } = await setUp(['s1', 's2']);
  void send(20, 'stale&index=5');
  await clock.advanceAsync(100);
  reads.length = 0;
  states.set('s1', 'silent').set('s2', 'cut off');
  await clock.advanceAsync(5000);
  expect(reads).not.toContain('s1');
});

test('on Workers, blocking queries wait at the leader', async () => {
  const { clock, reads, send } = await setUp(['s1', 's2', 's3'], false);
  void send(20, 'stale&index=5');
  await clock.advanceAsync(100);
  expect(new Set(reads)).toEqual(new Set(['s1']));
});
