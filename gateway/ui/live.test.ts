import { beforeEach, describe, expect, test } from 'vitest';
import { simulatedEnv } from '../../shared/testing/simulated-env.ts';
import { ApiError, type ApiRequest, type ApiResponse } from './api.ts';
import { type Live, watchLive } from './live.ts';

interface PendingRequest {
  readonly request: ApiRequest;
  respond(text: string, index?: number): Promise<void>;
  fail(error: ApiError): Promise<void>;
}

let env: ReturnType<typeof simulatedEnv>;
let requests: PendingRequest[];
let draws: number;
let isVisible: boolean;
let mayWait: boolean;
let changeVisibility: () => void;

beforeEach(() => {
  env = simulatedEnv(1);
  requests = [];
  draws = 0;
  isVisible = true;
  mayWait = true;
});

const settled = async () => {
  for (let turn = 0; turn < 5; turn++) await Promise.resolve();
};

function watch(): Live<string> {
  return watchLive({
    request: { path: '/v1/x', query: { dc: 'dc1' } },
    read: ({ text }) => text,
    call: (request) =>
      new Promise<ApiResponse>((resolve, reject) => {
        requests.push({
          request,
          respond: (text, index) => {
            resolve({ isFound: true, text, index, isLeaderKnown: true, isPartial: false });
            return settled();
          },
          fail: (error) => {
            reject(error);
            return settled();
          },
        });
      }),
    onChange: () => draws++,
    pollMs: () => (mayWait ? undefined : 10_000),
    env,
    isVisible: () => isVisible,
    onVisibility: (changed) => {
      changeVisibility = changed;
      return () => undefined;
    },
  });
}

const last = () => requests.at(-1) as PendingRequest;

describe('a watch', () => {
  test('sends a request immediately, then blocks on the response index', async () => {
    const live = watch();
    expect(last().request.query).toEqual({ dc: 'dc1' });
    await last().respond('one', 7);
    expect([live.value, draws]).toEqual(['one', 1]);
    await env.clock.advanceAsync(1000);
    expect(last().request.query).toEqual({ dc: 'dc1', index: 7, wait: '55s' });
    await last().respond('two', 8);
    expect(live.value).toBe('two');
  });

  test('shows a change that came without a new index', async () => {
    const live = watch();
    await last().respond('one', 7);
    await env.clock.advanceAsync(1000);
    await last().respond('two', 7);
    expect(live.value).toBe('two');
  });

  test('polls if blocking is not allowed', async () => {
    mayWait = false;
    watch();
    await last().respond('one', 7);
    await env.clock.advanceAsync(5000);
    expect(requests).toHaveLength(1);
    await env.clock.advanceAsync(6000);
    expect([requests.length, last().request.query]).toEqual([2, { dc: 'dc1' }]);
  });

  test('keeps its value after a failure and reports the retry time', async () => {
    const live = watch();
    await last().respond('one', 7);
    await env.clock.advanceAsync(1000);
    await last().fail(new ApiError(500, 'No cluster leader'));
    expect([live.value, live.error?.message]).toEqual(['one', 'No cluster leader']);
    expect((live.retryAtMs ?? 0) - env.clock.monotonicMs()).toBeGreaterThan(0);
    await env.clock.advanceAsync(1000);
    expect(last().request.query).toEqual({ dc: 'dc1' });
    await last().respond('one', 7);
    expect(live.error).toBeUndefined();
  });

  test('resets an index that went backwards', async () => {
    watch();
    await last().respond('one', 70);
    await env.clock.advanceAsync(1000);
    await last().respond('restored', 3);
    await env.clock.advanceAsync(1000);
    expect([requests.length, last().request.query]).toEqual([3, { dc: 'dc1' }]);
  });

  test.each([
    ['a small response', 'x', 7, 250],
    ['a large response', 'x'.repeat(1_000_000), 7, 2250],
    ['a response without an index', 'x', undefined, 10_000],
  ])('delays the next request after %s', async (_name, text, index, delayMs) => {
    watch();
    await last().respond(text, index);
    await env.clock.advanceAsync(delayMs - 1);
    expect(requests).toHaveLength(1);
    await env.clock.advanceAsync(2);
    expect(requests).toHaveLength(2);
  });

  test('doubles the retry delay up to 30 s, less up to half as jitter, until a request succeeds', async () => {
    const live = watch();
    const expectRetryAfter = async (fullMs: number) => {
      await last().fail(new ApiError(0, 'Failed to fetch'));
      const delayMs = (live.retryAtMs ?? 0) - env.clock.monotonicMs();
      expect(delayMs).toBeGreaterThan(fullMs / 2);
      expect(delayMs).toBeLessThan(fullMs);
      await env.clock.advanceAsync(fullMs);
    };
    for (const fullMs of [1000, 2000, 4000, 8000, 16_000, 30_000, 30_000]) await expectRetryAfter(fullMs);
    await last().respond('one', 7);
    await env.clock.advanceAsync(1000);
    await expectRetryAfter(1000);
  });

  test('pauses while the tab is hidden and refreshes when it becomes visible', async () => {
    watch();
    await last().respond('one', 7);
    await env.clock.advanceAsync(1000);
    isVisible = false;
    changeVisibility();
    expect(last().request.signal?.aborted).toBe(true);
    await env.clock.advanceAsync(600_000);
    expect(requests).toHaveLength(2);
    isVisible = true;
    changeVisibility();
    expect(requests).toHaveLength(3);
    expect(last().request.query).toEqual({ dc: 'dc1' });
  });

  test('ignores the response to a superseded request', async () => {
    const live = watch();
    const first = last();
    live.refresh();
    await last().respond('new', 9);
    await first.respond('old', 8);
    expect(live.value).toBe('new');
  });

  test('stops when closed', async () => {
    const live = watch();
    live.close();
    await last().respond('late', 9);
    live.refresh();
    await env.clock.advanceAsync(600_000);
    expect([requests.length, live.value, draws]).toEqual([1, undefined, 0]);
  });
});
