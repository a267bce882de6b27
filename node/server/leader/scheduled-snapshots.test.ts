import { beforeEach, expect, test } from 'vitest';
import { silentLogger } from '../../../shared/log.ts';
import { type SimulatedEnv, simulatedEnv } from '../../../shared/testing/simulated-env.ts';
import { DEFAULT_CONFIG } from '../../config/testing/default-config.ts';
import { BackupInventory } from '../snapshot/backup-inventory.ts';
import { fakeLeaderContext } from '../testing/leader-context.ts';
import { ScheduledSnapshots } from './scheduled-snapshots.ts';

const HOUR_MS = 3_600_000;
const CLUSTER = '5f0c2a9e41d7b368';
let env: SimulatedEnv;
let kept: string[];
/** How many of the next attempts fail. */
let failures: number;
let attempts: number;
/** Newest first. */
let saved: string[];
let inventory: BackupInventory;
let clockErrorMs: number;
beforeEach(() => {
  env = simulatedEnv(1);
  kept = ['notes.txt', 'consul-old.snap'];
  failures = 0;
  attempts = 0;
  saved = [];
  clockErrorMs = 0;
  const trueMs = env.clock.nowMs.bind(env.clock);
  env.clock.nowMs = () => trueMs() + clockErrorMs;
});

function duty(retain = 2): ScheduledSnapshots {
  const { snapshot, ...agent } = DEFAULT_CONFIG.snapshotAgent;
  const store = {
    names: async () => kept,
    async save(name) {
      attempts++;
      if (failures-- > 0) throw new Error('no room');
      kept = [name, ...kept];
      saved.unshift(name);
    },
    async remove(name) {
      kept = kept.filter((each) => each !== name);
    },
  };
  inventory = new BackupInventory(
    { open: async () => store, isDirectory: false },
    env.clock,
    silentLogger,
    () => CLUSTER,
  );
  const started = new ScheduledSnapshots(
    fakeLeaderContext({
      env,
      snapshotAgent: { ...agent, snapshot: { ...snapshot, retain } },
      backups: [inventory],
    }),
  );
  started.start();
  return started;
}

const own = () => kept.filter((name) => /^consul-\d/.test(name));

test('saves immediately and hourly, retaining the newest snapshots and unrelated files', async () => {
  const leader = duty();
  await env.clock.advanceAsync(1);
  const first = own();
  expect(first).toEqual([
    expect.stringMatching(/^consul-[\d-]{10}T[\d-]{8}\.\d{3}Z-5f0c2a9e41d7b368\.snap$/),
  ]);
  await env.clock.advanceAsync(3 * HOUR_MS);
  expect([attempts, own().length, kept.slice(2)]).toEqual([4, 2, ['notes.txt', 'consul-old.snap']]);
  expect(own()).not.toContain(first[0]);
  leader.stop();
  await env.clock.advanceAsync(3 * HOUR_MS);
  expect(attempts).toBe(4);
});

test('a new leader continues the schedule', async () => {
  const first = duty();
  await env.clock.advanceAsync(HOUR_MS / 2);
  first.stop();
  duty();
  await env.clock.advanceAsync(HOUR_MS / 2 - 1000);
  expect(attempts).toBe(1);
  await env.clock.advanceAsync(2000);
  expect(attempts).toBe(2);
});

test('retries with exponential backoff, capped at the interval', async () => {
  failures = 1000;
  duty();
  await env.clock.advanceAsync(10_000 + 20_000 + 40_000 + 1);
  expect(attempts).toBe(4);
  await env.clock.advanceAsync(100 * HOUR_MS);
  expect(attempts).toBeLessThan(110);
  failures = 0;
  await env.clock.advanceAsync(HOUR_MS);
  expect(own()).toHaveLength(1);
});

test('retains all snapshots if retain is 0', async () => {
  duty(0);
  await env.clock.advanceAsync(40 * HOUR_MS);
  expect(own()).toHaveLength(41);
});

test.each([8760, 3, -3, -8760])(
  'a clock error of %d hours changes no schedule, retention or age',
  async (hours) => {
    duty();
    await env.clock.advanceAsync(1.5 * HOUR_MS);
    for (let hour = 2; hour < 10; hour++) {
      clockErrorMs = hour < 5 ? hours * HOUR_MS + 1 : 0;
      await env.clock.advanceAsync(HOUR_MS);
      expect([attempts, own(), inventory.ageMs]).toEqual([hour + 1, saved.slice(0, 2), HOUR_MS / 2]);
    }
  },
);

test('backups that are dated in the future have no age, delay no other and are deleted in turn', async () => {
  clockErrorMs = 8760 * HOUR_MS;
  const former = duty();
  await env.clock.advanceAsync(1.5 * HOUR_MS);
  former.stop();
  [clockErrorMs, failures] = [0, 1];
  duty();
  await env.clock.advanceAsync(1);
  expect([inventory.ageMs, inventory.isUncertain]).toEqual([undefined, true]);
  for (const count of [3, 4, 5]) {
    await env.clock.advanceAsync(HOUR_MS);
    expect([saved.length, own()]).toEqual([count, saved.slice(0, 2)]);
  }
});

test.each([8760, -2, -8760])(
  'a server that started %d hours off has true ages after the correction',
  async (hours) => {
    const former = duty();
    await env.clock.advanceAsync(1);
    former.stop();
    await env.clock.advanceAsync(3 * HOUR_MS - 1);
    const restarted = new BackupInventory(inventory.destination, env.clock, silentLogger, () => CLUSTER);
    for (clockErrorMs of [hours * HOUR_MS, 0]) await restarted.refresh(await inventory.destination.open());
    expect([restarted.ageMs, restarted.isUncertain]).toEqual([3 * HOUR_MS, false]);
  },
);

test("a bucket's backups of another or an unknown cluster stay, and delay none of this one", async () => {
  const time = new Date(env.clock.nowMs()).toISOString().replaceAll(':', '-');
  const others = [`consul-${time}-0000000000000001.snap`, `consul-${time}.snap`];
  kept = others;
  duty();
  await env.clock.advanceAsync(3.5 * HOUR_MS);
  expect([attempts, kept]).toEqual([4, [...saved.slice(0, 2), ...others]]);
});

test("a copy of the cluster that saves to the same place does not displace the original's backups", async () => {
  duty(3);
  await env.clock.advanceAsync(2.5 * HOUR_MS);
  const original = [...saved];
  const store = await inventory.destination.open();
  const copy = new BackupInventory(inventory.destination, env.clock, silentLogger, () => CLUSTER);
  for (let i = 0; i < 3; i++) {
    await env.clock.advanceAsync(1000);
    await copy.refresh(store);
    await copy.save(store, undefined);
    await copy.prune(store, 3, HOUR_MS);
  }
  expect(original).toHaveLength(3);
  expect(kept).toEqual(expect.arrayContaining(original));
});
