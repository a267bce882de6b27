import { expect, onTestFinished, test, vi } from 'vitest';
import { CONNECTION_LIMIT_HEADER, TOO_MANY_CONNECTIONS } from '../http/connection-limit.ts';
import { simulatedEnv } from '../testing/simulated-env.ts';
import { createClient, type RegisterOptions } from './client.ts';
import { abortable } from './resource.ts';
import { elapse, fakeServer, type ScriptedResponse } from './testing/fake-server.ts';

const HEALTHY = { body: [{ Checks: [{ ServiceID: 'api/1', Status: 'passing' }] }] };
const HEARTBEAT = '/v1/agent/check/update/heartbeat%3Aapi%2F1';
const ERROR_PAGE = { status: 500, body: '<html>\r\n<head><title>500 Internal Server Error</title>' };
const CLOSED = new TypeError('fetch failed', { cause: { code: 'UND_ERR_SOCKET' } });
const FULL_AGENT = {
  status: 429,
  headers: { [CONNECTION_LIMIT_HEADER]: 'reached' },
  body: TOO_MANY_CONNECTIONS,
};
const REFUSED = new TypeError('fetch failed', { cause: { code: 'ECONNREFUSED' } });

interface Setup extends RegisterOptions {
  readonly Port?: number;
  readonly token?: () => string;
  /** The response to held requests, instead of a stream. */
  readonly refusal?: ScriptedResponse | Error;
  readonly isCustomFetch?: boolean;
  /** Other requests wait while one is held. */
  readonly hasOneConnection?: boolean;
}

async function registered({
  Port = 80,
  refusal,
  isCustomFetch,
  hasOneConnection,
  token,
  ...options
}: Setup = {}) {
  const env = simulatedEnv(1);
  const server = fakeServer(HEALTHY);
  const holds: { isOpen: boolean; sink?: ReadableStreamDefaultController<Uint8Array> }[] = [];
  const openCount = () => holds.filter(({ isOpen }) => isOpen).length;
  const queue: (() => void)[] = [];
  let isRegistered = false;
  const fetch: typeof globalThis.fetch = async (input, init) => {
    if (!String(input).endsWith('/v1/agent/service/hold/api%2F1')) {
      if (hasOneConnection && isRegistered && openCount() > 0)
        await abortable(new Promise<void>((resolve) => queue.push(resolve)), init?.signal);
      return server.fetch(input, init);
    }
    const hold: (typeof holds)[number] = { isOpen: refusal === undefined };
    holds.push(hold);
    if (refusal !== undefined) return fakeServer(refusal).fetch(input, init);
    const start = (sink: ReadableStreamDefaultController<Uint8Array>) => Object.assign(hold, { sink });
    const cancel = () => {
      hold.isOpen = false;
      for (const resume of queue.splice(0)) resume();
    };
    return new Response(new ReadableStream({ start, cancel }));
  };
  if (!isCustomFetch) vi.stubGlobal('fetch', fetch);
  onTestFinished(() => void vi.unstubAllGlobals());
  const errors: unknown[] = [];
  const client = createClient({
    env,
    token,
    onError: (error) => errors.push(error),
    ...(isCustomFetch && { fetch }),
  });
  const pending = client.register({ Name: 'api', ID: 'api/1', Address: '127.0.0.1', Port }, options);
  await elapse(env, 10);
  const registration = await pending;
  isRegistered = true;
  const targets = () => server.requests.map(({ target }) => target);
  return { client, env, errors, holds, openCount, registration, server, targets };
}

test('a registration holds one request until it has deregistered, and leaves no timer', async () => {
  const { env, holds, openCount, registration, targets } = await registered();
  expect(openCount()).toBe(1);
  expect(targets()).toContain(`${HEARTBEAT}?watch-port`);
  for (let i = 0; i < 8; i++) {
    holds[0]?.sink?.enqueue(new Uint8Array(1));
    await elapse(env, 15_000);
  }
  await registration.close();
  await elapse(env, 0);
  expect(holds).toMatchObject([{ isOpen: false }]);
  expect(env.clock.nextDueMs()).toBeUndefined();
});

