/** The parts in which a long-running process and a Worker differ. */

import { describe, expect, test } from 'vitest';
import { GATEWAY_HEADER } from '../shared/http/request-id.ts';
import { headerOf } from './http/message.ts';
import { scriptedPool } from './testing/scripted-pool.ts';
import { POOL_PATH } from './upstream/pool-listing.ts';
import { internalRead } from './upstream/request.ts';

describe.each([
  ['a process', true],
  ['a Worker', false],
])('%s', (_, isLongRunning) => {
  const either = (inProcess, inWorker) => (isLongRunning ? inProcess : inWorker);
  async function setUp(options = {}) {
    const delaysMs = { s1: 1, s2: 1 };
    const gateway = scriptedPool({ isLongRunning, delaysMs, ...options });
    await gateway.settled(gateway.poller.refresh());
    await gateway.pass(10);
    gateway.sent.length = 0;
    const sentTo = (path) => gateway.sent.filter(({ target }) => target.startsWith(path));
    const read = (target) => gateway.live(internalRead(target, []));
    return { ...gateway, delaysMs, read, sentTo };
  }

  test(either('polls by itself', 'polls when a request finds the listing expired'), async () => {
    const { pass, poller, sentTo, settled } = await setUp();
    expect(poller.refreshIfStale()).toBeUndefined();
    await pass(1500);
    expect(sentTo(POOL_PATH)).toHaveLength(either(1, 0));
    await settled(poller.refreshIfStale());
    expect(sentTo(POOL_PATH)).toHaveLength(1);
    expect(headerOf(sentTo(POOL_PATH)[0].headers, GATEWAY_HEADER.toLowerCase()) !== undefined).toBe(
      either(true, false),
    );
  });

  test(either('shares a poll in progress', 'shares no poll'), async () => {
    const { poller, sentTo, settled } = await setUp();
    await settled(Promise.all([poller.refresh(), poller.refresh()]));
    expect(sentTo(POOL_PATH).map(({ name }) => name)).toEqual(either(['s1'], ['s1', 's1']));
  });

  test(either('polls another agent beside a slow leader', 'waits for a slow leader'), async () => {
    const { delaysMs, poller, sentTo, settled } = await setUp();
    delaysMs.s1 = 1500;
    await settled(poller.refresh());
    expect(sentTo(POOL_PATH).map(({ name }) => name)).toEqual(either(['s1', 's2'], ['s1']));
  });

  test(either('probes an ejected agent', 'probes no agent'), async () => {
    const { clock, pass, poller, pool, settled } = await setUp();
    pool.note(pool.byName('s2'), 'broken', clock.monotonicMs());
    await pass(700);
    await settled(poller.refresh());
    await pass(10);
    expect(pool.byName('s2').circuit.state).toBe(either('closed', 'open'));
  });

  test(either('coalesces equal blocking queries', 'sends each blocking query'), async () => {
    const { pass, read, sentTo } = await setUp();
    for (let i = 0; i < 3; i++) void read('/v1/kv/a?index=1');
    await pass(100);
    expect(sentTo('/v1/kv/a')).toHaveLength(either(1, 3));
  });

  test(either('hedges a slow read', 'hedges no read'), async () => {
    const { delaysMs, live, sentTo, settled } = await setUp();
    Object.assign(delaysMs, { s1: 100, s2: 100 });
    await settled(live({ ...internalRead('/v1/kv/a?stale', []), isUrgent: true }));
    expect(sentTo('/v1/kv/a')).toHaveLength(either(2, 1));
  });

  test(either("keeps to the transport's limit", 'has no limit across invocations'), async () => {
    const { pass, read, sentTo } = await setUp({ maxConcurrency: 6 });
    for (let i = 0; i < 8; i++) void read(`/v1/kv/${i}?index=1`);
    await pass(100);
    expect(sentTo('/v1/kv/').filter(({ isBlockingQuery }) => isBlockingQuery)).toHaveLength(either(3, 8));
  });

  test(
    either('keeps views for Prometheus, and counts callers', 'keeps neither views nor callers'),
    async () => {
      const { app, callers, pass, sent, settled } = await setUp();
      await settled(app.request('/v1/prometheus/sd'));
      await pass(100);
      expect(sent.some(({ isBlockingQuery }) => isBlockingQuery)).toBe(either(true, false));
      expect(callers !== undefined).toBe(either(true, false));
    },
  );

  test(either('shares a topic between streams', 'reads a topic for each stream'), async () => {
    const { app, pass, sentTo, settled } = await setUp();
    for (let i = 0; i < 2; i++) {
      const { body } = await settled(app.request('/v1/watch?kv=a'));
      void body.pipeTo(new WritableStream());
    }
    await pass(100);
    expect(sentTo('/v1/kv/a').filter(({ isBlockingQuery }) => isBlockingQuery)).toHaveLength(either(1, 2));
  });
});
