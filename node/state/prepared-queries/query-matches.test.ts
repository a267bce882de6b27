import { expect, test } from 'vitest';
import type { RegisterRequest } from '../../../shared/model/catalog.ts';
import type { QueryService } from '../../../shared/model/prepared-query.ts';
import { runToCompletion } from '../../lib/steps.ts';
import { ensureService, registerNode } from '../catalog/catalog-writes.ts';
import { ensureCheck } from '../catalog/checks.ts';
import { Store } from '../store.ts';
import { queryMatches } from './query-matches.ts';

const INSTANCES = 500;

/** Runs a query over failing instances, and counts how often the last item of its list `field` is read in each step. */
function run(field: 'Tags' | 'IgnoreCheckIDs', last: string) {
  const store = new Store();
  store.change(1, 0, (change) => {
    runToCompletion(registerNode(change, { Node: 'n1', Address: '192.0.2.1' } as RegisterRequest));
    runToCompletion(ensureCheck(change, { Node: 'n1', CheckID: 'disk', Name: 'disk', Status: 'critical' }));
    for (let i = 0; i < INSTANCES; i++) ensureService(change, 'n1', { ID: `web-${i}`, Service: 'web' });
  });
  let reads = 0;
  const list = Object.defineProperty(['!other', last], 1, {
    get() {
      reads++;
      return last;
    },
  });
  const service = { Service: 'web', Near: '', ServiceMeta: null, Tags: null, IgnoreCheckIDs: ['disk'] };
  const query = { ...service, [field]: list } as QueryService;
  const steps = queryMatches(store.tables, query, { TTL: '' }, false, {
    near: '',
    agentNode: '',
    sourceAddress: '',
  });
  const readsPerStep = [];
  for (let isDone = false; !isDone; reads = 0) {
    const step = steps.next();
    readsPerStep.push(reads);
    if (step.done) expect(step.value.value.nodes).toHaveLength(INSTANCES);
    isDone = step.done === true;
  }
  return readsPerStep;
}

test('the ignored checks are listed once, not for each check', () => {
  expect(run('IgnoreCheckIDs', 'disk').filter((reads) => reads > 0)).toEqual([1]);
});

test('the tags are compared in several steps', () => {
  expect(Math.max(...run('Tags', '!canary'))).toBeLessThan(INSTANCES / 4);
});
