/** Two requests that differ in one part of their scope never get each other's response. */

import * as fc from 'fast-check';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { eventually } from '../shared/testing/eventually.ts';
import { coalescingKey } from './cache/cache-key.ts';
import { FakePool } from './testing/fake-pool.ts';
import { openTestApp, type TestApp } from './testing/harness.ts';

/** How a request selects each part, and how Consul Enterprise reads it. */
const SELECTORS = {
  datacenter: ['?datacenter', '?dc'],
  namespace: ['?ns', 'x-consul-namespace'],
  partition: ['?partition', 'x-consul-partition'],
  peer: ['?peer'],
  group: ['?sameness-group', '?sg'],
  future: ['x-consul-future'],
};
const PARTS = Object.keys(SELECTORS);

const markOf = (scope) => `scope_${PARTS.map((part) => scope[part] ?? 'none').join('_')}_end`;
const marksIn = (text) => [...new Set(text.match(/scope_\w+?_end/g))];

let pool: FakePool;
let gateway: TestApp;
let isDown = false;
let names = 0;
/** The blocking queries that the agent holds. */
const held = new Set();

function serve(_, request, response) {
  const { pathname, searchParams } = new URL(request.url, 'http://agent');
  if (!/^\/v1\/(health\/service\/|catalog\/(nodes|services)|internal\/ui\/nodes)/.test(pathname))
    return false;
  if (isDown) return Boolean(response.writeHead(500).end('No cluster leader'));
  const selected = (selector) =>
    selector[0] === '?' ? searchParams.get(selector.slice(1)) : request.headers[selector];
  const ID = markOf(
    Object.fromEntries(PARTS.map((part) => [part, SELECTORS[part].map(selected).find(Boolean)])),
  );
  const Service = { ID, Service: 'web', Address: '10.0.0.1', Port: 80, Tags: [], Meta: {} };
  const Checks = [
    {
      Node: 'n',
      CheckID: ID,
      Name: 'a',
      Output: '',
      Type: 'ttl',
      ServiceID: ID,
      ServiceName: 'web',
      Status: 'passing',
    },
  ];
  const body = pathname.includes('/health/')
    ? [{ Node: { Node: 'n', Address: '10.0.0.1' }, Service, Checks }]
    : [{ Node: 'n', Services: [Service], Checks }];
  const headers = { 'X-Consul-Index': '5', 'X-Consul-KnownLeader': 'true', 'X-Consul-LastContact': '0' };
  const reply = () => response.writeHead(200, headers).end(JSON.stringify(body));
  if (searchParams.get('index') !== '5') reply();
  else if (searchParams.has('released')) held.add(reply);
  return true;
}

beforeAll(async () => {
  pool = await FakePool.start(['s1']);
  pool.hasPoolRoute = false;
  pool.override = serve;
  gateway = await openTestApp(pool, { retryDeadlineMs: 50, maxBlockingQueries: 10_000 });
});

afterAll(async () => {
  await gateway.stop();
  await pool.stop();
});

/** @param scope a list of `[part, selector, value]` */
function send(target, scope) {
  const query = scope.flatMap(([, selector, value]) =>
    selector[0] === '?' ? `&${selector.slice(1)}=${value}` : [],
  );
  const headers = scope.flatMap(([, selector, value]) => (selector[0] === '?' ? [] : [[selector, value]]));
  return gateway.app.request(target + query.join(''), { headers });
}

const read = async (target, scope) => (await send(target, scope)).text();

/** The first rounds warm the caches. */
async function repeatedly(target, scopes) {
  const texts = scopes.map(() => '');
  for (let round = 0; round < 4; round++)
    for (const [at, scope] of scopes.entries()) texts[at] += await read(target, scope);
  return texts;
}

