/** Shows that each rule of the oracle can fail, and what it tolerates. */

import { expect, test } from 'vitest';
import { SimulatedClock } from '../../../shared/testing/simulated-env.ts';
import { IdModel } from './model.ts';
import { judgeDiscovery, wrongRefusals } from './oracle.ts';

const CALM = { isCalm: true, mayDelayRequests: false, isSteady: () => true, wasReachable: () => true };
const register = (address, agent?) => ({ change: { kind: 'register', address }, agent });
const MAINTENANCE = { change: { kind: 'edit', fields: { isInMaintenance: true } } };
const DEREGISTRATION = { change: { kind: 'deregister' } };

/** The host `old` is dead, and `new` sends heartbeats to a gateway. */
async function instanceAfter(...writes) {
  const clock = new SimulatedClock();
  const model = new IdModel(CALM, clock);
  for (const { result = 'applied', ...write } of writes) {
    await model.record(write, async () => result);
    clock.advance(5000);
    model.expire();
  }
  const hosts = [
    { address: 'old', diedMs: 0 },
    { address: 'new', route: { via: 'gateway' } },
  ];
  return { id: 'ttl-1', model, hosts, heartbeatsMs: new Map() };
}

const entry = (address, rest = {}) => ({
  id: 'ttl-1',
  node: 'client1',
  address,
  revision: 0,
  isInMaintenance: false,
  isPassing: true,
  ...rest,
});
const AT_OTHER = { node: 'client2' };
const CRITICAL = { isPassing: false };
const AT_TWO_AGENTS = [register('old', 'client2'), register('new', 'client1')];

test.each([
  [undefined, [register('old'), register('new')], [entry('new')]],
  ['lost', [register('new')], []],
  ['critical', [register('new')], [entry('new', CRITICAL)]],
  ['undead', [register('old')], [entry('old')]],
  [undefined, [register('old')], [entry('old', CRITICAL)]],
  ['revived', [register('old', 'client2'), register('new')], [entry('new'), entry('old', AT_OTHER)]],
  ['revived', [register('new'), DEREGISTRATION], [entry('new')]],
  ['duplicated', [register('new')], [entry('new'), entry('new', AT_OTHER)]],
  ['stale', [register('new'), MAINTENANCE], [entry('new')]],
  [
    'stale',
    [register('new'), { ...MAINTENANCE, result: 'refused' }],
    [entry('new', { isInMaintenance: true })],
  ],
  [undefined, [register('new'), { ...DEREGISTRATION, result: 'unknown' }], []],
  [undefined, [register('new'), { ...DEREGISTRATION, result: 'unknown' }], [entry('new')]],
  [undefined, AT_TWO_AGENTS, [entry('new', CRITICAL), entry('old', { ...AT_OTHER, ...CRITICAL })]],
])('the verdict is %s in case %#', async (kind, writes, entries) => {
  expect(judgeDiscovery(await instanceAfter(...writes), { atMs: 100_000, entries }, CALM)?.kind).toBe(kind);
});

test('a write may be ambiguous only if two agents were given the ID', async () => {
  expect(wrongRefusals(await instanceAfter(register('new', 'client1')), DEREGISTRATION, CALM)).toContain(400);
  expect(wrongRefusals(await instanceAfter(...AT_TWO_AGENTS), DEREGISTRATION, CALM)).toEqual([]);
});
