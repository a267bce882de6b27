import { expect, onTestFinished, test, vi } from 'vitest';
import { turns } from '../testing/eventually.ts';
import { simulatedEnv } from '../testing/simulated-env.ts';
import {
  createClient,
  InstanceUnavailableError,
  NoHealthyInstanceError,
  RegistryUnavailableError,
} from './client.ts';
import { fakeServer } from './testing/fake-server.ts';

const entry = (Address: string, Passing = 1, Status = 'passing') => ({
  Node: { Address: 'node' },
  Service: { ID: Address, Address, Port: 80, Weights: { Passing, Warning: 1 } },
  Checks: [{ Status }],
});
const REFUSED = new TypeError('fetch failed', { cause: { syscall: 'connect', code: 'ECONNREFUSED' } });
const RESET = new TypeError('fetch failed', { cause: { syscall: 'read', code: 'ECONNRESET' } });

/** @param responseOfA how the instance `a` responds; all others return 200 */
function setUp(responseOfA = {}, body = [entry('a'), entry('b')], later = { hangs: true }) {
  const env = simulatedEnv(1);
  const registry = fakeServer({ index: '1', body }, later);
  const errors = [];
  const client = createClient({ env, fetch: registry.fetch, onError: (error) => errors.push(error) });
  const hosts: string[] = [];
  const fetch = async (url, init) => {
    hosts.push(new URL(new Request(url, init).url).hostname);
    return hosts.at(-1) === 'a' ? fakeServer(responseOfA).fetch(url, init) : new Response();
  };
  const send = (init?: RequestInit, path = '/') => client.service('api', { fetch }).fetch(path, init);
  return { clock: env.clock, client, errors, registry, hosts, send };
}

test('balances by weight and status over one shared watch', async () => {
  const { hosts, registry, send } = setUp({}, [
    entry('a', 3),
    entry('::1', 9, 'warning'),
    entry(''),
    entry('c', 9, 'critical'),
  ]);
  for (let i = 0; i < 5; i++) await send();
  await turns(1);
  expect(hosts.toSorted()).toEqual(['[::1]', 'a', 'a', 'a', 'node']);
  expect(registry.requests).toHaveLength(2);
});

test('a redirect to a path stays on the instance, and is retried on another if that fails', async () => {
  const urls = [];
  const fetch = async (url) => {
    if (urls.push(url) === 2) throw RESET;
    return new Response(null, url.endsWith('/old') ? { status: 302, headers: { Location: '/new' } } : {});
  };
  expect((await setUp().client.service('api', { fetch }).fetch('/old')).status).toBe(200);
  expect(urls).toEqual(['http://a:80/old', 'http://a:80/new', 'http://b:80/new']);
});

test.each([
  [{ method: 'GET' }, RESET, 'ab'],
  [{ method: 'put', body: 'x' }, { status: 503 }, 'ab'],
  [{ method: 'GET' }, { status: 500 }, 'a'],
  [{ method: 'POST', body: 'x' }, REFUSED, 'ab'],
  [{ method: 'POST' }, new TypeError('fetch failed', { cause: new Error('bad port') }), 'ab'],
  [{ method: 'POST' }, RESET, 'a'],
  [{ method: 'PATCH' }, { status: 503 }, 'a'],
  [{ method: 'POST', redirect: 'follow' }, REFUSED, 'ab'],
  [{ method: 'PUT', body: new Blob(['x']).stream(), duplex: 'half' }, REFUSED, 'a'],
])('%j after %j reaches %s', async (init, failure, expected) => {
  const { hosts, send } = setUp(failure);
  const isOk = await send(init).then(
    ({ ok }) => ok,
    () => false,
  );
  expect([hosts.join(''), isOk]).toEqual([expected, expected === 'ab']);
});

test.each([
  [RESET, 1],
  [{ status: 500 }, 3],
])('ejects an instance temporarily after %j', async (failure, limit) => {
  const { clock, hosts, send } = setUp(failure);
  for (const expected of [limit, limit, limit + 1]) {
    for (let i = 0; i < 10; i++) await send();
    expect(hosts.filter((host) => host === 'a')).toHaveLength(expected);
    clock.advance(3000);
  }
});

