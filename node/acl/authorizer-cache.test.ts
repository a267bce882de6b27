import { setImmediate } from 'node:timers/promises';
import { queryObjects } from 'node:v8';
import { expect, test } from 'vitest';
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
  await setImmediate();
  expect(alive() - before).toBeLessThan(10);
  expect(authorizerOf('web')).toBe(used);
  expect(authorizerOf('job-1').allows('service', 'read', 'job-1')).toBe(true);
});