test('a new token replaces the held request, once', async () => {
  let token = 'first';
  const { env, holds, registration } = await registered({ token: () => token });
  await elapse(env, 10_000);
  token = 'second';
  await elapse(env, 20_000);
  expect(holds).toMatchObject([{ isOpen: false }, { isOpen: true }]);
  await registration.close();
});

test.each<[string, Setup, number, string]>([
  ['without a port', { Port: 0 }, 0, ''],
  ['with hold: false', { hold: false }, 0, ''],
  ['with a custom fetch', { isCustomFetch: true }, 0, '?watch-port'],
  ['with a custom fetch and hold: true', { isCustomFetch: true, hold: true }, 1, '?watch-port'],
])('held requests %s', async (_, setup, count, query) => {
  const { holds, targets } = await registered(setup);
  expect(holds).toHaveLength(count);
  expect(targets()).toContain(HEARTBEAT + query);
});

test('a request that ends, fails or falls silent is reopened without an error', async () => {
  const { env, errors, holds } = await registered();
  holds[0]?.sink?.close();
  await elapse(env, 2000);
  holds[1]?.sink?.error(new TypeError('terminated'));
  await elapse(env, 300);
  expect(holds).toHaveLength(3);
  await elapse(env, 41_000);
  expect(holds.slice(2)).toMatchObject([{ isOpen: false }, { isOpen: true }]);
  expect(errors).toEqual([]);
});

test.each<[string, ScriptedResponse | Error, number, number]>([
  ['unavailable', { status: 503 }, 12, 20],
  ['unanswered', { hangs: true }, 2, 2],
  ['unknown', { status: 404 }, 1, 1],
  ['always dropped', CLOSED, 1, 5],
  ['exhausted', { status: 429 }, 1, 1],
  ['overloaded', ERROR_PAGE, 1, 1],
  ['forbidden', { status: 403 }, 1, 1],
])('an %s route neither delays nor fails a registration', async (_, refusal, least, most) => {
  const { env, errors, holds } = await registered({ refusal });
  await elapse(env, 59_000);
  expect(holds.length).toBeGreaterThanOrEqual(least);
  expect(holds.length).toBeLessThanOrEqual(most);
  expect(errors).toEqual([]);
});

test('an unknown route is tried again after minutes, and after registering again', async () => {
  const { env, holds, server } = await registered({ refusal: { status: 404 } });
  await elapse(env, 360_000);
  expect(holds).toHaveLength(2);
  server.continueWith({ status: 404 }, HEALTHY);
  await elapse(env, 5000);
  expect(holds).toHaveLength(3);
});

test('a request that reaches its maximum age is reopened at once', async () => {
  const { env, holds } = await registered();
  await elapse(env, 15_000);
  holds[0]?.sink?.close();
  await elapse(env, 0);
  expect(holds).toHaveLength(2);
});

test.each([1500, 15_000])(
  'with a TTL of %i ms, the only connection is freed before a heartbeat times out, for longer each time',
  async (ttlMs) => {
    const { env, errors, holds, openCount } = await registered({ hasOneConnection: true, ttlMs });
    await elapse(env, 28_000);
    expect([holds.length, openCount()]).toEqual([3, 0]);
    await elapse(env, 200_000);
    expect([holds.length, openCount(), errors]).toEqual([4, 0, []]);
  },
);

test('another request waits a second for the only connection', async () => {
  const { client, env, targets } = await registered({ hasOneConnection: true });
  void client.kv.put('key', 'value');
  await elapse(env, 1100);
  expect(targets()).toContain('/v1/kv/key');
});

test.each([
  ['a closed connection', 300_000, CLOSED],
  ["a proxy's error page", 300_000, ERROR_PAGE],
  ["an agent's connection limit", 300_000, FULL_AGENT],
  ['a refused connection', 500, REFUSED],
  ['status 503', 500, { status: 503 }],
])('after %s, no request is held for about %i ms', async (_, pauseMs, failure) => {
  const { env, openCount, server } = await registered();
  server.continueWith(failure, HEALTHY);
  await elapse(env, 5000 + 0.8 * pauseMs);
  expect(openCount()).toBe(0);
  await elapse(env, 200 + 0.4 * pauseMs);
  expect(openCount()).toBe(1);
});

