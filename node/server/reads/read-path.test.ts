import { afterEach, expect, test } from 'vitest';
import { TURN_BATCH } from '../../../shared/async/burst-pacer.ts';
import { simulatedEnv } from '../../../shared/testing/simulated-env.ts';
import { turnCounter } from '../../../shared/testing/turn-counter.ts';
import { DEFAULT_CONFIG } from '../../config/testing/default-config.ts';
import { kvGet } from '../../rpc/endpoints.ts';
import { TestCluster } from '../testing/test-cluster.ts';
import { PERMISSIONS_CHANGED } from './blocking-queries.ts';
import { ReadPath } from './read-path.ts';

const cluster = new TestCluster();
afterEach(() => cluster.stop());

// No assertion covers the unhandled rejection: Vitest fails the run if there is one.
test('a denial from another datacenter reaches the caller without an unhandled rejection', async () => {
  const acl = { ...DEFAULT_CONFIG.acl, enabled: true, defaultPolicy: 'deny' as const };
  const settings = { bootstrap: true, datacenter: 'dc2', primaryDatacenter: 'dc1', acl };
  const { server } = await cluster.addServer('n1', settings);
  await cluster.leader();
  const args = { key: 'a' };
  const options = { datacenter: '', token: 'unknown', consistency: 'default', pretty: false } as const;
  await expect(server.readJson(kvGet, args, options)).rejects.toThrow('Permission denied');
  expect(server.readLocal(kvGet, args, 'unknown')).toBeUndefined();
});

test("a token's blocking queries are authorized again in batches", async () => {
  const change = Promise.withResolvers();
  const denials = turnCounter();
  let isRevoked = false;
  const path = new ReadPath({
    handlers: new Map([[kvGet.name, {}]]),
    liveReads: new Map(),
    env: simulatedEnv(1),
    leadership: { contact: () => ({ ms: 0 }) },
    routing: { routeHome: (call) => call, isOwn: () => true },
    readCache: { block: () => change.promise },
    guard: {
      admit: () => (isRevoked ? Promise.reject(denials.add(1) ?? 'denied') : { caller: {} }),
      permissionChangeSignal: () => undefined,
    },
  });
  const call = { name: kvGet.name, consistency: 'stale', minIndex: 1, waitMs: 1000 };
  const reads = Array.from({ length: 1000 }, () => path.serve(call).catch(String));
  await new Promise(setImmediate);
  isRevoked = true;
  change.reject(PERMISSIONS_CHANGED);
  expect(new Set(await Promise.all(reads))).toEqual(new Set(['denied']));
  expect(denials.maxPerTurn).toBeLessThanOrEqual(2 * TURN_BATCH);
});
