import { describe, expect, test } from 'vitest';
import { simulatedEnv } from '../../shared/testing/simulated-env.ts';
import { limitHandshakes } from './agent-connections.ts';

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

/**
 * An agent that serves handshakes in order, behind a link.
 * @returns a function that opens connections at once, and returns how long the slowest one and all of them took
 */
function agentBehind(linkMs: () => number, cpuMs: number, distanceMs = 0) {
  const { clock } = simulatedEnv(1);
  let freeMs = 0;
  let slowestMs = 0;
  const connect = limitHandshakes(
    (_, callback) => {
      const nowMs = clock.monotonicMs();
      freeMs = Math.max(freeMs, nowMs) + cpuMs;
      const tookMs = freeMs + linkMs() - nowMs;
      slowestMs = Math.max(slowestMs, tookMs);
      clock.setTimer(tookMs, () => callback(null, {}));
    },
    clock,
    () => distanceMs,
  );
  return (count: number) => {
    const startMs = clock.monotonicMs();
    const endsMs: number[] = [];
    for (let i = 0; i < count; i++) connect({}, () => endsMs.push(clock.monotonicMs()));
    clock.advance(3_600_000);
    expect(endsMs.length).toBe(count);
    return { slowestMs, allMs: Math.max(...endsMs) - startMs };
  };
}

const simulate = (count: number, linkMs: number, cpuMs: number) => agentBehind(() => linkMs, cpuMs)(count);

test('an earlier quick handshake does not slow a burst', () => {
  let linkMs = 140;
  const open = agentBehind(() => linkMs, 1);
  open(1);
  linkMs = 300;
  expect(open(1000).allMs).toBeLessThan(10 * 300);
});

test("a link's jitter does not count as the agent's queue", () => {
  const { random } = simulatedEnv(1);
  expect(agentBehind(() => 100 + 300 * random.next(), 1)(1000).allMs).toBeLessThan(10 * 300);
});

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

describe('with a measured round trip, of which a handshake takes two', () => {
  const distant = (roundTripMs, cpuMs) => agentBehind(() => 2 * roundTripMs, cpuMs, roundTripMs);

  test.each([100, 300, 450, 1000])(
    '120 handshakes at %i ms take at most twice as long as without a limit',
    (roundTripMs) => {
      const open = distant(roundTripMs, 2);
      for (let burst = 0; burst < 2; burst++)
        expect(open(120).allMs).toBeLessThanOrEqual(2 * (2 * roundTripMs + 120 * 2));
    },
  );

  test.each(
    [100, 450, 1000].flatMap((roundTripMs) => [1, 5, 20, 80, 200].map((cpuMs) => [roundTripMs, cpuMs])),
  )('no handshake times out with %i ms of round trip and %i ms at the agent', (roundTripMs, cpuMs) => {
    expect(distant(roundTripMs, cpuMs)(2000).slowestMs).toBeLessThan(2000 + 2 * roundTripMs);
  });

  test('a lost SYN does not make a busy agent look distant', () => {
    expect(agentBehind(() => 1000, 80, 1000)(200).slowestMs).toBeLessThan(2000);
  });
});
