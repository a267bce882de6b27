import { expect, test } from 'vitest';
import { silentLogger } from '../../../shared/log.ts';
import { simulatedEnv } from '../../../shared/testing/simulated-env.ts';
import { ServiceReaper } from './service-reaper.ts';

const HOUR_MS = 3_600_000;

function host(awaitsMachine, DeregisterCriticalServiceAfter) {
  const env = simulatedEnv(1);
  const check = { CheckID: 'unit', ServiceID: 'cache', Status: 'critical', Output: 'Any wording' };
  const record = { check, awaitsMachine, forbidden: { OSService: 'redis', DeregisterCriticalServiceAfter } };
  const removed = [];
  const state = {
    checkRecords: () => new Map(removed.length > 0 ? [] : [['unit', record]]),
    checks: () => new Map([['unit', check]]),
    service: () => ({ floating: {}, service: { Address: '10.9.0.1' } }),
  };
  const deregister = async (id) => void removed.push(id);
  new ServiceReaper({ env, log: silentLogger, state, deregister, confirm: () => {} }).start();
  const removedAfter = async (hours) => {
    await env.clock.advanceAsync(hours * HOUR_MS);
    return removed;
  };
  return { record, removedAfter };
}

test("a service whose machine has no agent outlasts its check's delay, but not three days", async () => {
  const { removedAfter } = host(true, 60e9);
  expect(await removedAfter(71)).toEqual([]);
  expect(await removedAfter(2)).toEqual(['cache']);
});

test('that time starts again if the machine has been back', async () => {
  const { record, removedAfter } = host(true, 60e9);
  await removedAfter(71);
  record.awaitsMachine = false;
  await removedAfter(1);
  record.awaitsMachine = true;
  expect(await removedAfter(71)).toEqual([]);
});

test.each([
  ['without a delay', true, undefined],
  ['with a longer delay', true, 100 * HOUR_MS * 1e6],
  ['that this agent may not check', false, 60e9],
])('a service %s stays', async (_, awaitsMachine, delay) => {
  expect(await host(awaitsMachine, delay).removedAfter(80)).toEqual([]);
});
