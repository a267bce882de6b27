import { beforeEach, describe, expect, test } from 'vitest';
import { type RateLimit, TokenBucket } from '../../shared/async/token-bucket.ts';
import { type SimulatedEnv, simulatedEnv } from '../../shared/testing/simulated-env.ts';
import { addressKey, addressOf, NO_BLOCKS, parseBlocks, tokenOf } from '../http/caller.ts';
import { headerOf, isBuffered, type UpstreamResponse } from '../http/message.ts';
import { createLimiter, type Lease, type SharedBuckets } from '../rate-limiter.ts';
import { createRateLimits, type RateLimitsOptions } from '../rate-limits.ts';

let env: SimulatedEnv;
beforeEach(() => {
  env = simulatedEnv(3);
});

describe('a limiter', () => {
  const limit: RateLimit = { perSecond: 100, burst: 20 };

  /** A fake of the Redis buckets; `isDown` makes it unreachable. */
  function sharedBuckets() {
    const buckets = new Map<string, TokenBucket>();
    const calls: number[] = [];
    const shared = { isDown: false, calls };
    const source: SharedBuckets = {
      take: async (key, of, wanted): Promise<Lease | undefined> => {
        if (shared.isDown) return undefined;
        calls.push(wanted);
        const bucket = buckets.get(key) ?? new TokenBucket(of);
        buckets.set(key, bucket);
        const got = bucket.take(env.clock.monotonicMs(), wanted);
        return { got, waitMs: bucket.waitMs };
      },
    };
    return { shared, source };
  }

  async function admitted(limiters: readonly ReturnType<typeof createLimiter>[], requests: number) {
    let count = 0;
    for (let i = 0; i < requests; i++) {
      const limiter = limiters[i % limiters.length];
      if ((await limiter?.('k')) === 0) count++;
    }
    return count;
  }

  test('limits each key independently', async () => {
    const limiter = createLimiter(limit, undefined, env.clock);
    expect(await admitted([limiter], 50)).toBe(20);
    expect(limiter('other')).toBe(0);
    expect(limiter('k')).toBe(10);
    env.clock.advance(100);
    expect(await admitted([limiter], 50)).toBe(10);
  });

  test('shares a limit between gateways with far fewer store calls than requests', async () => {
    const { shared, source } = sharedBuckets();
    const limiters = [1, 2, 3].map(() => createLimiter(limit, source, env.clock));
    expect(await admitted(limiters, 200)).toBe(20);
    expect(shared.calls.length).toBeLessThan(12);
    let total = 0;
    for (let step = 0; step < 20; step++) {
      env.clock.advance(50);
      total += await admitted(limiters, 30);
    }
    expect(total).toBeGreaterThan(80);
    expect(total).toBeLessThanOrEqual(100);
  });

  test('coalesces concurrent store calls', async () => {
    const { shared, source } = sharedBuckets();
    const limiter = createLimiter(limit, source, env.clock);
    const waits = await Promise.all(Array.from({ length: 30 }, () => limiter('k')));
    expect(waits.filter((waitMs) => waitMs === 0)).toHaveLength(20);
    expect(shared.calls.length).toBeLessThanOrEqual(3);
  });

  test('falls back to a local limit while the store is down', async () => {
    const { shared, source } = sharedBuckets();
    const limiter = createLimiter(limit, source, env.clock);
    shared.isDown = true;
    const waits = await Promise.all(Array.from({ length: 50 }, () => limiter('k')));
    expect(waits.filter((waitMs) => waitMs === 0)).toHaveLength(20);
    shared.isDown = false;
    env.clock.advance(1000);
    expect(await admitted([limiter], 50)).toBe(20);
  });
});