test('a slow request interrupts the held one once', async () => {
  const { client, env, holds, server } = await registered();
  server.continueWith({ hangs: true }, HEALTHY);
  void client.read('/v1/kv/slow');
  await elapse(env, 4000);
  expect(holds).toMatchObject([{ isOpen: false }, { isOpen: true }]);
});

test('the pauses start over after ten calm minutes', async () => {
  const { client, env, holds, server } = await registered();
  for (let round = 0; round < 2; round++) {
    const before = holds.length;
    server.continueWith(REFUSED, HEALTHY);
    await expect(client.read('/v1/kv/a')).rejects.toThrow('ECONNREFUSED');
    await elapse(env, 3000);
    expect(holds).toHaveLength(before + 1);
    await elapse(env, 610_000);
  }
});

test('a failure that also ends the held request causes no pause', async () => {
  const { client, env, holds, server } = await registered();
  server.continueWith(CLOSED, HEALTHY);
  await expect(client.read('/v1/kv/a')).rejects.toThrow('UND_ERR_SOCKET');
  holds[0]?.sink?.error(CLOSED);
  await elapse(env, 300);
  expect(holds).toHaveLength(2);
});

test("an overtaken request, the registry's own error and a blocking query leave the request open", async () => {
  const { client, env, holds, server } = await registered();
  server.continueWith({ hangs: true }, HEALTHY, { status: 500 }, { hangs: true }, HEALTHY);
  void client.read('/v1/kv/large');
  await client.read('/v1/kv/small');
  await expect(client.read('/v1/kv/invalid')).rejects.toThrow('500');
  void client.read('/v1/kv/watched', {}, { index: 1n });
  await elapse(env, 20_000);
  expect(holds).toMatchObject([{ isOpen: true }]);
});

test.each([
  ['waits for a full proxy', [CLOSED, ERROR_PAGE, HEALTHY], 1000, 'api/1'],
  ['fails if the proxy stays full', [CLOSED], 15_000, 'RegistryUnavailableError'],
  ['fails at once without a registry', [REFUSED], 0, 'RegistryUnavailableError'],
])('a registration %s', async (_, script, withinMs, expected) => {
  const env = simulatedEnv(1);
  const outcome = createClient({ env, fetch: fakeServer(...script).fetch })
    .register({ Name: 'api', ID: 'api/1', Address: '127.0.0.1' })
    .then(
      ({ id }) => id,
      ({ name }) => name,
    );
  await elapse(env, withinMs);
  expect(await outcome).toBe(expected);
});

test('a registration without an address waits for a full agent', async () => {
  const env = simulatedEnv(1);
  const { fetch } = fakeServer(FULL_AGENT, { status: 404 }, HEALTHY);
  const registering = createClient({ env, fetch }).register({ Name: 'api', ID: 'api/1' });
  const [{ id }] = await Promise.all([registering, elapse(env, 1000)]);
  expect(id).toBe('api/1');
});

test.each([
  ['a full proxy', CLOSED],
  ['an agent at its connection limit', FULL_AGENT],
  ['Consul at its connection limit', { status: 429, body: TOO_MANY_CONNECTIONS }],
])('a deregistration waits for %s', async (_, refusal) => {
  const { env, errors, registration, server } = await registered();
  server.continueWith(refusal, HEALTHY);
  await Promise.all([registration.close(), elapse(env, 1000)]);
  expect(errors).toEqual([]);
});

test('recheck sends the ID as one segment', async () => {
  const { client, server } = await registered();
  await client.agent.services.recheck('api/1');
  expect(server.requests.at(-1)).toMatchObject({
    method: 'PUT',
    target: '/v1/agent/service/recheck/api%2F1',
  });
});
