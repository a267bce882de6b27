import { expect, test } from 'vitest';
import { realEnv } from '../../../shared/env.ts';
import { CacheValidity, CacheValidityView } from '../../cache/cache-validity.ts';
import { type CachedResponse, ResponseCache } from './response-cache.ts';

test('cache memory stays bounded regardless of key size and backing buffers', () => {
  const cacheValidity = new CacheValidity();
  cacheValidity.renewLease(() => 1e6);
  const stamp = cacheValidity.stamp(cacheValidity.allocate() ?? 0);
  const kept = new ResponseCache(new CacheValidityView(cacheValidity.memory), realEnv.clock);
  const requests = Array.from({ length: 1000 }, (_, i) => `GET /v1/kv/a X-Long ${i} ${'x'.repeat(60_000)}`);
  for (const request of requests)
    kept.prepareStore(request, '/v1/kv/a')(
      { status: 200, headers: [], body: new Uint8Array(10_000).subarray(7, 10) },
      stamp,
    );
  const given: CachedResponse[] = [];
  const held = requests.filter((request) => kept.serve(request, (response) => given.push(response)));
  expect(held.length).toBeGreaterThan(100);
  expect(held.join('').length).toBeLessThan(34_000_000);
  expect(new Set(given.map(({ body }) => body.buffer.byteLength))).toEqual(new Set([3]));
});