const PATHS = {
  'concurrent reads': (name, scopes) =>
    Promise.all(
      scopes.map(async (scope) =>
        (await Promise.all([1, 2, 3].map(() => read(`/v1/health/service/${name}?a`, scope)))).join(),
      ),
    ),
  async 'blocking queries'(name, scopes) {
    const texts = Promise.all(
      scopes.map((scope) => read(`/v1/health/service/${name}?index=5&released`, scope)),
    );
    let isDone = false;
    void texts.finally(() => (isDone = true));
    await eventually(() => {
      for (const reply of held) if (held.delete(reply)) reply();
      return isDone;
    });
    return texts;
  },
  views: (name, scopes) => repeatedly(`/v1/health/service/${name}?stale`, scopes),
  'views of cached reads': (name, scopes) => repeatedly(`/v1/health/service/${name}?cached`, scopes),
  async 'stored responses'(name, scopes) {
    // No view serves this parameter.
    const target = `/v1/health/service/${name}?stale&wait=1s`;
    await repeatedly(target, scopes);
    isDown = true;
    return Promise.all(scopes.map((scope) => read(target, scope))).finally(() => (isDown = false));
  },
  'Prometheus discovery': (name, scopes) => repeatedly(`/v1/prometheus/sd?service=${name}`, scopes),
  'health metrics': (name, scopes) => repeatedly(`/v1/prometheus/health?service=${name}`, scopes),
  async watches(name, scopes) {
    const streams = [];
    for (const scope of scopes)
      streams.push((await send(`/v1/watch?health=${name}`, scope)).body.getReader());
    return Promise.all(
      streams.map(async (stream) => {
        let text = '';
        while (!text.includes('_end')) text += new TextDecoder().decode((await stream.read()).value);
        await stream.cancel();
        return text;
      }),
    );
  },
};

const selection = (part, values) =>
  fc.tuple(fc.constant(part), fc.constantFrom(...SELECTORS[part]), fc.constantFrom(...values));

test.each(Object.keys(PATHS))('%s', async (path) => {
  for (const part of PARTS) {
    const others = fc.tuple(
      ...PARTS.filter((each) => each !== part).map((each) => selection(each, ['', '', 'a'])),
    );
    const property = fc.asyncProperty(
      others,
      selection(part, ['red']),
      selection(part, ['', 'blue']),
      async (common, first, second) => {
        const scopes = [first, second].map((each) => [...common, each].filter(([, , value]) => value !== ''));
        const texts = await PATHS[path](`web${++names}`, scopes);
        const expected = scopes.map((scope) => [
          markOf(Object.fromEntries(scope.map(([name, , value]) => [name, value]))),
        ]);
        expect(texts.map(marksIn)).toEqual(expected);
      },
    );
    await fc.assert(property, { seed: 1, numRuns: 4, endOnFailure: true });
  }
});

test('the health metrics of the whole catalog follow the partition', async () => {
  const scopes = ['red', 'blue'].map((name) => [['partition', 'x-consul-partition', name]]);
  expect((await repeatedly('/v1/prometheus/health?a', scopes)).map(marksIn)).toEqual([
    [markOf({ partition: 'red' })],
    [markOf({ partition: 'blue' })],
  ]);
});

test.each(['sd', 'health'])(
  "/v1/prometheus/%s does not take the local services for a peer's",
  async (route) => {
    const response = await gateway.app.request(`/v1/prometheus/${route}?peer=west`);
    expect([response.status, await response.text()]).toEqual([400, expect.stringContaining('service=NAME')]);
  },
);

const refusePartitions = (node, request, response) =>
  /partition/.test(request.url + request.rawHeaders.join().toLowerCase())
    ? Boolean(response.writeHead(400).end('Partitions are a Consul Enterprise feature'))
    : serve(node, request, response);

test('a scrape of the default partition works where agents refuse partitions', async () => {
  pool.override = refusePartitions;
  const statusOf = async (selector, value) =>
    (await send('/v1/prometheus/sd?service=community', [['', selector, value]])).status;
  for (const selector of SELECTORS.partition)
    expect([await statusOf(selector, 'default'), await statusOf(selector, 'red')]).toEqual([200, 400]);
  pool.override = serve;
});

test('a watch with the header of the default partition works where agents refuse partitions', async () => {
  pool.override = refusePartitions;
  const statusOf = async (value) => {
    const response = await send('/v1/watch?health=community', [['', 'x-consul-partition', value]]);
    await response.body.cancel();
    return response.status;
  };
  expect([await statusOf('default'), await statusOf('red')]).toEqual([200, 400]);
  pool.override = serve;
});

test('keys of stored responses are those of 0.9.0, unless the request has a header that it ignored', () => {
  const headers = ['X-Consul-Namespace', 'a', 'X-Request-Id', '1', 'Accept', '*/*', 'X-Consul-Token', 't'];
  const released = '/v1/kv/a?stale\nx-consul-namespace:a\naccept:*/*\nx-consul-token:t';
  const keyWith = (...more) => coalescingKey('/v1/kv/a?stale', [...headers, ...more]);
  expect([keyWith(), keyWith('X-Consul-Partition', ''), keyWith('X-Consul-Index', '7')]).toEqual(
    Array(3).fill(released),
  );
  expect(keyWith('X-Consul-Partition', 'red')).toBe(`${released}\nx-consul-partition:red`);
});
