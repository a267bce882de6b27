import { expect, test } from 'vitest';
import { headerOf, textResponse } from '../http/message.ts';
import { AwaitedServices } from '../upstream/awaited-services.ts';
import { internalRead } from '../upstream/request.ts';
import { lowerEqualIndexes } from './former-indexes.ts';

const PROMETHEUS = ['User-Agent', 'Go-http-client/1.1'];

function setUp(responseHeaders = ['X-Consul-Index', '25']) {
  const clock = { nowMs: 0, monotonicMs: () => clock.nowMs };
  const awaited = new AwaitedServices(1000, clock);
  const shared = textResponse(200, '[]', responseHeaders);
  const waits = [];
  const dispatch = lowerEqualIndexes(awaited)(async ({ kind }) => {
    waits.push(kind.blocking?.waitMs);
    return shared;
  });
  const indexOf = async (path, headers = PROMETHEUS) =>
    headerOf((await dispatch(internalRead(`/v1/${path}`, headers))).headers, 'x-consul-index');
  return { awaited, clock, indexOf, waits };
}

test('an equal index is lowered only for five minutes after a change of cluster', async () => {
  const { awaited, clock, indexOf, waits } = setUp();
  const watch = 'health/service/web?index=25&wait=2m';
  expect(await indexOf(watch)).toBe('25');
  awaited.expectFormerIndexes();
  expect(await indexOf(watch)).toBe('24');
  expect(await indexOf('catalog/services?index=25&wait=1s')).toBe('24');
  clock.nowMs = 300_000;
  expect(await indexOf(watch)).toBe('25');
  expect(waits).toEqual([120_000, 30_000, 1000, 120_000]);
});

test.each([
  ['the query that follows', 'health/service/web?index=24', PROMETHEUS],
  ['a query whose index is ahead', 'health/service/web?index=26', PROMETHEUS],
  ['a plain read', 'health/service/web', PROMETHEUS],
  ['a key', 'kv/web?index=25', PROMETHEUS],
  ['the event list', 'event/list?index=25', PROMETHEUS],
  [
    'a read with a minimum index',
    'health/service/web?index=25',
    [...PROMETHEUS, 'X-Proconsul-Min-Index', '25'],
  ],
  ['the client library', 'health/service/web?index=25', ['User-Agent', 'node']],
  ['a client without a name', 'health/service/web?index=25', []],
])('%s gets the true index', async (_, path, headers) => {
  const { awaited, indexOf } = setUp();
  awaited.expectFormerIndexes();
  expect(await indexOf(path, headers)).toBe('25');
});

test.each([
  ['the lowest index', '1', []],
  ['the index of a stored response', '25', ['X-Proconsul-Stale', 'true']],
])('%s stays', async (_, index, headers) => {
  const { awaited, indexOf } = setUp(['X-Consul-Index', index, ...headers]);
  awaited.expectFormerIndexes();
  expect(await indexOf(`health/service/web?index=${index}`)).toBe(index);
});
