import RedisMock from 'ioredis-mock';
import { describe, expect, test } from 'vitest';
import { Cancellation } from '../../shared/async/cancellation.ts';
import { sleep } from '../../shared/env.ts';
import { ConsulError } from '../../shared/errors.ts';
import { FINGERPRINT_HEADER } from '../../shared/http/permission-epoch.ts';
import { createLogger, type LogRecord } from '../../shared/log.ts';
import { turns } from '../../shared/testing/eventually.ts';
import { simulatedEnv } from '../../shared/testing/simulated-env.ts';
import { type BufferedResponse, headerOf, textOf, textResponse } from '../http/message.ts';
import { fakeOutage } from '../testing/fake-outage.ts';
import { compose, type Dispatch, internalRead } from '../upstream/request.ts';
import {
  createEmbeddedState,
  createRedisBuckets,
  createRedisLink,
  createRedisState,
  type RedisClient,
} from './redis.ts';
import { createLastKnownGood, staleIfError } from './stale-if-error.ts';
import { createMemoryState, type SharedState } from './store.ts';
import { createTokenValidator } from './token-validator.ts';

const bytes = (text: string) => new TextEncoder().encode(text);
const response = (text: string, headers: string[] = []): BufferedResponse => ({
  status: 200,
  headers,
  body: bytes(text),
});

describe('memory', () => {
  test('expires entries and evicts the least recently used', async () => {
    let nowMs = 0;
    const state = createMemoryState(10, () => nowMs);
    await state.set('a', bytes('aaaa'), 100);
    await state.set('b', bytes('bbbb'), 1000);
    await state.get('a');
    await state.set('c', bytes('cccc'), 1000);
    expect(await state.get('b')).toBeUndefined();
    expect(await state.get('a')).toEqual(bytes('aaaa'));
    nowMs = 100;
    expect(await state.get('a')).toBeUndefined();
    await state.set('huge', bytes('x'.repeat(11)), 100);
    expect(await state.get('huge')).toBeUndefined();
    expect(await state.get('c')).toEqual(bytes('cccc'));
  });
});

