import { describe, expect, test } from 'vitest';
import { Cancellation } from '../../shared/async/cancellation.ts';
import { sleep } from '../../shared/env.ts';
import { ConsulError } from '../../shared/errors.ts';
import { FINGERPRINT_HEADER } from '../../shared/http/permission-epoch.ts';
import { turns } from '../../shared/testing/eventually.ts';
import { simulatedEnv } from '../../shared/testing/simulated-env.ts';
import { type BufferedResponse, headerOf, textOf, textResponse } from '../http/message.ts';
import { fakeOutage } from '../testing/fake-outage.ts';
import { compose, type Dispatch, internalRead } from '../upstream/request.ts';
import { staleIfError } from './stale-if-error.ts';
import { createMemoryState, type SharedState } from './store.ts';
import { createTokenValidator } from './token-validator.ts';

const bytes = (text: string) => new TextEncoder().encode(text);
const response = (text: string, headers: string[] = []): BufferedResponse => ({
  status: 200,
  headers,
  body: bytes(text),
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
  function setUp(validationMs: number, allowanceMs = 0) {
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
      allowanceMs: () => allowanceMs,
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

  test('is awaited if the link explains its time', async () => {
    const { agent, read } = setUp(0, 2100);
    await read();
    Object.assign(agent, { delayMs: 700, response: response('new') });
    expect(await read()).toMatch(/^new after/);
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
