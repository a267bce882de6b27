/**
 * The whole gateway in simulated time, in front of an agent with a service whose list exceeds the response buffer.
 *
 * @module-tag unit-isolated
 */

import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { sleep } from '../../shared/env.ts';
import { FINGERPRINT_HEADER } from '../../shared/http/permission-epoch.ts';
import { ledger } from '../../shared/load/ledger.ts';
import { silentLogger } from '../../shared/log.ts';
import { turns } from '../../shared/testing/eventually.ts';
import { simulatedEnv } from '../../shared/testing/simulated-env.ts';
import { createApp } from '../app.ts';
import { headerOf, textResponse } from '../http/message.ts';
import { createServices } from '../services.ts';
import { parseSettings } from '../settings.ts';
import { POOL_PATH } from '../upstream/pool-listing.ts';
import { UpstreamError } from '../upstream/transport.ts';
import { createMemoryState } from './store.ts';

const COUNT = 1000;
const SD = '/v1/prometheus/sd?service=web';
const V6 = '/resolve?name=web.service.consul&type=AAAA';
const LISTING = [
  { node: 's', role: 'server', status: 'alive', httpAddress: 'http://s', isLeader: true, isSelf: true },
];

const instance = (n: number, Address = '') => ({
  Node: { Node: `host-${n}`, Address: `10.0.${n >> 8}.${n & 255}`, Datacenter: 'dc1', Meta: null },
  Service: { ID: 'web', Service: 'web', Address, Port: 80, Tags: [], Weights: { Passing: 1, Warning: 1 } },
  Checks: [
    {
      Node: `host-${n}`,
      CheckID: 'c',
      Name: 'c',
      ServiceID: 'web',
      ServiceName: 'web',
      Status: 'passing',
      Output: 'x'.repeat(1000),
    },
  ],
});

function setUp({ sendsChanges = true, isLongRunning = true, count = COUNT } = {}) {
  const env = simulatedEnv(1);
  const { clock } = env;
  const entries = new Map(Array.from({ length: count }, (_, n) => [n, instance(n)]));
  /** The host that changed at each index. */
  const changed = [0, 0];
  const agent = { isDown: false, visibility: 'all', completeLists: 0, listMs: 0 };
  const respond = (value: unknown) => {
    const headers = ['X-Consul-Index', `${changed.length - 1}`, FINGERPRINT_HEADER, agent.visibility];
    const response = textResponse(200, JSON.stringify(value), headers);
    return response.body.length > 2 ** 20
      ? { ...response, body: new Blob([response.body]).stream() }
      : response;
  };
  const send = async (_url, { target, headers }) => {
    const { pathname, searchParams: query } = new URL(target, 'http://s');
    const since = Number(query.get('index'));
    const endMs = clock.monotonicMs() + Number.parseInt(query.get('wait') ?? '0', 10);
    while (since >= changed.length - 1 && clock.monotonicMs() < endMs && !agent.isDown)
      await sleep(clock, 250);
    if (agent.isDown) throw new UpstreamError('connect', 'refused');
    expect(headers.filter((text) => text.startsWith(':'))).toEqual([]);
    if (target === POOL_PATH) return respond(LISTING);
    if (pathname === '/v1/acl/token/self')
      return headerOf(headers, 'x-consul-token') === 'unknown'
        ? textResponse(403, 'ACL not found')
        : respond({});
    if (pathname === '/v1/catalog/nodes') return respond([{ Node: 's' }]);
    if (pathname !== '/v1/health/service/web') return respond([]);
    const isVisible = (n: number) => entries.has(n) && (agent.visibility === 'all' || n !== 0);
    const hasChanges = sendsChanges && query.has('changes');
    const hosts = hasChanges && since > 0 ? [...new Set(changed.slice(since + 1))] : undefined;
    const Nodes = (hosts ?? [...entries.keys()]).filter(isVisible).map((n) => entries.get(n));
    if (hosts === undefined) agent.completeLists++;
    if (hosts === undefined && agent.listMs > 0) await sleep(clock, agent.listMs);
    const Changed = (hosts ?? []).map((n) => ({ Node: `host-${n}`, ServiceID: 'web', ServiceName: 'web' }));
    return respond(
      hasChanges ? { Since: hosts ? since : 0, Visibility: agent.visibility, Changed, Nodes } : Nodes,
    );
  };
  const settled = async (work) => {
    let isDone = false;
    const end = () => {
      isDone = true;
    };
    Promise.resolve(work).then(end, end);
    for (await turns(2); !isDone; await turns(2)) clock.fireNext();
    return work;
  };
  const durableState = createMemoryState(1e7, () => clock.monotonicMs());
  const stored = Promise.withResolvers();
  const start = () => {
    const services = createServices({
      settings: parseSettings({
        GATEWAY_NODES: 'http://s',
        GATEWAY_DATACENTER: 'dc1',
        GATEWAY_ACL_CACHE_TTL: '1h',
      }),
      transport: { send, forget: () => undefined, close: async () => undefined },
      sharedState: createMemoryState(1e7, () => clock.monotonicMs()),
      durableState: {
        ...durableState,
        close: async () => undefined,
        async set(key, value, ttlMs) {
          await durableState.set(key, value, ttlMs);
          if (Buffer.from(value).includes('listStatus')) stored.resolve();
        },
      },
      isLongRunning,
      env,
      logger: silentLogger,
    });
    if (isLongRunning) services.poller.start();
    onTestFinished(() => settled(services.stop()));
    const app = createApp(services);
    const request = (path, token = 'ann') => app.request(path, { headers: { 'X-Consul-Token': token } });
    const get = (path, token?) =>
      settled(
        (async () => {
          const response = await request(path, token);
          return { status: response.status, text: await response.text() };
        })(),
      );
    const json = async (path, token?) => JSON.parse((await get(path, token)).text);
    return { ...services, request, get, json };
  };
  const change = (n: number, entry?: object) => {
    if (entry === undefined) entries.delete(n);
    else entries.set(n, entry);
    changed.push(n);
  };
  const pass = (ms: number) => settled(sleep(clock, ms));
  return { agent, entries, change, start, settled, pass, stored: stored.promise };
}

