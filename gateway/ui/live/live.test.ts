import { beforeEach, describe, expect, test } from 'vitest';
import { COUNTING_OFF } from '../../../shared/consumers/describe.ts';
import { simulatedEnv } from '../../../shared/testing/simulated-env.ts';
import { AbsenceError, ApiError, type ApiRequest, type ApiResponse } from '../api.ts';
import { type Watch, watchLive } from './live.ts';

interface PendingRequest {
  readonly request: ApiRequest;
  respond(text: string, index?: number, more?: Partial<ApiResponse>): Promise<void>;
  fail(error: ApiError): Promise<void>;
}

let env: ReturnType<typeof simulatedEnv>;
let requests: PendingRequest[];
let draws: number;
let isVisible: boolean;
let mayWait: boolean;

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

function watch(initial?: { value: string; currentAtMs: number }): Watch<string> {
  return watchLive({
    initial,
    request: { path: '/v1/x', query: { dc: 'dc1' } },
    read: ({ text }) => text,
    call: (request) =>
      new Promise<ApiResponse>((resolve, reject) => {
        requests.push({
          request,
          respond: (text, index, more) => {
            resolve({ isFound: true, text, index, isLeaderKnown: true, isPartial: false, ...more });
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
  });
}

const last = () => requests.at(-1) as PendingRequest;

describe('a watch', () => {
  test('that is read again replaces its blocking query, but lets a pending read finish first', async () => {
    const live = watch();
    live.reread();
    await last().respond('before', 5);
    expect([requests.length, live.value]).toEqual([1, 'before']);
    await env.clock.advanceAsync(300);
    await last().respond('after', 5);
    await env.clock.advanceAsync(300);
    live.reread();
    expect(requests.map(({ request }) => request.query?.index)).toEqual([undefined, undefined, 5, undefined]);
  });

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

  test.each([new AbsenceError('this needs a later release', 500), new ApiError(400, COUNTING_OFF)])(
    'waits ten minutes after $status $message',
    async (error) => {
      watch();
      await last().fail(error);
      await env.clock.advanceAsync(590_000);
      expect(requests).toHaveLength(1);
      await env.clock.advanceAsync(20_000);
      await last().respond('one', 7);
      await env.clock.advanceAsync(1000);
      expect(requests).toHaveLength(3);
    },
  );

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
    ['a list of 30,000 instances', 'x'.repeat(40_000_000), 7, 15_000],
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
    const live = watch();
    await last().respond('one', 7);
    await env.clock.advanceAsync(1000);
    isVisible = false;
    live.interrupt();
    expect(last().request.signal?.aborted).toBe(true);
    await env.clock.advanceAsync(600_000);
    expect(requests).toHaveLength(2);
    isVisible = true;
    live.interrupt();
    expect(requests).toHaveLength(3);
    expect([last().request.query, live.lag()]).toEqual([{ dc: 'dc1' }, 'paused']);
    await last().respond('one', 7);
    expect(live.lag()).toBeUndefined();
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

describe('a watch is not current', () => {
  test('until a response confirms a cached value', async () => {
    const live = watch({ value: 'cached', currentAtMs: 1 });
    expect([live.value, live.lag(), live.currentAtMs]).toEqual(['cached', 'paused', 1]);
    await last().respond('cached', 7);
    expect([live.lag(), live.currentAtMs]).toEqual([undefined, env.clock.nowMs()]);
  });

  test('once a request hangs for 5 s, however often it is refreshed', async () => {
    const live = watch();
    await env.clock.advanceAsync(4000);
    live.refresh();
    expect(live.lag()).toBeUndefined();
    await env.clock.advanceAsync(1001);
    expect(live.lag()).toBe('late');
  });

  test('once a blocking query outlasts its wait time', async () => {
    const live = watch();
    await last().respond('one', 7);
    await env.clock.advanceAsync(60_000);
    expect(live.lag()).toBeUndefined();
    await env.clock.advanceAsync(5000);
    expect(live.lag()).toBe('late');
  });

  test.each([{ isStale: true }, { isLeaderKnown: false }])('after a response with %j', async (mark) => {
    const live = watch();
    await last().respond('one', 7, { ...mark, ageMs: 9000 });
    expect([live.lag(), live.currentAtMs]).toEqual(['stale', env.clock.nowMs() - 9000]);
    await env.clock.advanceAsync(3000);
    expect([requests.length, last().request.query]).toEqual([2, { dc: 'dc1' }]);
    await last().respond('one', 7);
    expect(live.lag()).toBeUndefined();
  });

  test.each([
    [500, 'rpc error', 'failed', 'failed', 'one'],
    [0, 'Failed to fetch', 'failed', 'failed', 'one'],
    [400, 'Bad request', undefined, 'failed', 'one'],
    [403, 'Permission denied', undefined, undefined, undefined],
  ])('after status %i, unless it shows nothing for good', async (status, text, first, later, value) => {
    const live = watch();
    await last().fail(new ApiError(status, text));
    expect(live.lag()).toBe(first);
    live.refresh();
    await last().respond('one', 7);
    live.refresh();
    await last().fail(new ApiError(status, text));
    expect([live.lag(), live.value]).toEqual([later, value]);
  });
});
