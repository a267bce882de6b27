import { expect, onTestFinished, test } from 'vitest';
import { FakePool } from '../../../testing/fake-pool.ts';
import { openTestApp } from '../../../testing/harness.ts';

test.each([
  ['different hosts', ['10.0.0.1', '10.0.0.2'], 400, 2],
  ["instances at their nodes' addresses", ['', ''], 400, 2],
  ['copies', ['10.0.0.1', '10.0.0.1'], 200, 0],
])("Consul's agents reveal %s", async (_, addresses, status, left) => {
  const pool = await FakePool.start(['s1'], ['c1', 'c2']);
  pool.hasPoolRoute = false;
  onTestFinished(() => pool.stop());
  const gateway = await openTestApp(pool);
  onTestFinished(() => gateway.stop());
  for (const [i, Address] of addresses.entries())
    pool.node(`c${i + 1}`).services.set('web', { ID: 'web', Service: 'web', Address, Port: 80 });
  const response = await gateway.app.request('/v1/agent/service/deregister/web', { method: 'PUT' });
  expect(response.status).toBe(status);
  expect(pool.nodes.filter(({ services }) => services.has('web'))).toHaveLength(left);
});
