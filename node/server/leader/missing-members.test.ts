import { expect, test } from 'vitest';
import { catalogRegister } from '../../rpc/endpoints.ts';
import { VERSION_TAG } from '../../rpc/server-members.ts';
import { FakeLan, fakeMember } from '../testing/fake-gossip.ts';
import { Harness } from '../testing/harness.ts';
import { fakeLeaderContext } from '../testing/leader-context.ts';
import { check, registration } from '../testing/samples.ts';
import { rejoinMissingMembers } from './missing-members.ts';

const ID = '9bde2b94-6ad3-bcb1-ef2e-000000000001';
const ADDRESS = '192.0.2.1:8301';
const SELF = fakeMember('n1', {});
const CLIENT = fakeMember('c1', { id: ID, [VERSION_TAG]: '0.7.0' });

test.each([
  ['an agent that kept running', { listed: [CLIENT, SELF] }, ['peek', 'join']],
  ['an agent that has given up on the servers', { listed: [CLIENT] }, ['peek', 'join']],
  ['an agent that does not respond', { listed: [] }, ['peek']],
  ['a reused address', { listed: [fakeMember('c1', { ...CLIENT.tags, id: 'other' })] }, ['peek']],
  ['a machine that is back in Consul', { listed: [fakeMember('c1', { id: ID })] }, ['peek']],
  [
    'an agent of the server that was copied',
    { listed: [CLIENT, { ...SELF, address: '192.0.2.9' }] },
    ['peek'],
  ],
  ["a node from another installation's snapshot", { isRecorded: false }, []],
  ['an agent during a recovery', { cluster: { awaitsClients: true, isRecovering: true } }, []],
  [
    'an agent after another was refused',
    { cluster: { awaitsClients: true }, listed: [CLIENT] },
    ['peek', 'join'],
  ],
  ['a current member', { known: [CLIENT] }, []],
])('contacts with %s', async (_, { cluster, isRecorded = true, known = [], listed }, expected) => {
  const [lan, harness, calls] = [new FakeLan(), new Harness(), []];
  for (const member of [SELF, ...known]) lan.set(member);
  harness.write(catalogRegister, registration('c1', { ID, Check: check('serfHealth', 'passing') }));
  const context = fakeLeaderContext({
    cluster,
    tables: () => harness.store.tables,
    lan: {
      ...lan.pool('n1'),
      recordedAddress: () => (isRecorded ? ADDRESS : undefined),
      join: async (addresses) => calls.push(['join', ...addresses]),
      async peek(addresses) {
        calls.push(['peek', ...addresses]);
        return { members: listed, isComplete: true };
      },
    },
  });
  rejoinMissingMembers(context, () => {});
  await context.env.clock.advanceAsync(1);
  expect(calls).toEqual(expected.map((call) => [call, ADDRESS]));
});
