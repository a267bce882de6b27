/** Two independent gateways provide read-your-writes consistency and deliver each change once. */

import { afterAll, beforeAll, expect, test } from 'vitest';
import type { LocalCluster } from '../../../launch/local-cluster.ts';
import { fetchJson } from '../../../launch/programs.ts';
import { type Change, createClient, valueText } from '../../../shared/client/client.ts';
import type { HealthEntry } from '../../../shared/model/catalog.ts';
import type { KvEntry } from '../../../shared/model/kv.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { requestText } from '../../../shared/testing/request.ts';
import { startTestGateway, type TestGateway } from '../gateway-process.ts';
import { startSecuredCluster, useSecuredCluster } from '../security.ts';

useSecuredCluster();

let pool: LocalCluster;
let gateways: TestGateway[];

const nodes = () => pool.agents.map(({ url }) => url).join(',');

beforeAll(async () => {
  pool = await startSecuredCluster({ servers: 3, clients: 1, hasGateway: false });
  gateways = await Promise.all([startTestGateway(nodes()), startTestGateway(nodes())]);
});

afterAll(async () => {
  await Promise.all((gateways ?? []).map(({ process }) => process.stop('SIGKILL')));
  await pool?.stop();
});

const urlOf = (turn: number) => gateways[turn % gateways.length]?.url ?? '';

test('a client alternating between gateways reads its own writes', async () => {
  for (let turn = 0; turn < 60; turn++) {
    const key = `/v1/kv/alternating/${turn % 3}`;
    const put = await fetch(urlOf(turn) + key, { method: 'PUT', body: String(turn) });
    expect(await put.text()).toBe('true');
    expect(await (await fetch(`${urlOf(turn + 1)}${key}?raw`)).text()).toBe(String(turn));
  }
  for (let turn = 0; turn < 20; turn++) {
    const body = JSON.stringify({ ID: `alt-${turn}`, Name: 'alternating', Port: turn });
    expect((await fetch(`${urlOf(turn)}/v1/agent/service/register`, { method: 'PUT', body })).status).toBe(
      200,
    );
    const found = await fetchJson<{ ServiceID: string }[]>(
      `${urlOf(turn + 1)}/v1/catalog/service/alternating`,
    );
    expect(found?.map(({ ServiceID }) => ServiceID)).toContain(`alt-${turn}`);
  }
});

test.each(['stale', 'cached'])(
  '?%s reads never return an index below the requested minimum',
  async (mode) => {
    const path = '/v1/catalog/service/seen';
    let lastCount = 0;
    for (let turn = 0; turn < 40; turn++) {
      const body = JSON.stringify({ ID: `${mode}-${turn}`, Name: 'seen', Port: turn });
      await fetch(`${urlOf(turn)}/v1/agent/service/register`, { method: 'PUT', body });
      const seen = await fetch(urlOf(turn) + path);
      lastCount = ((await seen.json()) as unknown[]).length;
      const index = seen.headers.get('x-consul-index') ?? '';
      // Repeat until the other gateway creates a view, so that freshness depends on the header.
      for (let again = 0; again < 3; again++) {
        const read = await fetch(`${urlOf(turn + 1)}${path}?${mode}`, {
          headers: { 'X-Consul-Index': index },
        });
        expect(((await read.json()) as unknown[]).length).toBeGreaterThanOrEqual(lastCount);
        expect(Number(read.headers.get('x-consul-index'))).toBeGreaterThanOrEqual(Number(index));
      }
    }
    const metrics = await Promise.all(
      gateways.map(async ({ url }) => (await fetch(`${url}/metrics`)).text()),
    );
    expect(metrics.join('\n')).toMatch(/proconsul_gateway_views\{state="views"\} [1-9]/);
  },
);

/** Collects watch events from the currently selected gateway. */
function follow() {
  const reported: Change[] = [];
  const caller = new AbortController();
  let at = 0;
  const retries: unknown[] = [];
  const client = createClient({
    address: 'http://gateway.invalid',
    fetch: (input, init) => fetch(String(input).replace('http://gateway.invalid', urlOf(at)), init),
  });
  const topics = { keys: ['told/'], health: ['told'], services: ['told'] };
  const over = (async () => {
    const onRetry = (error: unknown) => retries.push(error);
    for await (const change of client.changes(topics, { signal: caller.signal, onRetry }))
      reported.push(change);
  })();
  return {
    told: reported,
    retries,
    /** Directs new connections to the other gateway. */
    move: () => {
      at++;
    },
    stop: async () => {
      caller.abort();
      await over;
    },
    of: (topic: string) => reported.filter((change) => change.topic === topic && change.kind !== 'snapshot'),
  };
}

