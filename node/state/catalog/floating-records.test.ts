import { expect, test } from 'vitest';
import { Tables } from '../tables.ts';
import { indexFloating, otherCheckOwner } from './floating-records.ts';

test("finding the owners of all of a service's checks reads each ID only a few times", () => {
  const ids = Array.from({ length: 500 }, (_, i) => `Check-${i}`);
  let reads = 0;
  const checks = ids.map((id) => ({
    check: {
      get CheckID() {
        reads++;
        return id;
      },
    },
  }));
  const tables = new Tables();
  const parts = [{ service: { ID: 'web-1', Service: 'web' }, checks }];
  indexFloating(tables, { id: 'web-1', node: 'n1', generation: 1, since: 1, parts });
  const ownersFor = (service) => new Set(ids.map((id) => otherCheckOwner(tables, id.toUpperCase(), service)));
  expect([ownersFor('web-1'), ownersFor('db-1')]).toEqual([new Set([undefined]), new Set(['web'])]);
  expect(otherCheckOwner(tables, 'unknown', 'db-1')).toBeUndefined();
  expect(reads).toBeLessThan(5 * ids.length);
});
