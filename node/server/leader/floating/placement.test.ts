import { expect, test } from 'vitest';
import { catalogRegister, floatingAssign, floatingList, floatingRegister } from '../../../rpc/endpoints.ts';
import { Harness } from '../../testing/harness.ts';
import { check, registration, service } from '../../testing/samples.ts';
import { decline } from './placement.ts';

const NODES = ['n1', 'n2', 'n3'];
const setHealth = (harness, node, status) =>
  harness.write(catalogRegister, registration(node, { Check: check('serfHealth', status) }));

/** n1 declines `web`. @param overtake commits just before the leader's move */
async function declined({ owners = [], overtake = () => {} }) {
  const harness = new Harness();
  for (const node of NODES) setHealth(harness, node, 'passing');
  for (const node of owners)
    harness.write(catalogRegister, registration(node, { Service: service('web', 'web') }));
  const part = {
    service: { ...service('web', 'web'), CreateIndex: 0, ModifyIndex: 0 },
    token: '',
    isSidecar: false,
    checks: [],
  };
  harness.write(floatingRegister, { node: registration('n1'), parts: [part], replaceChecks: false });
  const write = async (endpoint, args) => {
    overtake(harness, args.moves[0]);
    return harness.write(endpoint, args);
  };
  const floating = {
    context: { tables: () => harness.store.tables, state: { write } },
    hosts: { all: () => NODES.map((name) => ({ name, key: name, address: name, isHealthy: true })) },
    mailboxes: { isResponsive: () => true },
  };
  const place = () => harness.value(floatingList, {})[0];
  return [await decline(floating, place()), place().node];
}

test('a declined placement stays only if every other agent has its ID', async () => {
  expect(await declined({ owners: ['n2'] })).toEqual([true, 'n3']);
  expect(await declined({ owners: ['n2', 'n3'] })).toEqual([false, 'n1']);
});

test.each([
  ['another move', (harness, move) => harness.write(floatingAssign, { moves: [move] })],
  ["the new agent's failure", (harness, { node }) => setHealth(harness, node, 'critical')],
])('a move that %s overtakes does not show that no agent can take the placement', async (_, overtake) => {
  expect((await declined({ overtake }))[0]).toBe(true);
});