function limitMemory(bytes: number) {
  ledger.limitBytes = bytes;
  onTestFinished(() => {
    ledger.limitBytes = Number.POSITIVE_INFINITY;
  });
}

describe.each([
  ['with changes', {}, 0],
  ['on Workers', { isLongRunning: false }, 0],
  ['from an agent that sends no changes', { sendsChanges: false }, undefined],
])('%s', (_name, options, furtherLists) => {
  test('DNS and Prometheus follow additions, changes and removals', async () => {
    const { agent, change, start, pass } = setUp(options);
    const { get, json } = start();
    const observe = async () => {
      await pass(1000);
      const { text } = await get('/v1/prometheus/health?service=web');
      return [
        (await json(V6)).Answer?.map(({ data }) => data).sort() ?? [],
        (await json(SD)).length,
        text.match(/^consul_catalog_service_node_healthy/gm)?.length,
      ];
    };
    expect(await observe()).toEqual([[], COUNT, COUNT]);
    agent.completeLists = 0;
    change(5, instance(5, '2001:db8::5'));
    change(COUNT, instance(COUNT, '2001:db8::1'));
    expect(await observe()).toEqual([['2001:db8::1', '2001:db8::5'], COUNT + 1, COUNT + 1]);
    change(5);
    change(6);
    expect(await observe()).toEqual([['2001:db8::1'], COUNT - 1, COUNT - 1]);
    expect(await observe()).toEqual([['2001:db8::1'], COUNT - 1, COUNT - 1]);
    if (furtherLists !== undefined) expect(agent.completeLists).toBe(furtherLists);
  });

  test('an instance that the token may no longer read disappears', async () => {
    const { agent, start, pass } = setUp(options);
    const { json } = start();
    expect(await json(SD)).toHaveLength(COUNT);
    agent.visibility = 'some';
    await pass(3000);
    expect(await json(SD)).toHaveLength(COUNT - 1);
  });
});

