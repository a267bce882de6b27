/** Two Patroni members that elect their primary and register PostgreSQL through the gateway. */

import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { HealthEntry } from '../../../shared/model/catalog.ts';
import { CACHE, runScenario, UNPRIVILEGED } from './scenario.ts';

const [FIRST, SECOND] = [5432, 5433];

await runScenario('Patroni', 3, async ({ api, commands: [setup, run], killLeader, sh, start, until }) => {
  process.env.PATH = `${join(CACHE, 'conda/patroni/bin')}:${process.env.PATH}`;
  await sh(setup);
  const config = readFileSync('patroni.yml', 'utf8');
  writeFileSync(
    'second.yml',
    config.replaceAll('pg1', 'pg2').replaceAll(':8008', ':8009').replaceAll(`:${FIRST}`, `:${SECOND}`),
  );
  // PostgreSQL refuses to run as root.
  const startMember = (file: string) => start(`${UNPRIVILEGED} ${run?.replace('patroni.yml', file)}`);
  const portsOf = async (tag: string) =>
    (await api<HealthEntry[]>(`health/service/pg?passing&tag=${tag}`))
      .map(({ Service }) => Service.Port)
      .join();
  const sql = (port: number, statement: string) =>
    sh(`PGPASSWORD=change-me psql -qAt -h 127.0.0.1 -p ${port} -U postgres -c "${statement}"`);
  const lock = async () =>
    (await api<{ Session: string; LockIndex: number }[]>('kv/service/pg/leader')).map(
      ({ Session, LockIndex }) => ({ Session, LockIndex }),
    );

  const first = startMember('patroni.yml');
  await until(async () => (await portsOf('primary')) === String(FIRST));
  startMember('second.yml');
  await until(async () => (await portsOf('replica')) === String(SECOND));
  await sql(FIRST, 'create table t (n int); insert into t values (1)');
  const before = await lock();

  await killLeader(() => sql(FIRST, 'insert into t values (2)'));
  const cycles = () => first.output().split('the leader with the lock').length;
  const cyclesBefore = cycles();
  await until(() => cycles() > cyclesBefore);
  assert.deepEqual(await lock(), before);
  assert.doesNotMatch(first.output(), /demot/i);
  assert.deepEqual([await portsOf('primary'), await portsOf('replica')], [String(FIRST), String(SECOND)]);

  await first.stop('SIGTERM', 120_000);
  await until(async () => (await portsOf('primary')) === String(SECOND));
  assert.equal(await sql(SECOND, 'insert into t values (3); select sum(n) from t'), '6\n');
});
