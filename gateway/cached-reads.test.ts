import { afterEach, beforeEach, expect, test } from 'vitest';
import { eventually } from '../shared/testing/eventually.ts';
import type { RunningGateway } from './adapters/node/start.ts';
import { FakePool } from './testing/fake-pool.ts';
import { startTestGateway } from './testing/harness.ts';

let pool: FakePool;
let gateway: RunningGateway;

beforeEach(async () => {
  pool = await FakePool.start(['s1', 's2', 's3']);
  gateway = await startTestGateway(pool);
});

afterEach(async () => {
  await gateway.stop();
  await pool.stop();
});

const lookups = (part: string) =>
  pool.nodes.flatMap(({ requests }) => requests.filter((line) => line.includes(part)));

test('a watch stream delivers changes, survives a leader crash and ends on shutdown', async () => {
  const response = await fetch(`${gateway.url}/v1/watch?kv=a`);
  expect(response.headers.get('content-type')).toBe('text/event-stream; charset=utf-8');
  expect(response.headers.get('x-accel-buffering')).toBe('no');
  let text = '';
  let isOver = false;
  const reading = (async () => {
    for await (const chunk of response.body ?? []) text += Buffer.from(chunk).toString();
    isOver = true;
  })();
  await eventually(() => text.includes('event: snapshot'), 'the snapshot');
  pool.cluster.put('a', 'one');
  await eventually(() => text.includes(btoa('one')), 'the first change');
  await pool.kill('s1');
  pool.cluster.setLeader('s2');
  pool.cluster.put('a', 'two');
  await eventually(() => text.includes(btoa('two')), 'the change under a new leader');
  expect(text.match(/event: put/g)?.length).toBe(2);
  await gateway.stop();
  await reading;
  expect(isOver).toBe(true);
});

test('a stream is released when its client disconnects', async () => {
  const controller = new AbortController();
  const response = await fetch(`${gateway.url}/v1/watch?kv=a`, { signal: controller.signal });
  expect(response.status).toBe(200);
  controller.abort();
  await eventually(() => lookups('/v1/kv/a').length > 0, 'the blocking query');
  const metrics = async () => (await fetch(`${gateway.url}/metrics`)).text();
  while (!(await metrics()).includes('proconsul_gateway_streams{state="open"} 0'));
});

test('repeated stale reads are served from a view, and from an agent when the view is too old', async () => {
  pool.cluster.put('a', 'one');
  const read = (headers: Record<string, string> = {}) => fetch(`${gateway.url}/v1/kv/a?stale`, { headers });
  for (let i = 0; i < 3; i++) await (await read()).text();
  await eventually(() => lookups('index=').length > 0, 'the view’s blocking query');
  const before = lookups('/v1/kv/a').length;
  for (let i = 0; i < 20; i++) expect(await (await read()).text()).toContain(btoa('one'));
  expect(lookups('/v1/kv/a').length).toBe(before);
  const index = pool.cluster.index;
  expect(await (await read({ 'X-Consul-Index': String(index) })).text()).toContain(btoa('one'));
  expect(lookups('/v1/kv/a').length).toBe(before);
  await (await read({ 'X-Proconsul-Min-Index': String(index + 1) })).text();
  expect(lookups('/v1/kv/a')).toContain('GET /v1/kv/a');
  expect((await read({ 'X-Proconsul-Min-Index': 'x' })).status).toBe(400);
  pool.cluster.put('a', 'two');
  while (!(await (await read()).text()).includes(btoa('two')));
});
