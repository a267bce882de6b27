import { describe, expect, test } from 'vitest';
import { DelegatedQuery } from '../../../shared/dns/lookups.ts';
import { realEnv } from '../../../shared/env.ts';
import { CacheValidity, CacheValidityView } from '../../cache/cache-validity.ts';
import type { ReadOptions } from '../../rpc/backend.ts';
import { catalogServiceAtAddress } from '../../rpc/endpoints.ts';
import type { Failure, ReadResult, TooLong } from './messages.ts';
import { ReadCache } from './read-cache.ts';

const STALE: ReadOptions = { datacenter: '', token: '', consistency: 'stale', maxStaleMs: 1000 };
const ARGS = { address: '10.0.0.1' };

/** Sets up a cache whose main thread responds on the test's command. */
function start() {
  let nowMs = 5000;
  const cacheValidity = new CacheValidity(() => nowMs);
  const asked: {
    readonly version: number;
    readonly answer: (found: ReadResult | Failure | TooLong) => void;
  }[] = [];
  const reads = new ReadCache(
    new CacheValidityView(cacheValidity.memory, () => nowMs),
    { ...realEnv.clock, monotonicMs: () => nowMs },
    (_question, version) => new Promise((answer) => asked.push({ version, answer })),
  );
  const found = (text: string | undefined, version: number, mark?: number): ReadResult => ({
    meta: { index: 1, knownLeader: true, lastContactMs: 0 },
    version,
    text: text === undefined ? undefined : Buffer.from(JSON.stringify(text)),
    stamp: mark === undefined ? undefined : cacheValidity.stamp(mark),
  });
  cacheValidity.setLastContact(0);
  return {
    asked,
    found,
    cacheValidity,
    advance: (ms: number) => {
      nowMs += ms;
    },
    known: () => reads.readLocal(catalogServiceAtAddress, ARGS)?.value,
    contact: () => reads.readLocal(catalogServiceAtAddress, ARGS)?.meta.lastContactMs,
    read: async (options = STALE) => (await reads.read(catalogServiceAtAddress, ARGS, options)).value,
    /** Waits until all pending requests have been issued. */
    settle: () => new Promise((resolve) => setImmediate(resolve)),
  };
}

describe("a worker's read result", () => {
  test('expires after 10 s, although its stamp still holds', async () => {
    const { advance, asked, cacheValidity, found, known, read, settle } = start();
    const value = read();
    await settle();
    asked[0].answer(found('web', 1, cacheValidity.allocate()));
    await value;
    advance(9999);
    expect(known()).toBe('web');
    advance(1);
    expect(known()).toBeUndefined();
  });

  test('is delegated for a while if it is too large', async () => {
    const { advance, asked, found, known, read, settle } = start();
    const first = read();
    await settle();
    asked[0]?.answer({ isTooLong: true });
    await expect(first).rejects.toThrow(DelegatedQuery);
    expect(known).toThrow(DelegatedQuery);
    await expect(read()).rejects.toThrow(DelegatedQuery);
    expect(asked).toHaveLength(1);
    advance(10_000);
    expect(known()).toBeUndefined();
    const later = read();
    await settle();
    asked[1]?.answer(found('web', 1));
    expect(await later).toBe('web');
  });

  test('stays cached while valid, regardless of the last leader contact', async () => {
    const { advance, asked, contact, found, known, read, settle, cacheValidity } = start();
    const mark = cacheValidity.allocate() ?? 0;
    expect(known()).toBeUndefined();
    const first = read();
    await settle();
    asked[0]?.answer(found('web', 3, mark));
    expect([await first, known(), contact()]).toEqual(['web', 'web', 0]);
    advance(700);
    expect([known(), contact()]).toEqual(['web', 700]);
    cacheValidity.invalidate(mark);
    expect(known()).toBeUndefined();

    const again = read();
    await settle();
    expect(asked[1]?.version).toBe(3);
    asked[1]?.answer(found(undefined, 3, cacheValidity.allocate()));
    expect([await again, known()]).toEqual(['web', 'web']);
    cacheValidity.invalidateAll();
    expect(known()).toBeUndefined();
  });

  test('is not reused if it is uncacheable or was invalidated in flight', async () => {
    const { asked, found, known, read, settle, cacheValidity } = start();
    const mark = cacheValidity.allocate() ?? 0;
    for (const answer of [() => found('a', 1), () => found('a', 1, mark)]) {
      const reading = read();
      await settle();
      const given = answer();
      cacheValidity.invalidate(mark);
      asked.shift()?.answer(given);
      expect([await reading, known()]).toEqual(['a', undefined]);
    }
  });

  test('is shared with earlier callers, and with later ones only while valid', async () => {
    const { asked, found, read, settle, cacheValidity } = start();
    const mark = cacheValidity.allocate() ?? 0;
    const early = [read(), read()];
    await settle();
    const late = [read(), read(), read()];
    await settle();
    expect(asked).toHaveLength(1);
    asked[0]?.answer(found('old', 1, mark));
    cacheValidity.invalidate(mark);
    expect(await Promise.all(early)).toEqual(['old', 'old']);
    await settle();
    expect(asked).toHaveLength(2);
    asked[1]?.answer(found('new', 2));
    expect(await Promise.all(late)).toEqual(['new', 'new', 'new']);

    const first = read();
    await settle();
    const second = read();
    await settle();
    asked[2]?.answer(found('last', 3, cacheValidity.allocate()));
    expect([await first, await second, asked.length]).toEqual(['last', 'last', 3]);
  });

  test("propagates the main thread's error only to its own caller", async () => {
    const { asked, found, read, settle } = start();
    const failing = read();
    await settle();
    const other = read();
    asked[0]?.answer({ code: 'no-path-to-datacenter', status: 500, message: 'No path to datacenter' });
    await expect(failing).rejects.toMatchObject({ code: 'no-path-to-datacenter', status: 500 });
    await settle();
    asked[1]?.answer(found('web', 1));
    expect(await other).toBe('web');
  });
});
