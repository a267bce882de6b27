import { beforeEach, describe, expect, test } from 'vitest';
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
import { sharingIndex } from '../../state/table-indexes.ts';
import { Harness } from '../testing/harness.ts';
import {
  check,
  deregistration,
  floatingCheck,
  floatingPart,
  registration,
  service,
} from '../testing/samples.ts';

let harness: Harness;

beforeEach(() => {
  harness = new Harness().raiseLevel();
  const alive = floatingCheck('alive', 'web', 'passing');
  const parts = [floatingPart(service('web', 'web'), [{ ...alive, check: { ...alive.check, Type: 'ttl' } }])];
  harness.write(floatingRegister, { node: registration('n1'), parts, replaceChecks: true });
});

const share = () =>
  harness.write(catalogRegister, registration('n2', { Check: check('alive', 'passing', { Type: 'ttl' }) }));

describe.each([floatingOnNode, floatingChanges])('$name', (endpoint) => {
  /** The shared IDs that a token with this one node rule sees. */
  const seenWith = (level, name) => {
    const args = { node: name, since: 0 };
    const rules = [{ resource: 'node', name, isPrefix: false, level }];
    const authorizer = createAuthorizer([{ name: 'p', rules }], 'deny');
    const view = aclViewOf(endpoint.name, { accessor: 'someone', authorizer }, args);
    const { value } = runToCompletion(filterResult(endpoint.name, harness.value(endpoint, args), args, view));
    return (value.changed ?? value).map(({ sharedChecks }) => sharedChecks);
  };

  test('shows shared IDs only with node:write', () => {
    share();
    expect([seenWith('write', 'n1'), seenWith('read', 'n1')]).toEqual([[['alive']], [undefined]]);
  });

  test("goes by the catalog's spelling of the node", () => {
    share();
    expect(seenWith('write', 'N1')).toEqual([undefined]);
    harness.write(catalogRegister, registration('N1', { Address: '192.0.2.7' }));
    expect([seenWith('write', 'N1'), seenWith('write', 'n1')]).toEqual([[['alive']], [undefined]]);
  });
});

test.each(['before', 'after'])('a node that is removed %s an ID becomes shared leaves no index', (when) => {
  if (when === 'after') share();
  harness.write(catalogDeregister, deregistration('n1'));
  if (when === 'before') share();
  expect(harness.value(floatingOnNode, { node: 'n1' })).toMatchObject([{ sharedChecks: ['alive'] }]);
  expect(sharingIndex(harness.store.tables, 'n1')).toBe(0);
});