describe('caller identification', () => {
  const trusted = parseBlocks(['10.0.0.0/8', 'fd00::/8', '192.0.2.7']) ?? NO_BLOCKS;

  test.each([
    ['/v1/kv/a?token=q', ['X-Consul-Token', 'h'], 'q'],
    ['/v1/kv/a?%74oken=q', [], 'q'],
    ['/v1/kv/a?token=', ['x-consul-token', 'h', 'Authorization', 'Bearer b'], 'h'],
    ['/v1/kv/a', ['Authorization', 'bearer  b c'], 'b'],
    ['/v1/kv/a', ['Authorization', 'Basic b'], ''],
    ['/v1/kv/a', [], ''],
  ])('token of %s %j', (target, headers, token) => {
    expect(tokenOf(target, headers)).toBe(token);
  });

  test.each([
    ['203.0.113.1', '1.1.1.1', '203.0.113.1'],
    ['10.1.1.1', '1.1.1.1', '1.1.1.1'],
    ['10.1.1.1', '6.6.6.6, 1.1.1.1, 10.2.2.2', '1.1.1.1'],
    ['192.0.2.7', '2001:db8::1,fd00::1', '2001:db8::1'],
    ['192.0.2.8', '1.1.1.1', '192.0.2.8'],
    ['10.1.1.1', '10.2.2.2', '10.1.1.1'],
    ['10.1.1.1', '', '10.1.1.1'],
    ['10.1.1.1', '1.1.1.1:50123, 10.2.2.2:443', '1.1.1.1'],
    ['10.1.1.1', '[2001:db8::1]:50123', '2001:db8::1'],
    ['10.1.1.1', '2001:db8::1:443', '2001:db8::1:443'],
    ['::ffff:10.1.1.1', '1.1.1.1', '1.1.1.1'],
  ])('address of %s with X-Forwarded-For %j', (connected, forwarded, address) => {
    expect(addressOf(connected, ['X-Forwarded-For', forwarded], trusted)).toBe(address);
    expect(addressOf(connected, ['X-Forwarded-For', forwarded], NO_BLOCKS)).toBe(connected);
  });

  test.each([
    ['1.2.3.4', '1.2.3.4'],
    ['2001:db8::1', '2001:db8::/64'],
    ['2001:DB8:0:0:1:2:3:4', '2001:db8::/64'],
    ['::1', '::/64'],
    ['fe80::1%eth0', 'fe80::/64'],
  ])('%s is counted as %s', (address, key) => {
    expect(addressKey(address)).toBe(key);
  });

  test.each(['10.0.0.0/33', '10.0.0/8', 'x', '1.2.3.4/', '::/129', '1::2::3', '1:2:3', '1.2.3.256', '1/2/3'])(
    '%s is not a valid CIDR block',
    (text) => {
      expect(parseBlocks([text])).toBeUndefined();
    },
  );
});

describe('429 responses', () => {
  const exchange = (headers: string[], clientAddress = '1.1.1.1') => ({
    method: 'GET',
    target: '/v1/kv/a',
    headers,
    clientAddress,
  });
  const open = (changes: Partial<RateLimitsOptions>) => {
    const refused: string[] = [];
    const limits = createRateLimits({
      tokenLimit: 'none',
      addressLimit: 'none',
      trustedProxies: NO_BLOCKS,
      shared: undefined,
      clock: env.clock,
      onRefused: (by) => refused.push(by),
      ...changes,
    });
    return { limits, refused };
  };
  const summarize = (response: UpstreamResponse | undefined) =>
    response === undefined
      ? 'fine'
      : [
          response.status,
          headerOf(response.headers, 'retry-after'),
          isBuffered(response) && new TextDecoder().decode(response.body),
        ];

  test('state the subject, limit and retry time', async () => {
    const { limits, refused } = open({ tokenLimit: { perSecond: 0.5, burst: 1 } });
    expect(summarize(await limits?.(exchange(['X-Consul-Token', 's3cret'])))).toBe('fine');
    expect(summarize(await limits?.(exchange(['X-Consul-Token', 's3cret'])))).toEqual([
      429,
      '2',
      'Too many requests with this ACL token: this gateway allows 0.5 per second with a burst of 1. Try again in 2 s.',
    ]);
    expect(summarize(await limits?.(exchange(['X-Consul-Token', 'other'])))).toBe('fine');
    for (let i = 0; i < 5; i++) expect(summarize(await limits?.(exchange([])))).toBe('fine');
    expect(refused).toEqual(['token']);
  });

  test('addresses and tokens are limited separately', async () => {
    const { limits, refused } = open({
      tokenLimit: { perSecond: 1, burst: 2 },
      addressLimit: { perSecond: 1, burst: 3 },
    });
    const outcomes: unknown[] = [];
    for (let i = 0; i < 4; i++)
      outcomes.push(summarize(await limits?.(exchange(['X-Consul-Token', 't'])))[0]);
    expect(outcomes).toEqual(['f', 'f', 429, 429]);
    expect(refused).toEqual(['token', 'address']);
    expect(summarize(await limits?.(exchange(['X-Consul-Token', 'u'], '2.2.2.2')))).toBe('fine');
  });

  test('without limits there is nothing to check', () => {
    expect(open({}).limits).toBeUndefined();
  });
});