test('bounds the attempts when every instance fails', async () => {
  const { hosts, send } = setUp(REFUSED, [entry('a')]);
  const error = await send().catch((reason) => reason);
  expect(error).toBeInstanceOf(InstanceUnavailableError);
  expect(error).toBeInstanceOf(TypeError);
  expect(error).toMatchObject({ service: 'api', url: 'http://a:80', cause: { code: 'ECONNREFUSED' } });
  expect(hosts).toHaveLength(3);
});

test('retries after a timeout', async () => {
  const { clock, hosts, send } = setUp({ hangs: true });
  const response = send();
  await turns(2);
  clock.advance(30_000);
  expect([(await response).ok, hosts]).toEqual([true, ['a', 'b']]);
});

test.each([REFUSED, { status: 500 }, { status: 403 }, { hangs: true }])(
  'keeps the last list when the registry fails with %j',
  async (failure) => {
    const { clock, errors, send } = setUp({}, undefined, failure);
    await send();
    expect((await send()).ok).toBe(true);
    await clock.advanceAsync(60_000);
    await turns(2);
    expect(clock.nextDueMs(), 'the idle watch has stopped').toBeUndefined();
    const response = send();
    await clock.advanceAsync(1000);
    expect((await response).ok).toBe(true);
    expect(errors.length > 0).toBe(!failure.hangs);
  },
);

test('reports bad arguments, an empty service and an unavailable registry', async () => {
  await expect(setUp().send({}, 'orders')).rejects.toThrow('begin with a slash');
  await expect(setUp().send({ body: 'x' })).rejects.toThrow('cannot have body');
  expect(() => setUp().client.service('api', { port: 70_000 })).toThrow('port must be');
  await expect(setUp({}, []).send()).rejects.toThrow(NoHealthyInstanceError);
  const client = createClient({ env: simulatedEnv(1), fetch: fakeServer(REFUSED).fetch });
  await expect(client.service('api').fetch('/')).rejects.toThrow(RegistryUnavailableError);
});

test('reads the list again after the process was frozen', async () => {
  const { clock, hosts, registry, send } = setUp({}, [entry('old')]);
  await send();
  await turns(1);
  registry.continueWith({ index: '2', body: [entry('new')] }, { hangs: true });
  vi.spyOn(clock, 'nowMs').mockReturnValue(clock.nowMs() + 60_000);
  await send();
  expect(hosts).toEqual(['old', 'new']);
});

test('on Workers, each request refreshes an expired list and none waits for another', async () => {
  vi.stubGlobal('navigator', { userAgent: 'Cloudflare-Workers' });
  onTestFinished(() => vi.unstubAllGlobals());
  const { clock, errors, hosts, registry, send } = setUp({}, [entry('old')]);
  await send();
  await send();
  expect([registry.requests.length, clock.nextDueMs()]).toEqual([1, undefined]);
  clock.advance(1000);
  const stuck = send();
  await turns(1);
  registry.continueWith({ index: '2', body: [entry('new')] }, REFUSED);
  await send();
  clock.advance(1000);
  await send();
  await send();
  expect([hosts, errors.length]).toEqual([['old', 'old', 'new', 'new', 'new'], 1]);
  await clock.advanceAsync(2000);
  expect((await stuck).ok).toBe(true);
});

test('instances have tags and Meta, and a watch yields only lists that differ', async () => {
  const tagged = { ...entry('a'), Service: { ...entry('a').Service, Tags: ['v2'], Meta: { zone: 'x' } } };
  const { client, registry } = setUp({}, [tagged]);
  const expected = { id: 'a', address: 'a', port: 80, tags: ['v2'], meta: { zone: 'x' } };
  expect(await client.service('api').instances()).toMatchObject([expected]);
  await turns(1);
  registry.continueWith(
    { index: '1', body: [tagged] },
    { index: '2', body: [tagged] },
    { index: '3', body: [] },
  );
  const lists = client.service('api').watch();
  expect([(await lists.next()).value, (await lists.next()).value]).toMatchObject([[expected], []]);
});
