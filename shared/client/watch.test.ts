import { describe, expect, test } from 'vitest';
import { simulatedEnv } from '../testing/simulated-env.ts';
import { createClient } from './client.ts';
import { elapse, fakeServer, type ScriptedResponse } from './testing/fake-server.ts';
import type { WatchOptions } from './watch.ts';

const entry = (value: string) => [{ Key: 'k', Value: btoa(value), Flags: 0, LockIndex: 0 }];

function watching(responses: readonly (ScriptedResponse | Error)[], options: WatchOptions = {}) {
  const server = fakeServer(...responses);
  const env = simulatedEnv(1);
  const client = createClient({ fetch: server.fetch, env });
  return { server, env, changes: client.kv.watch('k', options) };
}

describe('a watch', () => {
  test('yields the first response and each one with a different index', async () => {
    const { server, changes } = watching(
      [
        { status: 404, index: '3', body: '' },
        { status: 404, index: '3', body: '' },
        { index: '5', body: entry('a') },
        { index: '9', body: entry('b') },
        { hangs: true },
      ],
      { waitMs: 60_000 },
    );
    const seen = [await changes.next(), await changes.next(), await changes.next()];
    expect(seen.map(({ value }) => value?.index)).toEqual([3n, 5n, 9n]);
    expect(seen.map(({ value }) => value?.value?.Value)).toEqual([undefined, btoa('a'), btoa('b')]);
    expect(server.requests.map(({ target }) => target)).toEqual([
      '/v1/kv/k',
      '/v1/kv/k?index=3&wait=60000ms',
      '/v1/kv/k?index=3&wait=60000ms',
      '/v1/kv/k?index=5&wait=60000ms',
    ]);
  });

  test('yields a value that has changed without its index', async () => {
    const bodies = ['a', 'a', 'b'].map((value) => ({ index: '5', body: entry(value) }));
    const { changes } = watching([...bodies, { index: '6', body: entry('c') }]);
    (await changes.next()).value.value.Value = 'changed by the caller';
    expect((await changes.next()).value.value.Value).toBe(btoa('b'));
  });

  test('yields the state after the index goes backwards and blocks on the new index', async () => {
    const { server, changes } = watching([
      { index: '90', body: entry('old') },
      { index: '4', body: entry('restored') },
      { index: '6', body: entry('new') },
    ]);
    const seen = [await changes.next(), await changes.next(), await changes.next()];
    expect(seen.map(({ value }) => value?.index)).toEqual([90n, 4n, 6n]);
    expect(server.requests[2]?.target).toBe('/v1/kv/k?index=4&wait=240000ms');
  });

  test('retries transient errors with backoff, which resets after a success', async () => {
    const delays: number[] = [];
    const failures = [new TypeError('fetch failed'), { status: 500, body: 'No cluster leader' }] as const;
    const responses = [
      ...failures,
      { index: '2', body: entry('a') },
      ...failures,
      { index: '3', body: entry('b') },
    ];
    const { env, changes } = watching(responses, { onRetry: (_, delayMs) => delays.push(delayMs) });
    const first = changes.next();
    await env.clock.advanceAsync(1000);
    expect((await first).value?.index).toBe(2n);
    const second = changes.next();
    await env.clock.advanceAsync(1000);
    expect((await second).value?.index).toBe(3n);
    expect(delays).toHaveLength(4);
    delays.forEach((delayMs, i) => {
      const meanMs = i % 2 === 0 ? 250 : 500;
      expect(delayMs).toBeGreaterThanOrEqual(meanMs * 0.8);
      expect(delayMs).toBeLessThanOrEqual(meanMs * 1.2);
    });
  });

  test('caps the backoff at 36 seconds', async () => {
    const delays: number[] = [];
    const { env, changes } = watching([new TypeError('fetch failed')], {
      onRetry: (_, delayMs) => delays.push(delayMs),
    });
    void changes.next();
    await env.clock.advanceAsync(600_000);
    expect(delays.length).toBeGreaterThan(15);
    expect(Math.max(...delays)).toBeLessThanOrEqual(36_000);
  });

  test.each([
    [{ backoff: { initialMs: 10, maxMs: 50 } }, {}],
    [{ backoff: { initialMs: 10, maxMs: 9000 } }, { backoff: { maxMs: 50 } }],
  ])('takes its backoff from the client %j and the call %j', async (defaults, options) => {
    const env = simulatedEnv(1);
    const client = createClient({ ...defaults, env, fetch: fakeServer(new TypeError('fetch failed')).fetch });
    for (const start of [
      (each) => client.kv.watch('k', each),
      (each) => client.health.watch('web', each),
      (each) => client.changes({ keys: ['k'] }, each),
    ]) {
      const delays = [];
      void start({ ...options, onRetry: (_, delayMs) => delays.push(delayMs) }).next();
      for (let i = 0; i < 10; i++) await env.clock.advanceAsync(200);
      expect(delays[0]).toBeLessThanOrEqual(12);
      expect(Math.max(...delays)).toBeGreaterThan(40);
      expect(Math.max(...delays)).toBeLessThanOrEqual(60);
    }
  });

  test('does not block on its old index after a failure, yet backs off if only blocking queries fail', async () => {
    const delays = [];
    const same = { index: '9', body: entry('a') };
    const { env, server, changes } = watching(
      [same, { status: 429 }, same, { status: 429 }, same, { hangs: true }],
      {
        onRetry: (_, delayMs) => delays.push(delayMs),
      },
    );
    await changes.next();
    void changes.next();
    await elapse(env, 2000);
    expect(server.requests.map(({ target }) => target.includes('index'))).toEqual([
      false,
      true,
      false,
      true,
      false,
      true,
    ]);
    expect(delays[1]).toBeGreaterThanOrEqual(400);
  });

  test.each([
    [{}, 35],
    [{ minIntervalMs: 1000 }, 8],
  ])('of a busy key with %j sends %i requests in 3 s', async (options, expected) => {
    const busy = Array.from({ length: 500 }, (_, i) => ({ index: String(i + 1), body: entry('a') }));
    const { env, server, changes } = watching([...busy, { hangs: true }], options);
    void Array.fromAsync(changes);
    await elapse(env, 3050);
    expect(server.requests).toHaveLength(expected);
  });

  test('blocks on index 1 if the server reports 0', async () => {
    const { server, changes } = watching([
      { index: '0', body: entry('a') },
      { index: '2', body: entry('b') },
    ]);
    await changes.next();
    await changes.next();
    expect(server.requests[1]?.target).toContain('index=1&');
  });

  test('throws non-retryable errors', async () => {
    const { changes } = watching([{ status: 403, body: 'Permission denied' }]);
    await expect(changes.next()).rejects.toThrow('GET /v1/kv/k: 403 Permission denied');
  });

  test('refuses an endpoint without an index', async () => {
    const { changes } = watching([{ body: entry('a') }]);
    await expect(changes.next()).rejects.toThrow('this endpoint gives no index');
  });

  test('ends without an error when aborted during a request or a backoff', async () => {
    for (const response of [{ hangs: true }, new TypeError('fetch failed')]) {
      const caller = new AbortController();
      const { env, changes } = watching([{ index: '1', body: entry('a') }, response], {
        signal: caller.signal,
      });
      await changes.next();
      const next = changes.next();
      await env.clock.advanceAsync(10);
      caller.abort();
      expect(await next).toEqual({ done: true, value: undefined });
    }
  });
});
