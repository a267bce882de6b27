import { expect, test } from 'vitest';
import { silentLogger } from '../../../shared/log.ts';
import { simulatedEnv } from '../../../shared/testing/simulated-env.ts';
import { startMaintenanceExpiry } from './maintenance-expiry.ts';

const MINUTE_MS = 60_000;
const ID = '_node_maintenance';

function agent() {
  const { clock: world } = simulatedEnv(1);
  let offsetMs = 0;
  const clock = {
    nowMs: () => world.nowMs() + offsetMs,
    monotonicMs: () => world.monotonicMs(),
    setTimer: (...args) => world.setTimer(...args),
  };
  const records = new Map();
  let notify: (change: object) => void;
  const state = {
    check: (id) => records.get(id),
    checks: () => records,
    floatingCheck: () => undefined,
    onChange: (listener) => {
      notify = listener;
    },
  };
  const remove = async (id) => void records.delete(id);
  startMaintenanceExpiry({ env: { clock }, log: silentLogger, state, remove });
  return {
    begin(minutes) {
      const MaintenanceEnd = new Date(clock.nowMs() + minutes * MINUTE_MS).toISOString();
      records.set(ID, { check: { CheckID: ID, Output: 'Any wording', MaintenanceEnd } });
      notify({ kind: 'check-set', id: ID });
    },
    jump(minutes) {
      offsetMs += minutes * MINUTE_MS;
    },
    async lastsAfter(minutes) {
      await world.advanceAsync(minutes * MINUTE_MS);
      return records.has(ID);
    },
  };
}

test('after a suspension beyond its end, maintenance lasts for one more hour at most', async () => {
  const { begin, jump, lastsAfter } = agent();
  begin(300);
  jump(600);
  expect([await lastsAfter(59), await lastsAfter(2)]).toEqual([true, false]);
});

test('a clock that has kept its new setting for an hour ends it on time', async () => {
  const { begin, jump, lastsAfter } = agent();
  begin(200);
  jump(100);
  expect([await lastsAfter(99), await lastsAfter(2)]).toEqual([true, false]);
});

test('an end that was set after a jump is not delayed', async () => {
  const { begin, jump, lastsAfter } = agent();
  begin(30);
  jump(600);
  await lastsAfter(1);
  begin(5);
  expect([await lastsAfter(4), await lastsAfter(2)]).toEqual([true, false]);
});