describe('Redis', () => {
  const records: LogRecord[] = [];
  const logger = createLogger('t', [{ wants: () => true, write: (record) => records.push(record) }], () => 0);

  test('shares bytes between gateways', async () => {
    const open = () =>
      createRedisState(
        createRedisLink(new RedisMock(), logger),
        createMemoryState(0, () => 0),
      );
    const [one, two] = [open(), open()];
    const value = Uint8Array.from({ length: 256 }, (_, i) => i);
    await one.set('k', value, 60_000);
    expect(new Uint8Array((await two.get('k')) ?? [])).toEqual(value);
    expect(await two.get('other')).toBeUndefined();
  });

  test('falls back to local state during an outage, and logs the outage and recovery once', async () => {
    let isDown = true;
    const command = <T>(value: T) => (isDown ? Promise.reject(new Error('refused')) : Promise.resolve(value));
    const client: RedisClient = {
      getBuffer: () => command(null),
      set: () => command('OK'),
      del: () => command(1),
      eval: () => command([1, 0]),
      disconnect: () => undefined,
      on: () => undefined,
    };
    const link = createRedisLink(client, logger);
    const state = createRedisState(
      link,
      createMemoryState(100, () => 0),
    );
    expect(link.isDegraded()).toBe(false);
    await state.set('k', bytes('v'), 1000);
    expect(await state.get('k')).toEqual(bytes('v'));
    expect(await createRedisBuckets(link).take('k', { perSecond: 1, burst: 1 }, 1)).toBeUndefined();
    expect(link.isDegraded()).toBe(true);
    isDown = false;
    expect(await state.get('k')).toEqual(bytes('v'));
    expect(await createRedisBuckets(link).take('k', { perSecond: 1, burst: 1 }, 1)).toEqual({
      got: 1,
      waitMs: 0,
    });
    expect(link.isDegraded()).toBe(false);
    expect(records.map(({ level }) => level)).toEqual(['WARN', 'INFO']);
    await state.close();
  });

  test('the embedded store stays bounded and exact in a burst of binary values', async () => {
    const mock = new RedisMock();
    const state = createEmbeddedState(mock, 512);
    const value = Buffer.from(Array.from({ length: 256 }, (_, i) => i));
    await Promise.all(Array.from({ length: 1000 }, (_, i) => state.set(`burst-${i}`, value, 60_000)));
    expect(await mock.keys('proconsul:gateway:burst-*')).toHaveLength(2);
    expect(await state.get('burst-998')).toEqual(value);
    await state.set('burst-999', value.subarray(200), 60_000);
    expect(await state.get('burst-999')).toEqual(value.subarray(200));
    await state.delete('burst-999');
    expect(await mock.keys('proconsul:gateway:burst-*')).toEqual(['proconsul:gateway:burst-998']);
  });

  test('the embedded store obeys the memory limit', async () => {
    const mock = new RedisMock();
    const state = createEmbeddedState(mock, 10);
    for (const key of ['bound-a', 'bound-b', 'bound-c']) await state.set(key, bytes('xxxx'), 60_000);
    await state.set('bound-huge', bytes('x'.repeat(11)), 60_000);
    expect((await mock.keys('proconsul:gateway:bound-*')).toSorted()).toEqual([
      'proconsul:gateway:bound-b',
      'proconsul:gateway:bound-c',
    ]);
    expect(await state.get('bound-a')).toBeUndefined();
    expect(await state.get('bound-c')).toEqual(Buffer.from('xxxx'));
  });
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

test.each([
  ['nothing', 1000],
  ['the stored response', 3_600_000],
])(
  'during an outage, a previously validated token gets %s with an ACL cache TTL of %i ms',
  async (found, ttlMs) => {
    const { clock } = simulatedEnv(1);
    let isGone = false;
    const dispatch: Dispatch = async ({ headers, target }) => {
      if (isGone) throw new ConsulError('no-servers', 503, 'nobody');
      if (target !== '/v1/acl/token/self?stale') return response('secret');
      return headers[1] === 'ann' ? response('ann: reads') : textResponse(403, 'ACL not found');
    };
    const read = compose(
      dispatch,
      staleIfError({
        state: createMemoryState(1000, () => clock.monotonicMs()),
        ttlMs: 3_600_000,
        retryDeadlineMs: 100,
        tokens: createTokenValidator({
          dispatch,
          ttlMs,
          outage: fakeOutage(clock),
          isLongRunning: true,
          clock,
        }),
        aclCacheTtlMs: ttlMs,
        onServed: () => undefined,
        outage: fakeOutage(clock),
        clock,
      }).layer,
    );
    const requested = async (token: string) => {
      const given = read(internalRead('/v1/kv/a?stale', ['X-Consul-Token', token])).then(
        textOf,
        () => 'nothing',
      );
      await clock.advanceAsync(10);
      return (await given) === 'secret' ? 'the stored response' : 'nothing';
    };
    expect([await requested('ann'), await requested('bob')]).toEqual([
      'the stored response',
      'the stored response',
    ]);
    isGone = true;
    await clock.advanceAsync(5000);
    expect([await requested('ann'), await requested('bob')]).toEqual([found, 'nothing']);
  },
);

describe('with ACLs and a long token TTL', () => {
  function setUp(expiresInMs = 7_200_000) {
    const { clock } = simulatedEnv(1);
    const token = JSON.stringify({ ExpirationTime: new Date(clock.nowMs() + expiresInMs).toISOString() });
    const agent = { isUp: true, status: 200, tokenHeaders: [FINGERPRINT_HEADER, 'a'] };
    const dispatch: Dispatch = async ({ target }) => {
      if (!agent.isUp) throw new ConsulError('no-servers', 503, 'unreachable');
      return target === '/v1/acl/token/self?stale'
        ? response(token, agent.tokenHeaders)
        : { ...textResponse(agent.status, 'secret'), receivedMs: agent.receivedMs };
    };
    const memory = createMemoryState(10_000, () => clock.monotonicMs());
    const storedKeys: string[] = [];
    const set: SharedState['set'] = (key, ...rest) => {
      storedKeys.push(key);
      return memory.set(key, ...rest);
    };
    const get: SharedState['get'] = (key) => sleep(clock, 5).then(() => memory.get(key));
    const ttlMs = 3_600_000;
    const tokens = createTokenValidator({
      dispatch,
      ttlMs,
      outage: fakeOutage(clock),
      isLongRunning: true,
      clock,
    });
    const cached = staleIfError({
      state: { ...memory, set, get },
      ttlMs,
      retryDeadlineMs: 100,
      tokens,
      aclCacheTtlMs: ttlMs,
      onServed: () => undefined,
      outage: fakeOutage(clock),
      clock,
    }).layer(dispatch);
    const read = async (target = '/v1/kv/a?stale') => {
      const status = cached(internalRead(target, ['X-Consul-Token', 'ann'])).then(
        ({ status }) => status,
        () => 503,
      );
      await clock.advanceAsync(10);
      return status;
    };
    const readInOutage = async () => {
      agent.isUp = false;
      await clock.advanceAsync(5000);
      return read();
    };
    return { agent, clock, read, readInOutage, storedKeys };
  }

  test('a refusal evicts the stored response', async () => {
    const { agent, read, readInOutage } = setUp();
    await read();
    agent.status = 403;
    expect([await read(), await readInOutage()]).toEqual([403, 503]);
  });

  test.each([
    [FINGERPRINT_HEADER, '2', 503],
    [FINGERPRINT_HEADER, '1', 200],
    ['X-Consul-Index', '2', 503],
  ])(
    'after another read is refused and %s goes from 1 to %s, an outage gives %i',
    async (name, value, status) => {
      const { agent, read, readInOutage } = setUp();
      agent.tokenHeaders = [name, '1'];
      await read();
      Object.assign(agent, { status: 403, tokenHeaders: [name, value] });
      await read('/v1/kv/other');
      expect(await readInOutage()).toBe(status);
    },
  );

  test('a response that was queued during a change of permissions is not stored', async () => {
    const { agent, clock, read, readInOutage } = setUp();
    await read('/v1/kv/other?stale');
    const receivedMs = clock.monotonicMs();
    await clock.advanceAsync(3000);
    Object.assign(agent, { status: 403, tokenHeaders: [FINGERPRINT_HEADER, 'b'] });
    await read('/v1/kv/other');
    await clock.advanceAsync(3000);
    Object.assign(agent, { status: 200, receivedMs });
    expect([await read(), await readInOutage()]).toEqual([200, 503]);
  });

  test.each([403, 404])('a queued response that a %i has overtaken is not stored', async (status) => {
    const { agent, clock, read, readInOutage } = setUp();
    await read();
    await clock.advanceAsync(3000);
    const receivedMs = clock.monotonicMs();
    await clock.advanceAsync(100);
    agent.status = status;
    await read();
    Object.assign(agent, { status: 200, receivedMs });
    expect([await read(), await readInOutage()]).toEqual([200, 503]);
  });

  test('a token expires during an outage', async () => {
    const { read, readInOutage } = setUp(8000);
    expect([await read(), await readInOutage(), await readInOutage()]).toEqual([200, 200, 503]);
  });

  test.each([
    'acl/token/self',
    'acl/tokens',
    '%61cl/tokens',
    'query',
    'snapshot',
    'operator/keyring',
    'connect/ca/configuration',
  ])('/v1/%s is never stored', async (path) => {
    const { read, storedKeys } = setUp();
    expect(await read(`/v1/${path}?stale`)).toBe(200);
    expect(storedKeys).toEqual([]);
  });
});

describe('a slow read', () => {
  function setUp(validationMs: number) {
    const { clock } = simulatedEnv(1);
    const agent = { delayMs: 0, response: response('old') };
    const outage = fakeOutage(clock);
    const validate: Dispatch = async () => {
      if (validationMs > 0) await sleep(clock, validationMs);
      return response('{}');
    };
    const { layer } = staleIfError({
      state: createMemoryState(1000, () => clock.monotonicMs()),
      ttlMs: 60_000,
      retryDeadlineMs: 100,
      tokens: createTokenValidator({ dispatch: validate, ttlMs: 60_000, outage, isLongRunning: true, clock }),
      aclCacheTtlMs: 60_000,
      onServed: () => undefined,
      outage,
      clock,
    });
    const cached = layer(() => sleep(clock, agent.delayMs).then(() => agent.response));
    const read = async () => {
      const startMs = clock.monotonicMs();
      const result = cached(internalRead('/v1/kv/a?stale', [])).then(
        (found) => `${textOf(found)} after ${clock.monotonicMs() - startMs} ms`,
      );
      for (let ms = 0; ms < 5000; ms += 100) {
        await turns(1);
        clock.advance(100);
      }
      return result;
    };
    return { agent, read };
  }

  test('gets the stored response, and refreshes it', async () => {
    const { agent, read } = setUp(0);
    await read();
    Object.assign(agent, { delayMs: 700, response: response('new') });
    expect([await read(), await read()]).toEqual(['old after 500 ms', 'new after 500 ms']);
  });

  test('does not revive a key that was seen deleted', async () => {
    const { agent, read } = setUp(0);
    await read();
    agent.response = textResponse(404, 'gone');
    await read();
    agent.delayMs = 700;
    expect(await read()).toBe('gone after 700 ms');
  });

  test('is not held up by a slower token validation', async () => {
    const { agent, read } = setUp(3000);
    agent.delayMs = 700;
    expect(await read()).toBe('old after 700 ms');
  });
});

test("a view's response is marked as stale during an outage", () => {
  const { clock } = simulatedEnv(1);
  const outage = fakeOutage(clock);
  const state = createMemoryState(1000, () => clock.monotonicMs());
  const { markInOutage } = staleIfError({ state, ttlMs: 0, outage, clock, onServed: () => undefined });
  const contact = ['X-Consul-Knownleader', 'true', 'X-Consul-Lastcontact', '3007'];
  const viewed = { ...response('v', contact), confirmedMs: clock.monotonicMs() };
  clock.advance(3000);
  expect(markInOutage(viewed)).toBe(viewed);
  outage.isOn = true;
  const { headers } = markInOutage(viewed);
  const names = ['x-proconsul-stale', 'age', 'x-consul-knownleader', 'x-consul-lastcontact'];
  expect(names.map((name) => headerOf(headers, name))).toEqual(['true', '3', 'false', '3007']);
  const fromAgentCache = markInOutage({ ...viewed, headers: [...contact, 'Age', '40'] });
  expect(headerOf(fromAgentCache.headers, 'age')).toBe('40');
});

test('a blocking query that its client cancels is not served from the store', async () => {
  const { clock } = simulatedEnv(1);
  const outage = fakeOutage(clock);
  const dispatch: Dispatch = async ({ cancel }) => {
    if (cancel.isCancelled) throw new ConsulError('shutting-down', 503, 'disconnected');
    return response('{}');
  };
  let served = 0;
  const read = staleIfError({
    state: createMemoryState(1000, () => clock.monotonicMs()),
    ttlMs: 60_000,
    retryDeadlineMs: 100,
    tokens: createTokenValidator({ dispatch, ttlMs: 60_000, outage, isLongRunning: true, clock }),
    aclCacheTtlMs: 60_000,
    onServed: () => served++,
    outage,
    clock,
  }).layer(dispatch);
  await read(internalRead('/v1/kv/a?stale', []));
  await clock.advanceAsync(10);
  const gone = new Cancellation();
  gone.cancel();
  await expect(read(internalRead('/v1/kv/a?stale&index=7', [], gone))).rejects.toThrow('disconnected');
  expect(served).toBe(0);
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
