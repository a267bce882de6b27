/** An agent acknowledges only the registrations that the servers then accept. */

import { expect, test } from 'vitest';
import { registerRequest } from '../../node/agent/anti-entropy/messages.ts';
import { prepareService } from '../../node/definitions/prepare.ts';
import { catalogRegister } from '../../node/rpc/endpoints.ts';
import { MAX_REQUEST_BYTES, packRequest, requestOf, unpackRequest } from '../../node/rpc/messages.ts';
import { Harness } from '../../node/server/testing/harness.ts';
import { requireInstanceFits } from '../../node/state/catalog/instance-size.ts';
import { NO_KEY } from '../../shared/catalog/meta-keys.ts';
import { ConsulError } from '../../shared/errors.ts';
import { Dice } from '../fuzz/dice.ts';
import { SEED } from '../seed.ts';

const NODE = {
  nodeName: 'n',
  nodeId: '',
  nodeAddress: '10.0.0.1',
  taggedAddresses: {},
  nodeMeta: {},
  datacenter: 'dc1',
};
const CONTEXT = {
  nodeName: 'n',
  admitsMetaKey: NO_KEY,
  sidecarPorts: { min: 21_000, max: 21_255 },
  services: new Map(),
};
const many = (count, item) => Array.from({ length: count }, (_, i) => item(i));

/** @returns the agent's requests to the servers, or undefined if it refuses the definition */
function syncOf(definition) {
  try {
    return prepareService(definition, 'api', CONTEXT).map(({ service, checks }) => {
      const instance = { service, checks: checks.map(({ check }) => check) };
      requireInstanceFits(undefined, instance);
      return registerRequest(NODE, service, instance.checks, true);
    });
  } catch (error) {
    if (error instanceof ConsulError) return undefined;
    throw error;
  }
}

function expectAccepted(requests) {
  for (const request of requests) {
    const bytes = packRequest(
      requestOf('write', catalogRegister.name, request, { datacenter: '', token: '' }),
    );
    expect(bytes.length).toBeLessThan(MAX_REQUEST_BYTES);
    expect(new Harness().refusal(catalogRegister, unpackRequest(bytes).args)).toBeUndefined();
  }
}

test('with odd fields of the service and its sidecar', () => {
  const dice = new Dice(SEED);
  const sometimes = (name, values) => dice.chance(0.25) && { [name]: dice.one(values) };
  const fields = () => ({
    ...sometimes('Address', ['10.0.0.2', '0.0.0.0', '::', '0:0:0:0:0:0:0:0', '[0:00:0:0:0:0:0:0]']),
    ...sometimes('Meta', [{ a: 'b' }, { 'consul-x': '' }, { 'a b': '' }, { a: 'x'.repeat(513) }]),
    ...sometimes('Weights', [
      { Passing: 0, Warning: 0 },
      { Passing: 2, Warning: 1 },
    ]),
    ...sometimes('Ports', [[{ Name: 'a', Port: 1, Default: true }], [{ Name: '', Port: 0 }]]),
  });
  const acknowledged = many(400, () =>
    syncOf({
      Name: 'web',
      ...fields(),
      ...(dice.chance(0.7) && { Connect: { SidecarService: { Name: '', ...fields() } } }),
    }),
  ).filter(Boolean);
  expect(acknowledged.length).toBeGreaterThan(50);
  expectAccepted(acknowledged.flat());
});

test.each([
  [0, ''],
  [100, ''],
  [3000, ''],
  [100, 't'.repeat(20)],
  [10, '語'.repeat(5000)],
])('with as many checks as %i tags allow, case %#', (count, tag) => {
  const withChecks = (checks) =>
    syncOf({ Name: 'web', Tags: many(count, () => tag), Checks: many(checks, () => ({ TTL: 1e10 })) });
  let [most, refused] = [1, 4000];
  expect(withChecks(refused)).toBeUndefined();
  while (refused - most > 1) {
    const middle = (most + refused) >> 1;
    if (withChecks(middle) === undefined) refused = middle;
    else most = middle;
  }
  expectAccepted(withChecks(most));
});
