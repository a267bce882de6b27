import { afterEach, expect, test } from 'vitest';
import { DEFAULT_CONFIG } from '../../config/testing/default-config.ts';
import { kvGet } from '../../rpc/endpoints.ts';
import { TestCluster } from '../testing/test-cluster.ts';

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