test('a change that no response reports is found within five minutes', async () => {
  const { entries, start, pass } = setUp();
  const { json } = start();
  await json(SD);
  entries.delete(3);
  await pass(300_000);
  expect(await json(SD)).toHaveLength(COUNT - 1);
});

test('a service that shrinks is read in the plain form again, and its copy is released', async () => {
  const { change, start, pass } = setUp();
  const { json } = start();
  const usedBytes = ledger.usedBytes;
  await json(SD);
  expect(ledger.usedBytes).toBeGreaterThan(usedBytes + 100 * COUNT);
  for (let n = 2; n < COUNT; n++) change(n);
  await pass(1000);
  expect(await json(SD)).toHaveLength(2);
  await pass(300_000);
  expect(await json(SD)).toHaveLength(2);
  expect(ledger.usedBytes).toBeLessThan(usedBytes + 10 * COUNT);
});

test('the copies for several tokens share their entries', async () => {
  const { json } = setUp().start();
  const before = ledger.usedBytes;
  await json(SD, 'ann');
  const firstBytes = ledger.usedBytes - before;
  await json(SD, 'bob');
  expect(ledger.usedBytes - before).toBeLessThan(1.05 * firstBytes);
});

test('a restarted gateway answers from the stored list during an outage, but not for another token or a client', async () => {
  const { agent, change, start, pass, stored } = setUp();
  change(5, instance(5, '2001:db8::5'));
  const first = start();
  await pass(1000);
  expect((await first.json(V6)).Answer).toHaveLength(1);
  await stored;
  agent.isDown = true;
  expect((await first.json(V6)).Answer).toHaveLength(1);
  first.drain();
  const { json, get } = start();
  await pass(5000);
  expect((await json(V6)).Answer).toMatchObject([{ data: '2001:db8::5' }]);
  expect((await json('/resolve?name=web.service.consul&type=A')).Answer).toHaveLength(COUNT - 1);
  expect((await json(V6, 'bob').catch(() => ({}))).Answer).toBeUndefined();
  expect((await get('/v1/health/service/web?stale&dc=dc1')).status).toBe(503);
});

test('the time that a complete list takes is not mistaken for an outage', async () => {
  const { agent, change, start, pass, stored } = setUp({ sendsChanges: false });
  const { json, lists } = start();
  const restore = vi.spyOn(lists, 'restore');
  await pass(1000);
  expect((await json(V6)).Answer).toBeUndefined();
  await stored;
  change(5, instance(5, '2001:db8::5'));
  agent.listMs = 2000;
  await pass(20_000);
  expect((await json(V6)).Answer).toHaveLength(1);
  expect(restore).not.toHaveBeenCalled();
});

test('a list that exceeds the memory limit is refused as a whole, and holds no memory afterwards', async () => {
  limitMemory(4 * 2 ** 20);
  const { start } = setUp({ count: 3000 });
  const { get, json, listMemory } = start();
  const { maxBodyBytes } = listMemory;
  const refusal = {
    status: 503,
    text: expect.stringContaining("does not fit into the gateway's memory limit of 4 MiB"),
  };
  expect(await get(SD)).toEqual(refusal);
  expect(await get('/v1/watch?health=web')).toEqual(refusal);
  expect((await json(V6)).Status).toBe(2);
  expect(listMemory.maxBodyBytes).toBe(maxBodyBytes);
  limitMemory(512 * 2 ** 20);
  expect(await json(SD)).toHaveLength(3000);
});

test('a change during a long snapshot follows it as an event', async () => {
  const { change, start, settled, pass } = setUp({ count: 15_000 });
  const response = await settled(start().request('/v1/watch?health=web'));
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  let text = (await settled(reader.read())).value + (await settled(reader.read())).value;
  change(14_999);
  await pass(20_000);
  for (let last = ''; !last.includes('event: delete'); text += last)
    last = (await settled(reader.read())).value;
  await reader.cancel();
  const [snapshot, removal] = text.match(/^data: .*/gm).map((line) => JSON.parse(line.slice(6)));
  expect(snapshot.entries).toHaveLength(15_000);
  expect(snapshot.entries.at(-1).value).toEqual(instance(14_999));
  expect(removal.key).toBe('host-14999/web');
});
