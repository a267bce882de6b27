/**
 * Admits bursts of blocking queries near the limits. The HTTP/2 streams are fakes, so a burst takes one event-loop turn.
 *
 * @module-tag unit-isolated
 */

import { EventEmitter } from 'node:events';
import { expect, onTestFinished, test } from 'vitest';
import { requestMemory } from '../../shared/http/request-memory.ts';
import { eventually } from '../../shared/testing/eventually.ts';
import { Http2Exchange } from '../adapters/node/http2-exchange.ts';
import { FakePool } from '../testing/fake-pool.ts';
import { openTestApp } from '../testing/harness.ts';

const WATCH = '/v1/kv/a?index=9';

async function open(changes = {}, memory = {}) {
  const pool = await FakePool.start(['s1']);
  pool.override = (_, { url }) => url.includes('index=');
  const gateway = await openTestApp(pool, changes);
  const streams = [];
  const served = [];
  const send = (count: number, request = (_i: number) => [WATCH]) => {
    for (let i = 0; i < count; i++) {
      const [path, ...headers] = request(i);
      const stream = Object.assign(new EventEmitter(), { endAfterHeaders: true, closed: true });
      streams.push(stream);
      served.push(new Http2Exchange(stream, { ':path': path }, headers).serve(gateway.app.fetch));
    }
  };
  /** Cancels the oldest requests. */
  const cancel = (count = streams.length) => {
    for (const stream of streams.splice(0, count)) stream.emit('close');
    return Promise.all(served.splice(0, count));
  };
  let refused = 0;
  // Only a refused request is counted this way.
  gateway.callers.count = () => void refused++;
  Object.assign(requestMemory, memory);
  onTestFinished(async () => {
    await cancel();
    Object.assign(requestMemory, { totalBytes: Infinity, limitBytes: Infinity });
    await gateway.stop();
    await pool.stop();
  });
  const dequeued = () => eventually(async () => gateway.callers.scheduler.waiting === 0, 'an empty queue');
  return { gateway, send, cancel, dequeued, refused: () => refused };
}

test.each([
  ['identical queries', true, () => [WATCH], {}],
  ['different keys', false, (i) => [`/v1/kv/${i}?index=9`], {}],
  ['different tokens', false, (i) => [WATCH, 'x-consul-token', `${i}`], {}],
  ['queries that are never coalesced', false, () => ['/v1/agent/service/a?hash=1'], {}],
  ['watch streams', false, () => ['/v1/watch?service=a&index=9'], {}],
  ['identical queries with coalescing off', false, () => [WATCH], { coalesce: false }],
])('a burst of %s leaves memory for more: %s', async (_, hasRoom, request, changes) => {
  const { send, cancel } = await open(changes, { totalBytes: 128 * 1024 });
  send(60, request);
  expect(requestMemory.admitBlocking()).toBe(hasRoom);
  await cancel();
  expect(requestMemory.admitBlocking()).toBe(true);
});

test("a reloading client's new watches take the place of its cancelled ones, and no more", async () => {
  const { gateway, send, cancel, dequeued, refused } = await open({ maxInFlight: 300 });
  for (const round of [1, 2, 3]) {
    const ended = cancel();
    send(301);
    expect(refused()).toBe(round);
    await ended;
    await dequeued();
    expect(gateway.inFlight.total()).toBe(300);
  }
});

test.each([
  ['twice the limit', Infinity, 600],
  ['what fits into memory', 400 * 12 * 1024, 400],
  ['the limit, if memory is the lower bound', 1024, 300],
])('cancelled and open watches together stay within %s', async (_, limitBytes, most) => {
  const { gateway, send, cancel, refused } = await open({ maxInFlight: 300 }, { limitBytes });
  const ended = [1, 2, 3, 4].map(() => {
    send(300);
    return cancel();
  });
  expect(4 * 300 - refused()).toBe(most);
  await Promise.all(ended);
  expect(gateway.inFlight.total()).toBe(0);
});

test('identical queries count in full while cancelled ones still hold memory', async () => {
  const { send, cancel, dequeued } = await open({}, { totalBytes: 128 * 1024, limitBytes: 2 ** 27 });
  send(200);
  await dequeued();
  const ended = cancel();
  send(60);
  expect(requestMemory.admitBlocking()).toBe(false);
  await ended;
  await dequeued();
  send(60);
  expect(requestMemory.admitBlocking()).toBe(true);
});
