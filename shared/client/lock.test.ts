import { expect, test, vi } from 'vitest';
import { LOCK_FLAGS } from '../catalog/lock-flags.ts';
import { simulatedEnv } from '../testing/simulated-env.ts';
import { createClient } from './client.ts';
import { elapse, fakeServer } from './testing/fake-server.ts';

/** Acquires a lock from a registry that then stops responding. */
async function partitionedLock() {
  const env = simulatedEnv(1);
  const held = `[{"Flags":${LOCK_FLAGS},"Session":"s","ModifyIndex":7}]`;
  const server = fakeServer(
    { body: { ID: 's' } },
    { status: 404 },
    { body: true },
    { index: '7', body: held },
    { hangs: true },
  );
  const acquired = createClient({ env, fetch: server.fetch, onError: vi.fn() }).lock('key', {
    ttlMs: 10_000,
  });
  env.clock.advance(2000);
  return { env, server, clock: env.clock, lock: await acquired };
}

test('the signal aborts within the TTL, counted from when the request was sent', async () => {
  const { clock, lock } = await partitionedLock();
  const { signal } = lock;
  await clock.advanceAsync(6900);
  expect(signal.aborted).toBe(false);
  await clock.advanceAsync(200);
  expect(signal.reason.message).toContain('not renewed in time');
});

test.each(['monotonicMs', 'nowMs'])(
  'a pause seen by %s aborts the signal before any timer fires',
  async (name) => {
    const { clock, lock } = await partitionedLock();
    const laterMs = clock[name]() + 10_000;
    vi.spyOn(clock, name).mockReturnValue(laterMs);
    expect(lock.signal.aborted).toBe(true);
  },
);

test.each([new TypeError('fetch failed'), { status: 500 }, { hangs: true }])(
  'a release that fails with %j is retried, and only then is the session destroyed',
  async (failure) => {
    const { env, server, lock } = await partitionedLock();
    await elapse(env, 0);
    server.continueWith(failure);
    const closed = vi.fn();
    void lock.close().then(closed);
    await elapse(env, failure.hangs ? 10_000 : 0);
    expect(closed).toHaveBeenCalled();
    await elapse(env, 120_000);
    expect(server.requests.filter(({ target }) => target.includes('destroy'))).toEqual([]);
    server.requests.length = 0;
    server.continueWith({ body: true });
    await elapse(env, 3500);
    expect(server.requests.map(({ target }) => target)).toEqual([
      `/v1/kv/key?flags=${LOCK_FLAGS}&release=s`,
      '/v1/session/destroy/s',
    ]);
    expect(env.clock.nextDueMs()).toBeUndefined();
  },
);
