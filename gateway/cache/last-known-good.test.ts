import { describe, expect, test } from 'vitest';
import { simulatedEnv } from '../../shared/testing/simulated-env.ts';
import { type BufferedResponse, headerOf, textResponse } from '../http/message.ts';
import { createLastKnownGood } from './last-known-good.ts';
import { createMemoryState, type SharedState } from './store.ts';

const bytes = (text: string) => new TextEncoder().encode(text);
const response = (text: string, headers: string[] = []): BufferedResponse => ({
  status: 200,
  headers,
  body: bytes(text),
});

describe('last known good', () => {
  function setUp() {
    const { clock } = simulatedEnv(1);
    const keys: string[] = [];
    const memory = createMemoryState(1e6, () => clock.monotonicMs());
    const state: SharedState = {
      ...memory,
      get: (key) => memory.get(key),
      close: () => memory.close(),
      set: (key, value, ttlMs) => {
        keys.push(key);
        return memory.set(key, value, ttlMs);
      },
    };
    return { clock, keys, known: createLastKnownGood({ state, ttlMs: 60_000, clock }) };
  }

  test('does not pass off a response from a clock that was ahead as new', async () => {
    const { clock, known } = setUp();
    await known.store('web', response('[1]'));
    clock.jump(-3_600_000);
    expect(await known.lookup('web', 9000)).toBeUndefined();
  });

  test('survives lookups of random missing names', async () => {
    const { clock } = simulatedEnv(1);
    const known = createLastKnownGood({ state: createMemoryState(200_000, () => 0), ttlMs: 60_000, clock });
    for (const key of ['web', 'removed']) await known.store(key, response('[1]'));
    clock.advance(2000);
    for (let i = 0; i < 5000; i++) await known.store(`random ${i}`, response('[]'));
    for (const key of ['removed', 'twice', 'twice']) await known.store(key, response('[]'));
    expect((await known.lookup('web', 9000))?.body).toEqual(bytes('[1]'));
    for (const key of ['removed', 'twice'])
      expect((await known.lookup(key, 9000))?.body).toEqual(bytes('[]'));
  });

  test('has stale and Age headers, and no token in its key', async () => {
    const { clock, keys, known } = setUp();
    await known.store(
      '/v1/x\nx-consul-token:secret',
      response('body', ['X-Consul-Index', '5', 'Date', 'then', 'Age', '9']),
    );
    clock.advance(7500);
    const recalled = await known.lookup('/v1/x\nx-consul-token:secret', Number.POSITIVE_INFINITY);
    expect(new TextDecoder().decode(recalled?.body)).toBe('body');
    const header = (name: string) => headerOf(recalled?.headers ?? [], name);
    expect([header('age'), header('x-proconsul-stale'), header('x-consul-index')]).toEqual([
      '7',
      'true',
      '5',
    ]);
    expect([header('date'), header('x-consul-lastcontact')]).toEqual([undefined, '7500']);
    expect(keys.join()).toMatch(/^lkg:[0-9a-f]{64}$/);
    expect(await known.lookup('/v1/x\nx-consul-token:other', Number.POSITIVE_INFINITY)).toBeUndefined();
  });

  test('is not older than the caller or the setting allows', async () => {
    const { clock, known } = setUp();
    await known.store('k', response('v'));
    clock.advance(5000);
    expect(await known.lookup('k', 4999)).toBeUndefined();
    expect(await known.lookup('k', 5000)).toBeDefined();
    clock.advance(60_000);
    expect(await known.lookup('k', Number.POSITIVE_INFINITY)).toBeUndefined();
  });

  test('is written at most once a second for each key', async () => {
    const { clock, keys, known } = setUp();
    for (let i = 0; i < 5; i++) await known.store('k', response('v'));
    expect(keys.length).toBe(1);
    clock.advance(1000);
    await known.store('k', response('v'));
    expect(keys.length).toBe(2);
  });

  test('stores only successful buffered responses', async () => {
    const { keys, known } = setUp();
    await known.store('a', { ...response('v'), status: 404 });
    await known.store('b', { status: 200, headers: [], body: new ReadableStream() });
    expect(keys).toEqual([]);
  });
});

describe('a response that was queued for 2 s', () => {
  function setUp() {
    const { clock } = simulatedEnv(1);
    const state = createMemoryState(10_000, () => clock.monotonicMs());
    const cache = createLastKnownGood({ state, ttlMs: 60_000, clock });
    const storeQueued = (response) =>
      cache.store('key', { ...response, receivedMs: clock.monotonicMs() - 2000 }, false, 2000);
    return { cache, clock, storeQueued };
  }

  test('is that much staler than its server reported', async () => {
    const { cache, storeQueued } = setUp();
    await storeQueued(textResponse(200, 'old', ['X-Consul-Lastcontact', '3000']));
    expect(await cache.lookup('key', 4999)).toBeUndefined();
    expect(await cache.lookup('key', 5000)).toBeDefined();
  });

  test('is not stored after a newer 404, even as the first of its key', async () => {
    const { cache, storeQueued } = setUp();
    await cache.store('key', textResponse(404, ''));
    await storeQueued(textResponse(200, 'deleted'));
    expect(await cache.lookup('key', 5000)).toBeUndefined();
  });

  test.each([200, 404])('does not replace a newer one with a %i', async (status) => {
    const { cache, clock, storeQueued } = setUp();
    await cache.store('key', textResponse(200, 'new'));
    await clock.advanceAsync(1500);
    await storeQueued(textResponse(status, 'old'));
    expect(new TextDecoder().decode((await cache.lookup('key', 5000))?.body)).toBe('new');
  });
});

describe("another process's entry at index 7", () => {
  const at = (status, index) => textResponse(status, 'v', index ? ['X-Consul-Index', index] : []);

  test.each([
    ['a later deletion', false, [at(404, '8')]],
    ["a later deletion and a lagging server's 404", false, [at(404, '8'), at(404, '6')]],
    ["a lagging server's 404", true, [at(404, '6')]],
    ['a 404 without an index', true, [at(404)]],
    ['a deletion and a restore', true, [at(404, '8'), at(200, '7')]],
  ])('is served after %s: %s', async (_, isServed, seen) => {
    const { clock } = simulatedEnv(1);
    const options = { state: createMemoryState(10_000, () => 0), ttlMs: 60_000, clock };
    const [writer, reader] = [createLastKnownGood(options), createLastKnownGood(options)];
    await writer.store('key', at(200, '7'));
    for (const response of seen) await reader.store('key', response);
    expect((await reader.lookup('key', 5000)) !== undefined).toBe(isServed);
  });

  test.each([
    [59_000, false],
    [61_000, true],
  ])('is served %i ms after a 404 at a higher index: %s', async (elapsedMs, isServed) => {
    let nowMs = 0;
    const clock = { ...simulatedEnv(1).clock, nowMs: () => nowMs, monotonicMs: () => nowMs };
    const options = { state: createMemoryState(10_000, () => nowMs), ttlMs: 60_000, clock };
    const [writer, reader] = [createLastKnownGood(options), createLastKnownGood(options)];
    await reader.store('key', at(404, '900'));
    nowMs = 30_000;
    await reader.store('key', at(404, '6'));
    nowMs = elapsedMs;
    await writer.store('key', at(200, '7'));
    expect((await reader.lookup('key', 5000)) !== undefined).toBe(isServed);
  });
});
