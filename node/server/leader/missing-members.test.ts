import { expect, test } from 'vitest';
import { catalogRegister } from '../../rpc/endpoints.ts';
import { VERSION_TAG } from '../../rpc/server-members.ts';
import { FakeLan, fakeMember } from '../testing/fake-gossip.ts';
import { Harness } from '../testing/harness.ts';
import { fakeLeaderContext } from '../testing/leader-context.ts';
import { check, registration } from '../testing/samples.ts';
import { MissingMembers } from './missing-members.ts';

const ID = '9bde2b94-6ad3-bcb1-ef2e-000000000001';
const ADDRESS = '192.0.2.1:8301';
const SELF = fakeMember('n1', { id: 'own', role: 'consul' });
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
      recordedAddress: () => (isRecorded ? { address: ADDRESS } : undefined),
      join: async (addresses) => calls.push(['join', ...addresses]),
      async peek(addresses) {
        calls.push(['peek', ...addresses]);
        return { members: listed, isComplete: true };
      },
    },
  });
  new MissingMembers(context, () => {}).start();
  await context.env.clock.advanceAsync(1);
  expect(calls).toEqual(expected.map((call) => [call, ADDRESS]));
});

test.each([
  ['has no server', 90_000, () => [CLIENT]],
  ['has missed the leave', 90_000, () => [CLIENT, SELF]],
  ['stops after 20 s', 25_000, (atMs) => (atMs < 20_000 ? [CLIENT] : [])],
  ['has moved to another cluster', 5000, () => [CLIENT, fakeMember('n1', { id: 'other', role: 'consul' })]],
  ['does not respond', 5000, () => []],
])('after a leave, an agent that %s is awaited for %i ms and never joined', async (_, waitMs, listedAt) => {
  const [lan, harness, joins] = [new FakeLan(), new Harness(), []];
  lan.set(SELF);
  harness.write(catalogRegister, registration('c1', { ID, Check: check('serfHealth', 'passing') }));
  let elapsedMs = 0;
  const context = fakeLeaderContext({
    tables: () => harness.store.tables,
    lan: {
      ...lan.pool('n1'),
      recordedAddress: () => ({ address: ADDRESS, isBeforeLeave: true }),
      join: async (addresses) => joins.push(addresses),
      peek: async () => ({ members: listedAt(elapsedMs) }),
    },
  });
  const missing = new MissingMembers(context, () => {});
  missing.start();
  for (; missing.isAwaited({ ID }) && elapsedMs < 100_000; elapsedMs += 500)
    await context.env.clock.advanceAsync(500);
  expect(elapsedMs).toBeGreaterThanOrEqual(waitMs);
  expect(elapsedMs).toBeLessThan(waitMs + 2000);
  expect(joins).toEqual([]);
});
