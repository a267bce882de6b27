/** `move -prefix` and `move -status`. The importer does the move, so that only one process writes copies. */

import { pause } from '../../../../shared/env.ts';
import { IMPORTER_SILENCE_MS, type Migration } from '../../../../shared/model/migration.ts';
import type { ApiClient } from '../../api-client.ts';
import { type CliIo, withErrorPrefix } from '../../command.ts';
import { table } from '../../table.ts';
import { cancelled, isMoving, requested } from './homes.ts';
import { readMigration, updateMigration } from './ledger.ts';

const POLL_MS = 250;
const NO_MIRROR = 'No migration is in progress: start `proconsul import -apply -mirror`';

export async function movePrefix(
  client: ApiClient,
  prefix: string,
  target: 'consul' | 'proconsul',
  timeoutMs: number,
  io: CliIo,
): Promise<string> {
  const { Homes, HomesIndex } = await liveMigration(client, io);
  const busy = Homes.find(isMoving);
  if (busy !== undefined) throw new Error(`The prefix ${JSON.stringify(busy.Prefix)} is still moving`);
  const what = prefix === '' ? 'all keys' : `the keys under ${JSON.stringify(prefix)}`;
  const done = `${target === 'consul' ? 'Consul' : 'The new cluster'} is the home of ${what}.\n`;
  const wanted = requested(Homes, prefix, target);
  if (!wanted.some(isMoving)) return done;
  const failure = `Cannot move ${what}`;
  if (!(await withErrorPrefix(failure, updateMigration(client, { IfHomesIndex: HomesIndex, Homes: wanted }))))
    throw new Error(`${failure}: another prefix began to move`);
  const endMs = io.clock.monotonicMs() + timeoutMs;
  for (;;) {
    const now = await readMigration(client);
    if (!requested(now.Homes, prefix, target).some(isMoving)) return done;
    if (!now.Homes.some(isMoving)) throw new Error(`${failure}: ${now.Refusal || 'the move was cancelled'}`);
    if (io.interrupted.aborted || io.clock.monotonicMs() > endMs) {
      const Refusal = io.interrupted.aborted
        ? 'interrupted'
        : (now.Problems[0] ?? 'timed out, because the keys keep changing or the importer has stopped');
      await updateMigration(client, { IfHomesIndex: now.HomesIndex, Homes: cancelled(now.Homes), Refusal });
    } else await pause(io.clock, POLL_MS, io.interrupted);
  }
}

/** Waits for the importer's next report, which needs no comparison of clocks. @throws Error if there is none */
export async function liveMigration(client: ApiClient, io: CliIo): Promise<Migration> {
  const { isRunning, migration } = await nextReport(client, io);
  if (!isRunning) throw new Error('The importer has stopped: start `proconsul import -apply -mirror` again');
  return migration;
}

export async function statusText(client: ApiClient, io: CliIo): Promise<number> {
  const { isRunning, migration } = await nextReport(client, io);
  const { Homes, LagMs, Problems, SeenMs, Source } = migration;
  const state = isRunning
    ? `running, lag ${(LagMs / 1000).toFixed(1)} s`
    : `stopped, last report at ${new Date(SeenMs).toISOString()}`;
  io.out(`Importer from ${Source}: ${state}\n`);
  io.out(table(['Prefix', 'Home'], ...Homes.map(({ Home, Prefix }) => [JSON.stringify(Prefix), Home])));
  for (const problem of Problems) io.out(`${problem}\n`);
  return isRunning && Problems.length === 0 ? 0 : 2;
}

async function nextReport(
  client: ApiClient,
  io: CliIo,
): Promise<{ isRunning: boolean; migration: Migration }> {
  const first = await readMigration(client);
  const endMs = io.clock.monotonicMs() + IMPORTER_SILENCE_MS;
  for (let migration = first; ; migration = await readMigration(client)) {
    if (migration.Importer === '') throw new Error(NO_MIRROR);
    const isRunning = migration.SeenMs !== first.SeenMs;
    if (isRunning || io.clock.monotonicMs() > endMs) return { isRunning, migration };
    await pause(io.clock, POLL_MS, io.interrupted);
    if (io.interrupted.aborted) throw new Error('Interrupted');
  }
}
