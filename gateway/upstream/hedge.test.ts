import { beforeEach, describe, expect, test } from 'vitest';
import { Cancellation } from '../../shared/async/cancellation.ts';
import { TokenBucket } from '../../shared/async/token-bucket.ts';
import { type SimulatedEnv, simulatedEnv } from '../../shared/testing/simulated-env.ts';
import { createCounters } from '../counters.ts';
import { EMPTY, type UpstreamResponse } from '../http/message.ts';
import type { Attempt } from './attempt.ts';
import { hedging } from './hedge.ts';
import { RecentLatencies, SlowAgents } from './latencies.ts';
import { NodePool } from './node-pool.ts';
import { type Dispatch, internalRead } from './request.ts';

let env: SimulatedEnv;
let events: string[];
beforeEach(() => {
  env = simulatedEnv(1);
  events = [];
});

interface FakeAgent {
  readonly afterMs: number;
  readonly status?: number;
}

/**
 * Runs a stale read that starts at agent `a`, with a recent latency of 10 ms.
 * @returns the status and the responding agent
 */
async function run(
  agents: Readonly<Record<string, FakeAgent>>,
  cancel = new Cancellation(),
): Promise<string> {
  const pool = new NodePool(Object.keys(agents), env.random);
  const latencies = new RecentLatencies();
  for (let i = 0; i < 64; i++) latencies.record(10);
  const counters = createCounters();
  const dispatch: Dispatch<Attempt> = ({ node, cancel: ownCancel }) =>
    new Promise((resolve, reject) => {
      const { afterMs = 0, status = 200 } = agents[node.url] ?? {};
      events.push(`ask ${node.url}`);
      const timer = env.clock.setTimer(afterMs, () =>
        resolve({ status, headers: [node.url], body: EMPTY } satisfies UpstreamResponse),
      );
      ownCancel.add(() => {
        timer.cancel();
        events.push(`cancel ${node.url}`);
        reject(new Error('cancelled'));
      });
    });
  const budget = new TokenBucket({ perSecond: 1, burst: 10 });
  const known = { pool, latencies, budget, counters, clock: env.clock };
  const read = hedging(known)(dispatch);
  const node = pool.nodes()[0];
  if (node === undefined) throw new Error('no agents');
  const outcome = read({ ...internalRead('/v1/kv/a?stale', [], cancel), node }).then(
    ({ status, headers }) => `${status} ${headers[0]}`,
    (error: Error) => error.message,
  );
  await env.clock.advanceAsync(1000);
  for (const event of ['sent', 'won']) if (counters.hedges.get(event) > 0) events.push(event);
  return outcome;
}

describe('a hedged read', () => {
  test('sends no second request if the first is fast', async () => {
    expect(await run({ a: { afterMs: 9 }, b: { afterMs: 1 } })).toBe('200 a');
    expect(events).toEqual(['ask a']);
  });

  test('sends a second request if the first is slow, and uses the earlier response', async () => {
    expect(await run({ a: { afterMs: 100 }, b: { afterMs: 5 } })).toBe('200 b');
    expect(events).toEqual(['ask a', 'ask b', 'cancel a', 'sent', 'won']);
    events = [];
    expect(await run({ a: { afterMs: 12 }, b: { afterMs: 50 } })).toBe('200 a');
    expect(events).toEqual(['ask a', 'ask b', 'cancel b', 'sent']);
  });

  test('waits for the other when one fails', async () => {
    expect(await run({ a: { afterMs: 50 }, b: { afterMs: 5, status: 500 } })).toBe('200 a');
    expect(await run({ a: { afterMs: 12, status: 500 }, b: { afterMs: 50 } })).toBe('200 b');
    expect(await run({ a: { afterMs: 12, status: 500 }, b: { afterMs: 50, status: 503 } })).toBe('503 b');
    expect(await run({ a: { afterMs: 5, status: 500 }, b: { afterMs: 50 } })).toBe('500 a');
  });

  test('waits for the first request when there is no other agent', async () => {
    expect(await run({ a: { afterMs: 100 } })).toBe('200 a');
    expect(events).toEqual(['ask a']);
  });

  test('is cancelled with its caller', async () => {
    const cancel = new Cancellation();
    env.clock.setTimer(20, () => cancel.cancel());
    expect(await run({ a: { afterMs: 100 }, b: { afterMs: 100 } }, cancel)).toBe('cancelled');
    expect(events).toEqual(['ask a', 'ask b', 'cancel a', 'cancel b', 'sent']);
  });
});

test('p95 tracks recent latencies once there are enough samples', () => {
  const latencies = new RecentLatencies();
  for (let i = 0; i < 63; i++) latencies.record(1);
  expect(latencies.p95Ms).toBeUndefined();
  for (let i = 0; i < 193; i++) latencies.record(i % 10 === 0 ? 20 : 1);
  expect(latencies.p95Ms).toBe(20);
  for (let i = 0; i < 256; i++) latencies.record(i);
  expect(latencies.p95Ms).toBe(243);
});

describe('slow agents', () => {
  const outliersOf = (latencyOf: Readonly<Record<string, number>>, rounds = 200) => {
    const agents = new SlowAgents<string>();
    const found = new Set<string>();
    for (let i = 0; i < rounds; i++)
      for (const [name, ms] of Object.entries(latencyOf)) {
        const slow = agents.record(name, ms);
        if (slow !== undefined) found.add(slow);
      }
    return [...found];
  };

  test('are far above the median of at least three agents', () => {
    expect(outliersOf({ a: 2, b: 3, c: 80 })).toEqual(['c']);
    expect(outliersOf({ a: 2, b: 3, c: 40 })).toEqual([]);
    expect(outliersOf({ a: 100, b: 120, c: 400 })).toEqual([]);
    expect(outliersOf({ a: 2, c: 800 })).toEqual([]);
    expect(outliersOf({ a: 2, b: 3, c: 80 }, 10)).toEqual([]);
  });
});
