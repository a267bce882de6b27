import { expect, test } from 'vitest';
import { absentMachineOutput } from '../../../shared/instances/machine-checks.ts';
import { silentLogger } from '../../../shared/log.ts';
import { simulatedEnv } from '../../../shared/testing/simulated-env.ts';
import { ServiceReaper } from './service-reaper.ts';

const HOUR_MS = 3_600_000;
const ABSENT = absentMachineOutput('10.9.0.1');

function host(Output, DeregisterCriticalServiceAfter) {
  const env = simulatedEnv(1);
  const check = { CheckID: 'unit', ServiceID: 'cache', Status: 'critical', Output };
  const record = { check, forbidden: { OSService: 'redis', DeregisterCriticalServiceAfter } };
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
  return { check, removedAfter };
}

test("a service whose machine has no agent outlasts its check's delay, but not three days", async () => {
  const { removedAfter } = host(ABSENT, 60e9);
  expect(await removedAfter(71)).toEqual([]);
  expect(await removedAfter(2)).toEqual(['cache']);
});

test('that time starts again if the machine has been back', async () => {
  const { check, removedAfter } = host(ABSENT, 60e9);
  await removedAfter(71);
  check.Output = 'inactive';
  await removedAfter(1);
  check.Output = ABSENT;
  expect(await removedAfter(71)).toEqual([]);
});

test.each([
  ['without a delay', ABSENT, undefined],
  ['with a longer delay', ABSENT, 100 * HOUR_MS * 1e6],
  ['that this agent may not check', 'Check cannot run on node a', 60e9],
])('a service %s stays', async (_, output, delay) => {
  expect(await host(output, delay).removedAfter(80)).toEqual([]);
});
