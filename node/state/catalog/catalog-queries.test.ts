import { expect, test } from 'vitest';
import type { RegisterRequest } from '../../../shared/model/catalog.ts';
import { runToCompletion } from '../../lib/steps.ts';
import { Store } from '../store.ts';
import { serviceNodes } from './catalog-queries.ts';
import { ensureService, registerNode } from './catalog-writes.ts';

test('the cost of a query by tags is not the wanted tags times those of the instance', () => {
  const Tags = Array.from({ length: 9000 }, (_, i) => `T${10_000 + i}`);
  const store = new Store();
  store.change(1, 0, (change) => {
    runToCompletion(registerNode(change, { Node: 'n1', Address: '192.0.2.1' } as RegisterRequest));
    for (let i = 0; i < 20; i++) ensureService(change, 'n1', { ID: `web-${i}`, Service: 'web', Tags });
  });
  const cpuTimeOf = (wanted: string[]) => {
    const before = process.threadCpuUsage();
    const { value } = runToCompletion(serviceNodes(store.tables, 'web', 'service', wanted, {}));
    const { user, system } = process.threadCpuUsage(before);
    expect(value).toHaveLength(20);
    return user + system;
  };
  const ofOneTag = cpuTimeOf(['t10000']) + cpuTimeOf(['t18999']);
  expect(cpuTimeOf(Tags)).toBeLessThan(20 * ofOneTag);
});
