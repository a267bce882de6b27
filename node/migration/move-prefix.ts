/** `move -prefix` and `move -status`. The importer does the move, so that only one process writes copies. */

import { pause } from '../../shared/env.ts';
import { withErrorPrefix } from '../../shared/errors.ts';
import type { Migration } from '../../shared/model/migration.ts';
import type { ApiClient } from '../cli-runtime/api-client.ts';
import type { CliIo } from '../cli-runtime/io.ts';
import { printableLine, table } from '../cli-runtime/table.ts';
import { cancelled, isMoving, requested } from './homes.ts';
import { importerState } from './importer-state.ts';
import { readMigration, requireMigrationSupport, updateMigration } from './ledger.ts';
import { step, uninterruptible } from './move-step.ts';

const POLL_MS = 250;
/** A shorter timeout limits only the move itself, because the importer reports every two seconds. */
const MIN_REQUEST_MS = 5000;
const NO_MIRROR = 'No migration is in progress: start `proconsul import -apply -mirror`';

export async function movePrefix(
  client: ApiClient,
  prefix: string,
  target: 'consul' | 'proconsul',
  timeoutMs: number,
  io: CliIo,
): Promise<string> {
  const limits = { io, timeoutMs: Math.max(timeoutMs, MIN_REQUEST_MS) };
  const { Homes, HomesIndex } = await step(limits, 'the new cluster or the importer does not respond', () =>
    liveMigration(client, io),
  );
  // An interrupt cancels the move, which takes requests too.
  const request = <T>(work: () => Promise<T>) =>
    step(
      uninterruptible(limits),
      'the new cluster does not respond, so the keys may still move: see `proconsul move -status`',
      work,
    );
  const busy = Homes.find(isMoving);
  if (busy !== undefined) throw new Error(`The prefix ${JSON.stringify(busy.Prefix)} is still moving`);
  const what = prefix === '' ? 'all keys' : `the keys under ${JSON.stringify(prefix)}`;
  const done = `${target === 'consul' ? 'Consul' : 'The new cluster'} is the home of ${what}.\n`;
  const wanted = requested(Homes, prefix, target);
  if (!wanted.some(isMoving)) return done;
  const failure = `Cannot move ${what}`;
  const begin = () => updateMigration(client, { IfHomesIndex: HomesIndex, Homes: wanted });
  if (!(await withErrorPrefix(failure, request(begin))))
    throw new Error(`${failure}: another prefix began to move`);
  const endMs = io.clock.monotonicMs() + timeoutMs;
  for (;;) {
    const now = await request(() => readMigration(client));
    if (!requested(now.Homes, prefix, target).some(isMoving)) return done;
    if (!now.Homes.some(isMoving)) throw new Error(`${failure}: ${now.Refusal || 'the move was cancelled'}`);
    if (io.interrupted.aborted || io.clock.monotonicMs() > endMs) {
      const Refusal = io.interrupted.aborted
        ? 'interrupted'
        : (now.Problems[0] ?? 'timed out, because the keys keep changing or the importer has stopped');
      await request(() =>
        updateMigration(client, { IfHomesIndex: now.HomesIndex, Homes: cancelled(now.Homes), Refusal }),
      );
    } else await pause(io.clock, POLL_MS, io.interrupted);
  }
}

/** @throws Error unless the importer is running and can copy */
export async function liveMigration(client: ApiClient, io: CliIo): Promise<Migration> {
  const state = await importerState(client, io);
  if (state === undefined) throw await noMirror(client);
  if (state.silentMs !== undefined)
    throw new Error(
      'The importer has stopped or cannot reach the new cluster: check its output, or start `proconsul import -apply -mirror` again',
    );
  if (state.failure !== undefined) throw new Error(`The importer is not copying: ${state.failure}`);
  return state.migration;
}

export async function statusText(client: ApiClient, io: CliIo): Promise<number> {
  const state = await importerState(client, io);
  if (state === undefined) throw await noMirror(client);
  const { failure, migration, problems, silentMs } = state;
  const { Homes, LagMs, SeenMs, Source } = migration;
  const activity =
    silentMs !== undefined
      ? `stopped or cannot reach the new cluster, last report at ${new Date(SeenMs).toISOString()}`
      : failure !== undefined
        ? `not copying: ${failure}`
        : `running, lag ${(LagMs / 1000).toFixed(1)} s`;
  io.out(`Importer from ${Source}: ${activity}\n`);
  io.out(table(['Prefix', 'Home'], ...Homes.map(({ Home, Prefix }) => [JSON.stringify(Prefix), Home])));
  for (const problem of problems) io.out(printableLine(problem));
  return silentMs === undefined && migration.Problems.length === 0 ? 0 : 2;
}

/** @throws Error if the cluster cannot have a migration */
async function noMirror(client: ApiClient): Promise<Error> {
  await requireMigrationSupport(client, '`move`');
  return new Error(NO_MIRROR);
}
