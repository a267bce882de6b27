import { describe, expect, test } from 'vitest';
import { nextStep, type Pace, START } from './pace.ts';

const response = (index?: number, length = 0) => ({ kind: 'answer', index, length }) as const;

describe('after a response', () => {
  test('blocks on the response index', () => {
    expect(nextStep(START, response(7), 0).pace).toEqual({ index: 7, failures: 0 });
    expect(nextStep({ index: 7, failures: 0 }, response(7), 0).pace.index).toBe(7);
  });

  test('resets the index if it went backwards', () => {
    expect(nextStep({ index: 70, failures: 0 }, response(3), 0).pace.index).toBe(0);
  });

  test('delays the next request, so that constant changes do not keep the browser busy', () => {
    expect(nextStep(START, response(7), 0).delayMs).toBeGreaterThanOrEqual(100);
    expect(nextStep(START, response(7, 1_000_000), 0).delayMs).toBeGreaterThanOrEqual(2000);
  });

  test('polls if there is no index', () => {
    expect(nextStep({ index: 7, failures: 2 }, response(), 0)).toEqual({ pace: START, delayMs: 10_000 });
  });
});

describe('after a failure', () => {
  test('doubles the delay up to 30 s and resets the index', () => {
    let pace: Pace = { index: 7, failures: 0 };
    const delays: number[] = [];
    for (let i = 0; i < 8; i++) {
      const step = nextStep(pace, { kind: 'failure' }, 0);
      pace = step.pace;
      delays.push(step.delayMs);
    }
    expect(delays).toEqual([1000, 2000, 4000, 8000, 16_000, 30_000, 30_000, 30_000]);
    expect(pace).toEqual({ index: 0, failures: 8 });
    expect(nextStep(pace, response(9), 0).pace).toEqual({ index: 9, failures: 0 });
  });

  test('applies jitter of up to half the delay', () => {
    expect(nextStep({ index: 0, failures: 3 }, { kind: 'failure' }, 0.5).delayMs).toBe(6000);
    expect(nextStep({ index: 0, failures: 3 }, { kind: 'failure' }, 0.999).delayMs).toBeGreaterThan(4000);
  });

  test('does not overflow the delay', () => {
    expect(nextStep({ index: 0, failures: 1e6 }, { kind: 'failure' }, 0).delayMs).toBe(30_000);
  });
});
