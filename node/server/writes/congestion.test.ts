import { expect, onTestFinished, test } from 'vitest';
import { eventually } from '../../../shared/testing/eventually.ts';
import { kvApply } from '../../rpc/endpoints.ts';
import { kvWrite } from '../testing/samples.ts';
import { TestCluster } from '../testing/test-cluster.ts';

test('a burst of large writes neither fails nor holds up a small one', { tags: ['long'] }, async () => {
  const cluster = new TestCluster();
  onTestFinished(() => cluster.stop());
  await cluster.addServer('n1', { bootstrap: true });
  const { server } = await cluster.leader();
  const put = (key: string, value: string) =>
    server.write(kvApply, kvWrite('set', key, value), { datacenter: '', token: '' });
  await eventually(() => put('small', 'x'));
  const order: string[] = [];
  const large = 'x'.repeat(500_000);
  const keys = [...Array(150).fill('large'), 'small'];
  await Promise.all(keys.map((key) => put(key, key === 'large' ? large : 'y').then(() => order.push(key))));
  // Only 16 MiB enter the log ahead of it.
  expect(order.indexOf('small')).toBeLessThan(40);
});
