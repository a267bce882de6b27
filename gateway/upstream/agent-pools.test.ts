import { expect, test } from 'vitest';
import { simulatedEnv } from '../../shared/testing/simulated-env.ts';
import { limitHandshakes } from './agent-pools.ts';

function connectMany(count: number) {
  const inProgress: ((error: Error | null, socket: unknown) => void)[] = [];
  const outcomes: string[] = [];
  const { clock } = simulatedEnv(1);
  const connect = limitHandshakes((_, callback) => void inProgress.push(callback), clock);
  for (let i = 0; i < count; i++) connect({}, (error) => outcomes.push(error?.message ?? 'connected'));
  return { clock, inProgress, outcomes };
}

test('slow handshakes take turns', () => {
  const { clock, inProgress, outcomes } = connectMany(100);
  while (inProgress.length > 0) {
    clock.advance(1900);
    expect(inProgress.length).toBeLessThanOrEqual(8);
    inProgress.shift()?.(null, {});
  }
  expect(outcomes).toEqual(Array(100).fill('connected'));
});

test('the queue does not wait for one timeout after another', () => {
  const { inProgress, outcomes } = connectMany(100);
  for (const end of inProgress.splice(0)) end(new Error('timeout'), null);
  expect([inProgress, outcomes]).toEqual([[], Array(100).fill('timeout')]);
});

/** An agent that serves handshakes in order, behind a link. @returns how long the slowest one and all of them took */
function simulate(count: number, linkMs: number, cpuMs: number) {
  const { clock } = simulatedEnv(1);
  const startMs = clock.monotonicMs();
  const took = { slowestMs: 0, allMs: 0, connected: 0 };
  let freeMs = startMs;
  const connect = limitHandshakes((_, callback) => {
    const nowMs = clock.monotonicMs();
    freeMs = Math.max(freeMs, nowMs) + cpuMs;
    took.slowestMs = Math.max(took.slowestMs, freeMs + linkMs - nowMs);
    clock.setTimer(freeMs + linkMs - nowMs, () => callback(null, {}));
  }, clock);
  for (let i = 0; i < count; i++)
    connect({}, () =>
      Object.assign(took, { allMs: clock.monotonicMs() - startMs, connected: took.connected + 1 }),
    );
  clock.advance(3_600_000);
  expect(took.connected).toBe(count);
  return took;
}

test('a long link costs a round of handshakes per doubling', () => {
  expect(simulate(120, 300, 1).allMs).toBeLessThan(6 * 300);
  expect(simulate(1000, 300, 1).allMs).toBeLessThan(10 * 300);
});

test('without a long link, more handshakes would only queue at the agent', () => {
  expect(simulate(1000, 1, 5).slowestMs).toBeLessThan(100);
});

test.each([0, 80, 300].flatMap((linkMs) => [1, 5, 20, 80, 200].map((cpuMs) => [linkMs, cpuMs])))(
  'no handshake times out with %i ms on the link and %i ms at the agent',
  (linkMs, cpuMs) => {
    expect(simulate(2000, linkMs, cpuMs).slowestMs).toBeLessThan(2000);
  },
);
