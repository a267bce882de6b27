import { describe, expect, test, vi } from 'vitest';
import { sleep } from '../env.ts';
import { TOO_MANY_CONNECTIONS } from '../http/connection-limit.ts';
import { simulatedEnv } from '../testing/simulated-env.ts';
import { createClient, RegistryUnavailableError, RequestError } from './client.ts';
import { elapse, fakeServer } from './testing/fake-server.ts';

const REFUSED = new TypeError('fetch failed', { cause: { syscall: 'connect', code: 'ECONNREFUSED' } });
const RESET = new TypeError('fetch failed', { cause: { syscall: 'read', code: 'ECONNRESET' } });

describe('with several addresses', () => {
  function setUp(a, b = { body: [] }) {
    const env = simulatedEnv(1);
    const hosts: string[] = [];
    const fetch = (url, init) => {
      hosts.push(new URL(url).hostname);
      return fakeServer(hosts.at(-1) === 'a' ? a : b).fetch(url, init);
    };
    return { env, hosts, client: createClient({ address: ['a:8500', 'https://b'], env, fetch }) };
  }

  test.each([
    ['GET', REFUSED, 'ab b'],
    ['GET', RESET, 'ab b'],
    ['GET', { hangs: true }, 'ab b'],
    ['GET', { status: 503 }, 'ab b'],
    ['GET', { status: 500, body: 'No cluster leader' }, 'ab b'],
    ['GET', { status: 500, body: 'Raft leader not found in server lookup mapping' }, 'ab b'],
    ['PUT', { status: 500, body: 'Raft leader not found in server lookup mapping' }, 'a b'],
    ['GET', { status: 500, body: 'invalid filter' }, 'a a'],
    ['GET', { status: 403 }, 'a a'],
    ['GET', { status: 429, body: TOO_MANY_CONNECTIONS }, 'ab b'],
    ['GET', { status: 429, body: 'rate limit exceeded' }, 'a a'],
    ['PUT', { status: 429, body: TOO_MANY_CONNECTIONS }, 'a b'],
    ['PUT', REFUSED, 'ab b'],
    ['PUT', RESET, 'a b'],
    ['PUT', { hangs: true }, 'a b'],
    ['PUT', { status: 502 }, 'a b'],
  ])('two %s requests after %j reach %s', async (method, failure, expected) => {
    const { env, hosts, client } = setUp(failure);
    const reached = [];
    for (let i = 0; i < 2; i++) {
      const result = Promise.allSettled([method === 'GET' ? client.kv.get('k') : client.kv.put('k', 'v')]);
      await elapse(env, 30_000);
      expect((await result)[0].status).toBe(hosts.at(-1) === 'b' ? 'fulfilled' : 'rejected');
      reached.push(hosts.splice(0).join(''));
    }
    expect(reached.join(' ')).toBe(expected);
  });

  test.each([
    ['TimeoutError', 'b'],
    ['AbortError', 'a'],
  ])("after the caller's %s, the next request goes to %s", async (name, expected) => {
    const { hosts, client } = setUp({ hangs: true });
    const caller = new AbortController();
    const renewal = client.session.renew('s', { signal: caller.signal });
    caller.abort(new DOMException('', name));
    await expect(renewal).rejects.toBe(caller.signal.reason);
    void client.kv.get('k');
    expect(hosts).toEqual(['a', expected]);
  });

  test('each is tried once', async () => {
    const { hosts, client } = setUp(REFUSED, REFUSED);
    const error = await client.kv.get('k').catch((reason) => reason);
    expect(error).toBeInstanceOf(RegistryUnavailableError);
    expect(error).toBeInstanceOf(TypeError);
    expect(error).toMatchObject({ address: 'https://b', cause: { code: 'ECONNREFUSED' } });
    expect(hosts).toEqual(['a', 'b']);
  });
});

describe('a token function', () => {
  test.each([
    [['old', 'new'], ['old', 'new'], true],
    [['old', 'old'], ['old'], false],
    [[null, 'new'], [null, 'new'], true],
  ])('that returns %j sends %j when the first is refused', async (tokens, expected, isApplied) => {
    const { fetch, requests } = fakeServer({ status: 403 }, { body: true });
    const client = createClient({ fetch, token: async () => tokens.shift() });
    expect(await client.kv.put('k', 'v').catch(() => false)).toBe(isApplied);
    expect(requests.map(({ headers }) => headers.get('x-consul-token'))).toEqual(expected);
  });

  test('fails with its own error, and cannot hang a request', async () => {
    const env = simulatedEnv(1);
    const failure = new Error('no secret');
    const token = vi
      .fn()
      .mockRejectedValueOnce(failure)
      .mockReturnValue(new Promise(() => {}));
    const client = createClient({ env, fetch: fakeServer().fetch, token });
    await expect(client.kv.get('k')).rejects.toBe(failure);
    const hanging = expect(client.kv.get('k')).rejects.toThrow('timed out');
    await elapse(env, 30_000);
    await hanging;
  });
});

test('an invalid token is not quoted', async () => {
  await expect(createClient({ token: 'sec\nret' }).kv.get('k')).rejects.toThrow(/^the token contains[\w ]+$/);
});

describe("under the 300 s header timeout of Node's fetch", () => {
  function idleRegistry() {
    const env = simulatedEnv(1);
    const fetch = async (url) => {
      const query = new URL(url).searchParams;
      const heldMs = query.has('index') ? Number.parseInt(query.get('wait') ?? '300000', 10) * (17 / 16) : 0;
      await sleep(env.clock, Math.min(heldMs, 300_000));
      if (heldMs >= 300_000)
        throw new TypeError('fetch failed', { cause: { code: 'UND_ERR_HEADERS_TIMEOUT' } });
      return new Response('[]', { headers: { 'X-Consul-Index': '5' } });
    };
    return { env, client: createClient({ env, fetch }) };
  }

  test.each([{}, { waitMs: 600_000 }])('an idle watch with %j reports no error', async (options) => {
    const { env, client } = idleRegistry();
    const onRetry = vi.fn();
    void Array.fromAsync(client.kv.watch('k', { ...options, onRetry }));
    await elapse(env, 3_600_000);
    expect(onRetry).not.toHaveBeenCalled();
  });

  test('a long blocking query lasts for its whole wait', async () => {
    const { env, client } = idleRegistry();
    const done = vi.fn();
    void client.kv.list('k', { index: 5n, waitMs: 600_000 }).then(done);
    await elapse(env, 599_000);
    expect(done).not.toHaveBeenCalled();
    await elapse(env, 20_000);
    expect(done).toHaveBeenCalledWith([]);
  });
});

test('instanceof recognizes the errors of another copy, but a subclass only its own', async () => {
  const other = await import('./transport.ts?copy');
  class Special extends RequestError {}
  const error = new other.RequestError('GET /', 500, '');
  expect(other.RequestError).not.toBe(RequestError);
  expect(error).toBeInstanceOf(RequestError);
  expect(new Special('GET /', 500, '')).toBeInstanceOf(Special);
  for (const stranger of [Special, RegistryUnavailableError]) expect(error).not.toBeInstanceOf(stranger);
  expect(null).not.toBeInstanceOf(RequestError);
});

test.each([{ address: [] }, { address: ['a:1', 'b'] }, { backoff: { maxMs: 0 } }, { domain: '.' }])(
  'the options %j are rejected',
  (options) => expect(() => createClient(options)).toThrow(/must|required/),
);