const textOf = (change: Change) => (change.kind === 'put' ? valueText(change.value as KvEntry) : undefined);

async function leader() {
  const address = await fetchJson<string>(`${urlOf(0)}/v1/status/leader`);
  const found = pool.agents.find(({ ports }) => address?.endsWith(`:${ports.server}`));
  if (found === undefined) throw new Error(`no agent listens on ${address}`);
  return found;
}

test('changes arrive once and in order across a leader crash and a gateway replacement', async () => {
  const following = follow();
  await eventually(async () => following.told.length === 3, 'the snapshots');
  const acknowledged: string[] = [];
  let isDone = false;
  const writer = (async () => {
    for (let n = 0; !isDone; n++) {
      const response = await fetch(`${urlOf(1)}/v1/kv/told/${n}`, { method: 'PUT', body: `v${n}` });
      if (response.status === 200) acknowledged.push(`told/${n}`);
      await response.arrayBuffer();
    }
  })();
  const written = async (count: number) => {
    const until = acknowledged.length + count;
    await eventually(async () => acknowledged.length >= until, 'writes');
  };
  await written(30);
  const dying = await leader();
  dying.process.kill('SIGKILL');
  await dying.process.exited;
  await written(30);
  following.move();
  gateways[0]?.process.kill('SIGKILL');
  await gateways[0]?.process.exited;
  await written(30);
  isDone = true;
  await writer;
  await eventually(async () => {
    const keys = new Set(following.of('kv:told/').map((change) => ('key' in change ? change.key : '')));
    return acknowledged.every((key) => keys.has(key));
  }, 'every write to be reported');
  const puts = following.of('kv:told/');
  expect(puts.every(({ kind }) => kind === 'put')).toBe(true);
  const keys = puts.map((change) => ('key' in change ? change.key : ''));
  expect(new Set(keys).size).toBe(keys.length);
  expect(keys).toEqual(keys.toSorted((a, b) => Number(a.slice(5)) - Number(b.slice(5))));
  expect(puts.map(textOf)).toEqual(keys.map((key) => `v${key.slice(5)}`));
  expect(following.retries.length).toBeGreaterThan(0);

  await fetch(`${urlOf(1)}/v1/kv/told/?recurse`, { method: 'DELETE' });
  await eventually(
    async () => following.of('kv:told/').length === 2 * keys.length,
    'every key to be reported as deleted',
  );
  const deletes = following.of('kv:told/').slice(keys.length);
  expect(deletes.every(({ kind }) => kind === 'delete')).toBe(true);
  await following.stop();
  dying.start();
  gateways[0] = await startTestGateway(nodes());
  await pool.waitUntilReady();
});

test('service registration, health changes and deregistration produce events', async () => {
  const following = follow();
  await eventually(async () => following.told.length === 3, 'the snapshots');
  const put = (path: string, body?: object) => requestText(urlOf(0) + path, { method: 'PUT', body });
  const statuses = () =>
    following.of('health:told').map((change) => {
      const entry = change.kind === 'put' ? (change.value as HealthEntry) : undefined;
      return entry?.Checks.find(({ ServiceID }) => ServiceID === 'told-1')?.Status ?? change.kind;
    });
  const last = (status: string) =>
    eventually(async () => statuses().at(-1) === status, `${status} to be reported`);
  await put('/v1/agent/service/register', { ID: 'told-1', Name: 'told', Port: 1, Check: { TTL: '10m' } });
  await last('critical');
  await put('/v1/agent/check/pass/service:told-1');
  await last('passing');
  await put('/v1/agent/service/deregister/told-1');
  await last('delete');
  // Events are ordered only within a topic.
  const reported = await eventually(() => {
    const changes = following.of('service:told');
    return changes.length > 1 && changes;
  }, 'its end');
  expect(reported.map((change) => [change.kind, 'key' in change ? change.key : ''])).toEqual([
    ['put', 'client1/told-1'],
    ['delete', 'client1/told-1'],
  ]);
  await following.stop();
});
