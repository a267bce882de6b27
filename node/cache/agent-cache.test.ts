import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { sleep } from '../../shared/env.ts';
import { ConsulError } from '../../shared/errors.ts';
import { type SimulatedEnv, simulatedEnv } from '../../shared/testing/simulated-env.ts';
import type { Blocking } from '../lib/follow.ts';
import { AgentCache, type CacheLookup } from './agent-cache.ts';

interface Reply {
  readonly meta: { readonly index: number; readonly isFiltered?: boolean };
  readonly body: string;
}

const aclNotFound = () => new ConsulError('permission-denied', 403, 'ACL not found');

let env: SimulatedEnv;
let cache: AgentCache<Reply>;
let source: Source;

/** A value with an index; blocking fetches wait for the next change. */
class Source {
  fetches = 0;
  failing = false;
  #index = 5;
  readonly #waiting = new Set<() => void>();

  change(): void {
    this.#index++;
    for (const wakeUp of [...this.#waiting]) wakeUp();
  }

  fetch = async ({ minIndex, signal }: Partial<Blocking> = {}): Promise<Reply> => {
    this.fetches++;
    if (this.failing) throw new Error('No cluster leader');
    if (minIndex !== undefined && minIndex >= this.#index)
      await new Promise<void>((resolve, reject) => {
        this.#waiting.add(resolve);
        signal?.addEventListener('abort', () => reject(signal.reason), { once: true });
      });
    if (this.failing) throw new Error('No cluster leader');
    return { meta: { index: this.#index }, body: String(this.#index) };
  };
}

beforeEach(() => {
  env = simulatedEnv(1);
  cache = new AgentCache(env);
  source = new Source();
});

afterEach(() => cache.close());

function lookup(changes: Partial<CacheLookup<Reply>> = {}): CacheLookup<Reply> {
  return {
    key: 'k',
    kind: 'refresh',
    epochStartMs: () => Number.NEGATIVE_INFINITY,
    fetch: source.fetch,
    minIndex: 0,
    waitMs: 0,
    signal: undefined,
    maxAgeMs: undefined,
    ...changes,
  };
}

async function got(changes: Partial<CacheLookup<Reply>> = {}): Promise<string> {
  const { reply, isHit, ageMs } = await cache.get(lookup(changes));
  return `${isHit ? 'hit' : 'miss'} ${reply.body} ${ageMs}`;
}

describe('background-refresh entries', () => {
  test('are fetched once, served from cache and refreshed in the background', async () => {
    expect(await got()).toBe('miss 5 0');
    expect(await got({ maxAgeMs: 0 })).toBe('hit 5 0');
    source.change();
    await env.clock.advanceAsync(0);
    expect(await got()).toBe('hit 6 0');
  });

  test('concurrent first callers share one fetch', async () => {
    await Promise.all([cache.get(lookup()), cache.get(lookup())]);
    // One fetch fills the entry, and one blocking query refreshes it.
    expect(source.fetches).toBe(2);
  });

  test('a failed first fetch is not cached', async () => {
    source.failing = true;
    await expect(cache.get(lookup())).rejects.toThrow('No cluster leader');
    source.failing = false;
    expect(await got()).toBe('miss 5 0');
  });

  test('an entry ages while its refresh fails, and recovers', async () => {
    await got();
    source.failing = true;
    source.change();
    await env.clock.advanceAsync(2500);
    expect(await got()).toBe('hit 5 2500');
    source.failing = false;
    await env.clock.advanceAsync(60_000);
    expect(await got()).toBe('hit 6 0');
  });

  test('a caller blocks until the cached index grows', async () => {
    await got();
    const waiting = got({ minIndex: 5, waitMs: 1000 });
    await env.clock.advanceAsync(500);
    source.change();
    expect(await waiting).toBe('hit 6 0');
  });

  test('a blocking caller times out', async () => {
    await got();
    const waiting = got({ minIndex: 5, waitMs: 1600 });
    await env.clock.advanceAsync(1701);
    expect(await waiting).toBe('hit 5 0');
  });

  test('a blocking caller can abort', async () => {
    await got();
    const caller = new AbortController();
    const waiting = cache.get(lookup({ minIndex: 5, waitMs: 1000, signal: caller.signal }));
    caller.abort(new Error('gone'));
    await expect(waiting).rejects.toThrow('gone');
  });

  test('close cancels all fetches', async () => {
    await got();
    const before = source.fetches;
    cache.close();
    source.change();
    await env.clock.advanceAsync(100_000);
    expect(source.fetches).toBe(before);
    expect(await got()).toBe('miss 6 0');
  });
});

describe('simple entries', () => {
  test('are served until a caller requires a fresher response', async () => {
    expect(await got({ kind: 'simple' })).toBe('miss 5 0');
    source.change();
    env.clock.advance(5000);
    expect(await got({ kind: 'simple' })).toBe('hit 5 5000');
    expect(await got({ kind: 'simple', maxAgeMs: 6000 })).toBe('hit 5 5000');
    expect(await got({ kind: 'simple', maxAgeMs: 5000 })).toBe('miss 6 0');
  });

  test('are served after a failed fetch within stale-if-error', async () => {
    await got({ kind: 'simple' });
    env.clock.advance(5000);
    source.failing = true;
    const asked = { kind: 'simple', maxAgeMs: 0 } as const;
    expect(await got({ ...asked, staleIfErrorMs: 6000 })).toBe('hit 5 5000');
    await expect(got({ ...asked, staleIfErrorMs: 5000 })).rejects.toThrow('No cluster leader');
    await expect(got(asked)).rejects.toThrow('No cluster leader');
  });

  test('stale-if-error cannot mask a failed first fetch', async () => {
    source.failing = true;
    await expect(got({ kind: 'simple', staleIfErrorMs: 6000 })).rejects.toThrow('No cluster leader');
  });
});

test.each(['refresh', 'simple'] as const)(
  'a %s entry shows a change without a new index within 60 s',
  async (kind) => {
    let body = 'old';
    const fetch = async (blocking) => {
      await sleep(env.clock, (blocking?.waitMs ?? 0) * (1 + 1 / 16), blocking?.signal).catch(() => undefined);
      return { meta: { index: 1 }, body };
    };
    const first = got({ kind, fetch });
    await env.clock.advanceAsync(0);
    expect(await first).toBe('miss old 0');
    body = 'new';
    await env.clock.advanceAsync(60_000);
    const second = got({ kind, fetch });
    await env.clock.advanceAsync(0);
    expect(await second).toMatch(/ new 0$/);
  },
);

test('an entry whose refresh is overdue ages, and is not served as followed', async () => {
  await got();
  await env.clock.advanceAsync(90_000);
  expect(await got()).toBe('hit 5 30000');
  expect(cache.followed('k', () => Number.NEGATIVE_INFINITY)).toBeUndefined();
});

test('an expired simple entry is served with its age if the servers fail and the caller set no limit', async () => {
  await got({ kind: 'simple' });
  await env.clock.advanceAsync(90_000);
  source.failing = true;
  expect(await got({ kind: 'simple' })).toBe('hit 5 90000');
});

test('a blocking caller sees a change after its entry was evicted', async () => {
  cache = new AgentCache(env, 1);
  const waiting = got({ minIndex: 5, waitMs: 10_000 });
  await env.clock.advanceAsync(0);
  await got({ key: 'other' });
  await env.clock.advanceAsync(0);
  source.change();
  await env.clock.advanceAsync(11_000);
  expect(await waiting).toBe('miss 6 0');
});

test('the cache is bounded and evicts the least recently used entry', async () => {
  for (let i = 0; i < 1024; i++) await cache.get(lookup({ key: `k${i}`, kind: 'simple' }));
  expect(await got({ key: 'k0', kind: 'simple' })).toMatch(/^hit/);
  await cache.get(lookup({ key: 'one more', kind: 'simple' }));
  expect(await got({ key: 'k0', kind: 'simple' })).toMatch(/^hit/);
  expect(await got({ key: 'k1', kind: 'simple' })).toMatch(/^miss/);
});

describe('revocation', () => {
  const refuse = () => Promise.reject(aclNotFound());

  test.each(['refresh', 'simple'] as const)(
    'a new epoch evicts a %s entry and suspends caching until it starts',
    async (kind) => {
      await got({ kind });
      const startMs = env.clock.monotonicMs() + 1000;
      const read = () => got({ kind, epochStartMs: () => startMs });
      expect([await read(), await read()]).toEqual(['miss 5 0', 'miss 5 0']);
      await env.clock.advanceAsync(1000);
      expect([await read(), await read()]).toEqual(['miss 5 0', 'hit 5 0']);
    },
  );

  test('a refusal evicts the entry despite stale-if-error', async () => {
    await got({ kind: 'simple' });
    await expect(got({ kind: 'simple', fetch: refuse, maxAgeMs: 0, staleIfErrorMs: 60_000 })).rejects.toThrow(
      'ACL not found',
    );
    expect(await got({ kind: 'simple' })).toBe('miss 5 0');
  });

  test('a refused background query ends the blocking queries on its entry', async () => {
    const background = Promise.withResolvers<Reply>();
    await got({ fetch: (blocking) => (blocking ? background.promise : source.fetch()) });
    const waiting = got({ fetch: refuse, minIndex: 5, waitMs: 60_000 });
    await env.clock.advanceAsync(10);
    background.reject(aclNotFound());
    await expect(waiting).rejects.toThrow('ACL not found');
  });

  test('a blocking query that times out does not return a response from an earlier epoch', async () => {
    await got();
    let startMs = Number.NEGATIVE_INFINITY;
    const waiting = got({ epochStartMs: () => startMs, minIndex: 5, waitMs: 1000 });
    await env.clock.advanceAsync(10);
    startMs = env.clock.monotonicMs();
    await env.clock.advanceAsync(2000);
    expect(await waiting).toBe('miss 5 0');
  });
});

test.each(['fetched', 'refreshed'])('large %s responses evict the least recently used', async (when) => {
  const large = 'x'.repeat(50 << 20);
  const fetch = async (blocking) => ({
    ...(await source.fetch(blocking)),
    body: blocking || when === 'fetched' ? large : '',
  });
  const isHit = async (key: string) => (await cache.get(lookup({ key, fetch }))).isHit;
  for (const key of 'abc') await isHit(key);
  await env.clock.advanceAsync(1000);
  if (when === 'refreshed') source.change();
  await env.clock.advanceAsync(1000);
  expect([await isHit('c'), await isHit('b'), await isHit('a')]).toEqual([true, true, false]);
});
