import { expect, test } from 'vitest';
import { noKnownServers } from '../../shared/errors.ts';
import { silentLogger } from '../../shared/log.ts';
import { simulatedEnv } from '../../shared/testing/simulated-env.ts';
import { AuthorizerCache, type ResolvedToken } from './authorizer-cache.ts';
import { has, reading } from './caller.ts';
import {
  createRemoteTokens,
  createUnreplicatedTokens,
  type DownPolicy,
  type RemoteTokensOptions,
} from './remote-tokens.ts';

const READER: ResolvedToken = {
  accessor: 'reader',
  isLocal: false,
  grants: [{ ID: 'p', Name: 'p', Rules: 'operator = "read"' }],
};
const unreachable = () => Promise.reject(noKnownServers());

function setUp(downPolicy: DownPolicy = 'extend-cache', create = createRemoteTokens) {
  const { clock } = simulatedEnv(1);
  const server = { lookups: 0, respond: async (): Promise<ResolvedToken | null> => READER };
  const callers = create({
    defaultPolicy: 'deny',
    downPolicy,
    tokenTtlMs: 30_000,
    policyTtlMs: 30_000,
    roleTtlMs: 0,
    fetchToken: () => {
      server.lookups++;
      return server.respond();
    },
    authorizers: new AuthorizerCache('dc1', 'deny'),
    clock,
    log: silentLogger,
  });
  const canRead = async () => has(await callers('secret'), reading('operator'));
  return { callers, canRead, clock, server };
}

test('a policy edit and a deletion take effect after one second', async () => {
  const { canRead, clock, server } = setUp();
  expect(await canRead()).toBe(true);
  server.respond = async () => ({ ...READER, grants: [] });
  await clock.advanceAsync(1000);
  expect(await canRead()).toBe(false);
  server.respond = async () => null;
  await clock.advanceAsync(1000);
  await expect(canRead()).rejects.toThrow('ACL not found');
});

test('a busy token is revalidated twice a second without delaying requests', async () => {
  const { callers, canRead, clock, server } = setUp();
  await canRead();
  for (let i = 0; i < 50; i++) {
    await clock.advanceAsync(100);
    expect(callers('secret')).not.toBeInstanceOf(Promise);
  }
  expect(server.lookups).toBe(11);
});

test.each([
  ['deny', false],
  ['extend-cache', true],
] as const)('down_policy %s applies only after the TTL', async (policy, isAllowed) => {
  const { canRead, clock, server } = setUp(policy);
  await canRead();
  server.respond = unreachable;
  await clock.advanceAsync(29_999);
  expect(await canRead()).toBe(true);
  await clock.advanceAsync(1);
  expect(await canRead()).toBe(isAllowed);
});

test.each([
  ['allow', true],
  ['deny', false],
  ['extend-cache', false],
  ['async-cache', false],
] as const)(
  'down_policy %s decides about an unknown token only during the outage',
  async (policy, isAllowed) => {
    const { canRead, server } = setUp(policy);
    server.respond = unreachable;
    expect(await canRead()).toBe(isAllowed);
    server.respond = async () => null;
    await expect(canRead()).rejects.toThrow('ACL not found');
  },
);

test('an unresponsive server delays requests for one second only', async () => {
  const { callers, canRead, clock, server } = setUp();
  await canRead();
  server.respond = () => new Promise(() => undefined);
  await clock.advanceAsync(5000);
  const waiting = canRead();
  await clock.advanceAsync(1000);
  expect(await waiting).toBe(true);
  expect(callers('secret')).not.toBeInstanceOf(Promise);
});

test('an unreplicated token is accepted only while the primary datacenter confirms it', async () => {
  const { canRead, clock, server } = setUp('allow', createUnreplicatedTokens);
  expect(await canRead()).toBe(true);
  for (const respond of [unreachable, async () => null, async () => ({ ...READER, endsMs: clock.nowMs() })]) {
    server.respond = respond;
    await expect(canRead()).rejects.toThrow('ACL not found');
  }
});

test('a token expires during an outage', async () => {
  const { canRead, clock, server } = setUp();
  server.respond = async () => ({ ...READER, endsMs: clock.nowMs() + 100 });
  expect(await canRead()).toBe(true);
  server.respond = unreachable;
  await clock.advanceAsync(100);
  await expect(canRead()).rejects.toThrow('ACL not found');
});

