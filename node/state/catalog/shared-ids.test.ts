import { beforeEach, expect, test } from 'vitest';
import { createAuthorizer } from '../../acl/authorizer.ts';
import { runToCompletion } from '../../lib/steps.ts';
import { aclViewOf, filterResult } from '../../rpc/access.ts';
import {
  catalogDeregister,
  catalogRegister,
  floatingChanges,
  floatingOnNode,
  floatingRegister,
} from '../../rpc/endpoints.ts';
import { Harness } from '../../server/testing/harness.ts';
import {
  check,
  deregistration,
  floatingCheck,
  floatingPart,
  registration,
  service,
} from '../../server/testing/samples.ts';
import { sharingIndex } from '../table-indexes.ts';

let harness: Harness;

beforeEach(() => {
  harness = new Harness().raiseLevel();
  const alive = floatingCheck('alive', 'web', 'passing');
  const parts = [floatingPart(service('web', 'web'), [{ ...alive, check: { ...alive.check, Type: 'ttl' } }])];
  harness.write(floatingRegister, { node: registration('n1'), parts, replaceChecks: true });
});

const share = () =>
  harness.write(catalogRegister, registration('n2', { Check: check('alive', 'passing', { Type: 'ttl' }) }));

test.each([floatingOnNode, floatingChanges])('$name shows shared IDs only with node:write', (endpoint) => {
  share();
  const args = { node: 'n1', since: 0 };
  const seenWith = (level) => {
    const rules = [{ resource: 'node', name: '', isPrefix: true, level }];
    const authorizer = createAuthorizer([{ name: 'p', rules }], 'deny');
    const view = aclViewOf(endpoint.name, { accessor: 'someone', authorizer }, args);
    const all = harness.value(endpoint, args);
    const value = view ? runToCompletion(filterResult(endpoint.name, all, args, view)).value : all;
    return (value.changed ?? value).map(({ id, sharedChecks }) => [id, sharedChecks]);
  };
  expect(seenWith('write')).toEqual([['web', ['alive']]]);
  expect(seenWith('read')).toEqual([['web', undefined]]);
});

test.each(['before', 'after'])('a node that is removed %s an ID becomes shared leaves no index', (when) => {
  if (when === 'after') share();
  harness.write(catalogDeregister, deregistration('n1'));
  if (when === 'before') share();
  expect(harness.value(floatingOnNode, { node: 'n1' })).toMatchObject([{ sharedChecks: ['alive'] }]);
  expect(sharingIndex(harness.store.tables, 'n1')).toBe(0);
});
