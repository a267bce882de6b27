import { expect, test } from 'vitest';
import { catalogDrift } from './catalog-drift.ts';

const MEMBER = { Name: 'c', Addr: '10.0.0.1', Status: 1, Tags: { id: 'new' } };
const NODE = { Node: 'C', Address: '10.0.0.1', ID: 'new' };

test('ignores name case, external nodes and failures that the catalog has recorded', () => {
  const members = [MEMBER, { ...MEMBER, Name: 'failed', Status: 4 }];
  expect(
    catalogDrift(members, [NODE, { ...NODE, Node: 'external' }, { ...NODE, Node: 'failed' }], ['C']),
  ).toEqual([]);
});

test.each([
  ['c is alive but missing from the catalog', [MEMBER], [], []],
  ['c has the ID new, but the catalog has old', [MEMBER], [{ ...NODE, ID: 'old' }], ['c']],
  [
    'c has the address 10.0.0.1, but the catalog has 10.0.0.2',
    [MEMBER],
    [{ ...NODE, Address: '10.0.0.2' }],
    ['c'],
  ],
  ['c is alive, but its serfHealth check is not passing', [MEMBER], [NODE], []],
  ['c is passing in the catalog but is not a live member', [{ ...MEMBER, Status: 4 }], [NODE], ['c']],
  ['C is passing in the catalog but is not a live member', [], [NODE], ['C']],
])('reports: %s', (text, members, nodes, passing) => {
  expect(catalogDrift(members, nodes, passing)).toEqual([text]);
});