/** Returns once a busy token is being watched. */
async function setUpWatched(downPolicy?: DownPolicy) {
  const blocking = { queries: 0, index: 1, isHung: false, wake: () => {} };
  const create = (options: RemoteTokensOptions) =>
    createRemoteTokens({
      ...options,
      async watchToken(_, { minIndex, waitMs }) {
        blocking.queries++;
        if (minIndex >= blocking.index)
          await new Promise<void>((resolve) => {
            blocking.wake = resolve;
            options.clock.setTimer(waitMs, () => blocking.isHung || resolve());
          });
        return { meta: { index: blocking.index }, value: await server.respond() };
      },
    });
  const { canRead, clock, server } = setUp(downPolicy, create);
  const change = (respond = server.respond) => {
    server.respond = respond;
    blocking.index++;
    blocking.wake();
  };
  const useFor = async (durationMs: number, each?: () => void) => {
    for (let ms = 0; ms < durationMs; ms += 100) {
      await canRead();
      each?.();
      await clock.advanceAsync(100);
    }
  };
  await useFor(3000);
  server.lookups = 0;
  blocking.queries = 0;
  return { blocking, canRead, change, clock, server, useFor };
}

test('a busy token costs one request in ten seconds, and none once it is idle', async () => {
  const { blocking, clock, server, useFor } = await setUpWatched();
  await useFor(60_000);
  expect([server.lookups, blocking.queries]).toEqual([0, 6]);
  await clock.advanceAsync(600_000);
  expect([server.lookups, blocking.queries]).toEqual([0, 7]);
});

test.each(['extend-cache', 'async-cache'] as const)(
  'changes to a watched token take effect within a second with %s',
  async (policy) => {
    const { canRead, change, clock } = await setUpWatched(policy);
    change(async () => ({ ...READER, grants: [] }));
    await clock.advanceAsync(1000);
    expect(await canRead()).toBe(false);
    change(async () => null);
    await clock.advanceAsync(1000);
    await expect(canRead()).rejects.toThrow('ACL not found');
  },
);

test('a server that responds to every ACL write is queried at most twice a second', async () => {
  const { blocking, change, server, useFor } = await setUpWatched();
  await useFor(10_000, change);
  expect(server.lookups + blocking.queries).toBeLessThanOrEqual(21);
});

test.each(['fails', 'hangs'])('down_policy applies within the TTL if the watch %s', async (failure) => {
  const { blocking, canRead, change, server, useFor } = await setUpWatched('deny');
  blocking.isHung = true;
  server.respond = unreachable;
  if (failure === 'fails') change();
  await useFor(19_000);
  expect(await canRead()).toBe(true);
  await useFor(11_000);
  expect(await canRead()).toBe(false);
});

test.each(['fails', 'hangs'])(
  'extend-cache keeps requests moving if the watch %s near the TTL',
  async (failure) => {
    const { blocking, canRead, change, clock, server } = await setUpWatched();
    change();
    await clock.advanceAsync(1);
    server.respond = () => new Promise(() => undefined);
    blocking.isHung = true;
    await clock.advanceAsync(29_000);
    if (failure === 'fails') {
      const { respond } = server;
      server.respond = unreachable;
      blocking.wake();
      await clock.advanceAsync(1);
      server.respond = respond;
    }
    await clock.advanceAsync(2000);
    let isAllowed: boolean | undefined;
    void canRead().then((result) => {
      isAllowed = result;
    });
    await clock.advanceAsync(1000);
    expect(isAllowed).toBe(true);
  },
);

test.each([1200, 4000])(
  'a server that is %i ms late does not send a busy token back to polling',
  async (ms) => {
    const { blocking, clock, server, useFor } = await setUpWatched('async-cache');
    server.respond = () => new Promise((resolve) => clock.setTimer(ms, () => resolve(READER)));
    await useFor(60_000);
    expect(server.lookups).toBe(0);
    expect(blocking.queries).toBeLessThanOrEqual(6);
  },
);

test('a response that is older than the TTL is not used', async () => {
  const { blocking, canRead, clock, server } = await setUpWatched();
  server.respond = () => new Promise((resolve) => clock.setTimer(40_000, () => resolve(READER)));
  blocking.wake();
  await clock.advanceAsync(1);
  server.respond = async () => ({ ...READER, grants: [] });
  await clock.advanceAsync(39_000);
  expect(await canRead()).toBe(false);
  blocking.isHung = true;
  await clock.advanceAsync(1000);
  expect(await canRead()).toBe(false);
});
