import { queryObjects } from 'node:v8';
import { expect, test } from 'vitest';
import { turns } from '../../shared/testing/eventually.ts';
import { AuthorizerCache } from './authorizer-cache.ts';

test('an authorizer is shared while a token uses it, and freed afterwards', async () => {
  const cache = new AuthorizerCache('dc1', 'deny');
  const authorizerOf = (name) => {
    const grants = [{ ID: name, Name: name, Rules: `service "${name}" { policy = "read" }` }];
    return cache.callerOf({ accessor: 'a', isLocal: false, grants }).authorizer;
  };
  const used = authorizerOf('web');
  // Counts after a full garbage collection.
  const alive = () => queryObjects(used.constructor, { format: 'count' });
  const before = alive();
  for (let n = 0; n < 100; n++) authorizerOf(`job-${n}`);
  // A new WeakRef keeps its target until the end of the turn.
  await turns(1);
  expect(alive() - before).toBeLessThan(10);
  expect(authorizerOf('web')).toBe(used);
  expect(authorizerOf('job-1').allows('service', 'read', 'job-1')).toBe(true);
});
