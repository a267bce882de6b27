/** @module-tag long */

import { expect, test } from 'vitest';
import { critical, passing } from '../../../node/agent/checks/types.ts';
import { SecuredCluster } from '../secured/cluster.ts';
import { ReverseProxy } from './proxy.ts';

test.each([
  ['one instance whose host has vanished', ['a'], critical('dial tcp: i/o timeout')],
  ['instances whose ports still accept', ['a', 'b', 'c'], passing('ok')],
])("the end of a gateway's last held request does not delay the expiry of %s", (_, ids, afterwards) => {
  let result = passing('ok');
  const scenario = async (cluster) => {
    const proxy = new ReverseProxy(cluster);
    const body = { ServiceIdentities: [{ ServiceName: 'app' }] };
    const { SecretID } = await cluster.ok('PUT', 'acl/token', { body });
    for (const ID of ids) {
      const body = { ID, Name: 'app', Address: '192.0.2.1', Port: 80, Check: { TTL: '10s' } };
      await cluster.ok('PUT', 'agent/service/register', { body });
      expect(await proxy.hold(ID, 'gateway', SecretID)).toBeDefined();
      await cluster.ok('PUT', `agent/check/pass/service:${ID}?watch-port`);
    }
    await cluster.sleep(2000);
    result = afterwards;
    proxy.reset();
    await cluster.sleep(9000);
    expect(await cluster.ok('GET', 'health/checks/app')).toMatchObject(
      ids.map(() => ({ Status: 'critical', Output: 'TTL expired' })),
    );
  };
  return SecuredCluster.run(scenario, undefined, { probe: () => async () => result });
});
