import { expect, test } from 'vitest';
import { sleep } from '../../shared/env.ts';
import { BATCH_PATH } from '../../shared/model/read-batch.ts';
import { simulatedEnv } from '../../shared/testing/simulated-env.ts';
import { follow } from '../cache/follow.ts';
import { textResponse } from '../http/message.ts';
import { batchReads } from './read-batches.ts';
import { type Dispatch, internalRead } from './request.ts';

/**
 * Follows keys through batches. The agent ends a blocking batch after 25 s with its first read. It leaves the key
 * `slow` out of a blocking batch that another change ends.
 */
function setUp(keys: readonly string[], indexOf: (key: string, nowMs: number) => number) {
  const env = simulatedEnv(1);
  const { clock } = env;
  const startMs = clock.monotonicMs();
  const sent: string[] = [];
  const agent: Dispatch = async ({ target, kind }) => {
    sent.push(target);
    if (!target.startsWith(BATCH_PATH)) return textResponse(200, 'single');
    const query = new URLSearchParams(target.split('?')[1]);
    const names = query.getAll('path').map((path) => path.slice('/v1/kv/'.length));
    const seen = query.getAll('index').map(Number);
    const indexes = names.map((name) => indexOf(name, clock.monotonicMs() - startMs));
    let isDone = names.map((name, i) => seen.length === 0 || (name !== 'slow' && indexes[i] !== seen[i]));
    if (!isDone.includes(true)) {
      await sleep(clock, Math.min(25_000, kind.blocking?.waitMs ?? 0));
      isDone = names.map((_, i) => i === 0);
    }
    const results = indexes.map((index, i) =>
      isDone[i] ? { Status: 200, Headers: ['X-Consul-Index', String(index)] } : { Status: 0 },
    );
    return textResponse(200, JSON.stringify(results));
  };
  const dispatch = batchReads(agent, clock);
  const latest = new Map<string, number | 'failed'>();
  for (const key of keys)
    follow({
      ...env,
      target: `/v1/kv/${key}`,
      headers: [],
      dispatch,
      waitMs: () => 55_000,
      limitBytes: 1000,
      onResponse: (_response, index) => latest.set(key, index),
      onFailure: () => latest.set(key, 'failed'),
      onRefusal: () => latest.set(key, 'failed'),
    });
  const pass = async (ms: number) => {
    for (let leftMs = ms; leftMs > 0; leftMs -= 20) await clock.advanceAsync(20);
  };
  return { dispatch, sent, latest, pass };
}

test('100 idle reads take about four subrequests a minute', async () => {
  const { sent, latest, pass } = setUp(
    Array.from({ length: 100 }, (_, i) => `k${i}`),
    () => 7,
  );
  await pass(300_000);
  expect(new Set(latest.values())).toEqual(new Set([7]));
  expect(sent.length).toBeLessThanOrEqual(25);
});

test('a read that changes constantly does not hide a slower one, or end an idle one', async () => {
  const { latest, pass } = setUp(['hot', 'idle', 'slow'], (key, nowMs) =>
    key === 'hot' ? 1 + nowMs : key === 'slow' && nowMs > 1000 ? 8 : 7,
  );
  await pass(6000);
  expect(latest.get('slow')).toBe(8);
  await pass(30_000);
  expect(latest.get('idle')).toBe(7);
});

test("no batch exceeds Cloudflare's URL limit", async () => {
  const { dispatch, sent, pass } = setUp([], () => 7);
  const reads = Array.from({ length: 100 }, (_, i) =>
    dispatch(internalRead(`/v1/kv/${i}${'%20'.repeat(60)}`, [])),
  );
  await pass(100);
  expect(new Set((await Promise.all(reads)).map(({ status }) => status))).toEqual(new Set([200]));
  expect(Math.max(...sent.map(({ length }) => length))).toBeLessThan(16_000);
});
