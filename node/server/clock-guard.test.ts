import { expect, test } from 'vitest';
import { silentLogger } from '../../shared/log.ts';
import { SimulatedClock } from '../../shared/testing/simulated-env.ts';
import { ClockGuard, JUMP_HOLD_MS, START_HOLD_MS } from './clock-guard.ts';

const DAY_MS = 86_400_000;

function setUp(voters = []) {
  const clock = new SimulatedClock();
  const guard = new ClockGuard(clock, silentLogger, () => voters);
  const hear = (id, aheadMs, isSteady = true) =>
    guard.heard(id, { wallMs: clock.nowMs() + aheadMs, isSteady }, clock.monotonicMs());
  return { clock, hear, isTrusted: (createdMs) => guard.trustedNowMs(createdMs) === clock.nowMs() };
}

test('after its start, a sole server trusts only the dates that it wrote itself', () => {
  const { clock, isTrusted } = setUp();
  const startMs = clock.nowMs();
  clock.advance(START_HOLD_MS - 1);
  expect([isTrusted(startMs - 1), isTrusted(startMs)]).toEqual([false, true]);
  clock.advance(1);
  expect(isTrusted()).toBe(true);
});

test.each([DAY_MS, -DAY_MS])('a jump of %d ms is distrusted until it is undone or has lasted', (ms) => {
  const { clock, isTrusted } = setUp();
  clock.advance(START_HOLD_MS);
  for (const step of [ms, -ms, ms]) {
    clock.jump(step);
    expect(isTrusted()).toBe(step !== ms);
  }
  clock.advance(JUMP_HOLD_MS - 1);
  expect(isTrusted()).toBe(false);
  clock.advance(1);
  expect(isTrusted()).toBe(true);
});

test('a quorum of the voters must have agreed recently', () => {
  const { clock, hear, isTrusted } = setUp(['b', 'c']);
  hear('b', DAY_MS);
  hear('c', -DAY_MS);
  hear('non-voter', 0);
  expect(isTrusted()).toBe(false);
  hear('c', 2000);
  expect(isTrusted()).toBe(true);
  clock.advance(60_000);
  expect(isTrusted()).toBe(false);
});

test('only a server that has not jumped confirms a jump', () => {
  const { clock, hear, isTrusted } = setUp(['b', 'c']);
  hear('c', 0);
  clock.jump(DAY_MS);
  hear('b', 0, false);
  expect(isTrusted()).toBe(false);
  hear('c', 0);
  expect(isTrusted()).toBe(true);
});
