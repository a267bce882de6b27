import { expect, test } from 'vitest';
import { simulatedEnv } from '../../shared/testing/simulated-env.ts';
import { type Blocking, follow } from './follow.ts';

/** Runs `follow` against scripted responses: an index, or undefined for a failure. */
function following(responses: readonly (number | undefined)[]) {
  const env = simulatedEnv(1);
  const requests: string[] = [];
  const received: number[] = [];
  const left = [...responses];
  const controller = new AbortController();
  const ended = follow(env, controller.signal, {
    waitMs: 1000,
    gatherMs: 10,
    async query({ minIndex }: Blocking) {
      requests.push(`${minIndex} at ${Math.round(env.clock.monotonicMs())}`);
      if (left.length === 0) return new Promise<never>(() => undefined);
      const index = left.shift();
      if (index === undefined) throw new Error('no');
      return { meta: { index } };
    },
    onReply: ({ meta }) => received.push(meta.index),
    failed: (_, failures) => received.push(-failures),
  });
  return { env, asked: requests, learnt: received, controller, ended };
}

test('blocks on the last index and resets it if it decreases', async () => {
  const { env, asked, learnt } = following([5, 9, 3]);
  await env.clock.advanceAsync(100);
  expect(asked).toEqual(['0 at 0', '5 at 10', '9 at 20', '0 at 30']);
  expect(learnt).toEqual([5, 9, 3]);
});

test('polls a server that does not block once a second', async () => {
  const { env, asked } = following([5, 5, 5]);
  await env.clock.advanceAsync(5000);
  expect(asked).toEqual(['0 at 0', '5 at 10', '5 at 1010', '5 at 2010']);
});

test('backs off exponentially and resets after a response', async () => {
  const { env, asked, learnt } = following([...Array.from({ length: 8 }, () => undefined), 7, undefined]);
  await env.clock.advanceAsync(120_000);
  expect(learnt).toEqual([-1, -2, -3, -4, -5, -6, -7, -8, 7, -1]);
  const times = asked.map((text) => Number(text.split(' ').at(-1)));
  const pauses = times.slice(1).map((time, i) => time - (times[i] ?? 0));
  for (const [i, pause] of pauses.slice(0, 8).entries()) {
    const usual = Math.min(6000, 500 * 2 ** i);
    expect(pause).toBeGreaterThanOrEqual(usual / 2 - 1);
    expect(pause).toBeLessThanOrEqual(usual * 1.5 + 1);
  }
  expect(pauses.at(-1)).toBeLessThanOrEqual(751);
  expect(asked.every((text) => text.startsWith('0 ') || text.startsWith('7 '))).toBe(true);
});

test('stops on abort, even during backoff', async () => {
  const { env, asked, controller, ended } = following([undefined]);
  await env.clock.advanceAsync(0);
  controller.abort();
  await ended;
  await env.clock.advanceAsync(60_000);
  expect(asked).toHaveLength(1);
  expect(env.clock.nextDueMs()).toBeUndefined();
});
