import { expect, test, vi } from 'vitest';
import { floatingRegister } from '../../../rpc/endpoints.ts';
import { Harness } from '../../testing/harness.ts';
import { floatingPart, registration, service } from '../../testing/samples.ts';
import { BalanceScan } from './balance-scan.ts';

test('a pass over a balanced cluster lists the placements once', () => {
  const harness = new Harness();
  const parts = [floatingPart(service('web', 'web'), [])];
  harness.write(floatingRegister, { node: registration('n1'), parts, replaceChecks: true });
  const { tables } = harness.store;
  const listings = vi.spyOn(tables.floating, 'values');
  const hosts = [{ name: 'n1', key: 'n1', isHealthy: true }];
  const scan = new BalanceScan();
  for (let nowMs = 0; nowMs < 30_000; nowMs += 1000) expect(scan.tick(tables, hosts, 1, nowMs)).toEqual([]);
  expect(listings).toHaveBeenCalledOnce();
});
