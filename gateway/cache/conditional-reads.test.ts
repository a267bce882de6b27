import { expect, test } from 'vitest';
import { textHash } from '../../shared/collections/text-hash.ts';
import { fakeRead } from '../testing/fake-read.ts';
import { internalRead } from '../upstream/request.ts';
import { conditionalReads, createRetainedResponses } from './conditional-reads.ts';
import { createViews } from './views.ts';

const TARGET = '/v1/health/service/web';
const LARGE = { status: 200, headers: ['X-Consul-Index', '5'], body: new Uint8Array(5000) };

function setUp({ sendsDigests = true, maxViews = 10, maxBytes = 1e6 } = {}) {
  const { dispatch, env } = fakeRead();
  const limits = { maxViews: () => maxViews, maxBytes, ...env };
  const views = createViews({ ...limits, dispatch, onHit: () => {}, onGrowth: () => retained.trim() });
  const retained = createRetainedResponses(views, limits);
  const statuses: number[] = [];
  const layer = conditionalReads(() => retained)(async ({ digest }) => {
    const tagged = { ...LARGE, headers: [...LARGE.headers, 'X-Proconsul-Digest', 'abc'] };
    const conditional = digest === 'abc' ? { status: 304, headers: [], body: new Uint8Array() } : tagged;
    const response = digest === undefined || !sendsDigests ? LARGE : conditional;
    statuses.push(response.status);
    return response;
  });
  /** @returns the upstream statuses */
  const readThrice = async (target = TARGET) => {
    for (let i = 0; i < 3; i++) expect(await layer(internalRead(target, []))).toEqual(LARGE);
    return statuses.splice(0);
  };
  return { views, retained, readThrice, clock: env.clock };
}

test('a repeated read is confirmed instead of resent, until it has been idle for a minute', async () => {
  const { retained, readThrice, clock } = setUp();
  expect(await readThrice()).toEqual([200, 200, 304]);
  await clock.advanceAsync(70_000);
  expect(retained.size()).toEqual({ count: 0, bytes: 0 });
});

test('reads whose URLs have the same hash get their own responses', async () => {
  const [a, b] = ['/v1/kv/5ywy', '/v1/kv/fba7'];
  expect(textHash(a)).toBe(textHash(b));
  const responseTo = (target: string) => ({ ...LARGE, body: new TextEncoder().encode(target.repeat(500)) });
  const { retained } = setUp();
  const read = conditionalReads(() => retained)(async ({ target, digest }) =>
    digest === target
      ? { status: 304, headers: [], body: new Uint8Array() }
      : { ...responseTo(target), headers: [...LARGE.headers, 'X-Proconsul-Digest', target] },
  );
  for (const target of [a, a, b, b, a])
    expect(await read(internalRead(target, []))).toEqual(responseTo(target));
});

test('the responses of an agent without digests are not retained', async () => {
  const { retained, readThrice } = setUp({ sendsDigests: false });
  expect(await readThrice()).toEqual([200, 200, 200]);
  expect(retained.size().bytes).toBeLessThan(LARGE.body.length);
});

test('retained responses leave half of the views to stale reads', async () => {
  const { readThrice } = setUp({ maxViews: 2 });
  expect(await readThrice()).toContain(304);
  expect(await readThrice(`${TARGET}2`)).not.toContain(304);
});

test('retained responses leave three quarters of the bytes to stale reads', async () => {
  const { readThrice } = setUp({ maxBytes: 40_000 });
  expect(await readThrice()).toContain(304);
  expect(await readThrice(`${TARGET}2`)).not.toContain(304);
});

test.each(['hold', 'lookup'] as const)(
  'a retained response yields its place to a view opened by %s',
  async (by) => {
    const { views, retained, readThrice, clock } = setUp({ maxViews: 2 });
    const staleRead = (name: string) => internalRead(`/v1/health/service/${name}?stale`, []);
    await readThrice();
    await views.hold(staleRead('a'), 60_000);
    await readThrice();
    for (let i = 0; i < 3; i++) await views[by](staleRead('b'), 60_000);
    await clock.advanceAsync(100);
    for (const name of ['a', 'b']) expect(views.lastKnown(staleRead(name)), name).toBeDefined();
    expect(retained.size().count).toBe(0);
  },
);

test.each(['/v1/acl/tokens', `${TARGET}?token=secret`, `${TARGET}?index=5`, `${TARGET}?stale`])(
  '%s is not retained',
  async (target) => {
    const { retained, readThrice } = setUp();
    await readThrice(target);
    expect(retained.size().count).toBe(0);
  },
);
