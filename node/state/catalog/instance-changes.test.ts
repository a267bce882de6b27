import { expect, test } from 'vitest';
import type { RegisterRequest } from '../../../shared/model/catalog.ts';
import { runToCompletion } from '../../lib/steps.ts';
import type { Change } from '../change.ts';
import { Store } from '../store.ts';
import { ensureService, registerNode } from './catalog-writes.ts';
import { changedInstances, MAX_CHANGES, MIN_INSTANCES } from './instance-changes.ts';

const START = 10;

function largeService() {
  const store = new Store();
  const add = (change: Change, ID: string) => ensureService(change, 'n1', { ID, Service: 'web' });
  store.change(START, 0, (change) => {
    runToCompletion(registerNode(change, { Node: 'n1', Address: '192.0.2.1' } as RegisterRequest));
    for (let i = 0; i < MIN_INSTANCES; i++) add(change, `web-${i}`);
  });
  const changedAfter = (index: number) =>
    changedInstances(store.tables, 'web', index)?.map(({ ServiceID }) => ServiceID);
  return { store, add, changedAfter };
}

test('the changes after an index are unknown once one of them is dropped', () => {
  const { store, add, changedAfter } = largeService();
  for (let i = 1; i <= MAX_CHANGES + 1; i++) store.change(START + i, 0, (change) => add(change, `new-${i}`));
  expect(changedAfter(START)).toBeUndefined();
  expect(changedAfter(START + 1)).toHaveLength(MAX_CHANGES);
});

test('a change that is rolled back is not listed', () => {
  const { store, add, changedAfter } = largeService();
  const failing = (change: Change) => {
    add(change, 'rolled-back');
    throw new Error('refused');
  };
  expect(() => store.change(START + 1, 0, failing)).toThrow('refused');
  store.change(START + 2, 0, (change) => add(change, 'kept'));
  expect(changedAfter(START)).toEqual(['kept']);
  expect(changedAfter(START + 1)).toBeUndefined();
});
