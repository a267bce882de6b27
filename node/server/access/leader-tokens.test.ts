/** Tokens at the first server of a datacenter, before it has been joined. */

import { expect, onTestFinished, test } from 'vitest';
import { DEFAULT_CONFIG } from '../../config/testing/default-config.ts';
import { TestCluster } from '../testing/test-cluster.ts';

async function resolve(datacenter, acl, secret) {
  const cluster = new TestCluster();
  onTestFinished(() => cluster.stop());
  const { server } = await cluster.addServer('n1', {
    datacenter,
    primaryDatacenter: 'dc1',
    bootstrapExpect: 3,
    rpcHoldTimeoutMs: 10,
    acl: { ...DEFAULT_CONFIG.acl, enabled: true, ...acl },
  });
  return server.callers(secret);
}

test.each([{ defaultPolicy: 'allow' }, { defaultPolicy: 'deny', downPolicy: 'allow' }])(
  'a new secondary datacenter applies the down policy with %o',
  async (acl) => {
    expect(await resolve('dc2', acl, 'secret')).toMatchObject({ accessor: 'primary-dc-down' });
  },
);

test.each([
  ['dc1', { defaultPolicy: 'allow', downPolicy: 'allow' }, 'secret'],
  ['dc2', { defaultPolicy: 'deny' }, 'secret'],
  ['dc2', { defaultPolicy: 'allow', downPolicy: 'deny' }, 'secret'],
  ['dc2', { defaultPolicy: 'allow', enableTokenReplication: true }, 'secret'],
  ['dc2', { defaultPolicy: 'deny', downPolicy: 'allow' }, ''],
])('a new server in %s with %o decides nothing about token "%s"', async (datacenter, acl, secret) => {
  await expect(resolve(datacenter, acl, secret)).rejects.toThrow('No cluster leader');
});
