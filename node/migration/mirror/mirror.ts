/** `import -mirror`: keeps both clusters in step during a migration, and reports its progress. */

import { randomUUID } from 'node:crypto';
import { pause } from '../../../shared/env.ts';
import { messageOf, withErrorPrefix } from '../../../shared/errors.ts';
import { FINISHED, IMPORTER_FAILURE, type LedgerEntry } from '../../../shared/model/migration.ts';
import type { ApiClient } from '../../cli-runtime/api-client.ts';
import type { CliIo } from '../../cli-runtime/io.ts';
import { Ledger, readMigration, Superseded, updateMigration } from '../ledger.ts';
import { ALL_SO_FAR, UNRECORDED } from '../plans/origins.ts';
import type { Membership, Servers } from '../servers.ts';
import { requirePermissions } from '../sources/sources.ts';
import { Loop, type Task } from './loop.ts';
import { CatalogMirror } from './mirror-catalog.ts';
import { type Clusters, mirrorKeys } from './mirror-keys.ts';

export const REPORT_INTERVAL_MS = 2000;
const PRINT_INTERVAL_MS = 60_000;
/** A lag above this is printed at every report. */
const HIGH_LAG_MS = 10_000;
const MAX_REPORTED_PROBLEMS = 20;
/** The ledger entry with the old cluster's servers. */
const SERVERS = 'source/servers';
/** The ledger entry with the ID of the last importer that recorded all its copies. One of 0.4.0 does not set it. */
const RECORDER = 'source/recorder';

export const FINISH = { End: 'finish' as const, Ledger: [{ Name: FINISHED, Value: 'true' }] };
export const ABANDON = { End: 'abandon' as const, Ledger: [{ Name: RECORDER, Value: '' }] };

/**
 * Makes this process the importer, which stops any other. On the first run, Consul becomes the home of all keys.
 *
 * @param force accepts a source that shares no server with the last run's, and begins again after a finished migration
 */
export async function takeOver(
  old: ApiClient,
  source: string,
  client: ApiClient,
  force: boolean,
): Promise<Clusters> {
  const writing = ['key', 'node', 'service', 'session', 'operator'].map((Resource) => ({
    Resource,
    Access: 'write',
  }));
  await withErrorPrefix('Error checking the other cluster', requirePermissions(old, writing));
  await withErrorPrefix('Error checking this cluster', requirePermissions(client, writing));
  const [servers, own] = await Promise.all([serversOf(old), serversOf(client)]);
  if (servers.some((server) => own.includes(server))) throw new Error('SOURCE belongs to this cluster');
  const importer = randomUUID();
  const stored = await Ledger.open(client);
  // A service manager may restart the importer that -finish has stopped.
  if (!force && stored.get(FINISHED) !== undefined)
    throw new Error(
      "This cluster's migration is finished. To begin another, which makes SOURCE the home of all keys, pass -force.",
    );
  const last = stored.get(SERVERS)?.split(' ');
  if (!force && last !== undefined && !servers.some((server) => last.includes(server)))
    throw new Error(
      `The migration began with the servers ${last.join(', ')}. If SOURCE is that cluster, pass -force.`,
    );
  const { Homes, HomesIndex, Importer } = await readMigration(client);
  const first = Homes.length === 0 && {
    IfHomesIndex: HomesIndex,
    Homes: [{ Prefix: '', Home: 'consul' } as const],
  };
  const start = {
    ...first,
    Importer: importer,
    Source: source,
    Report: { LagMs: 0, Problems: [] },
    Ledger: [
      { Name: FINISHED, Value: '' },
      { Name: RECORDER, Value: importer },
      ...unrecordedAfter(Importer, stored),
    ],
  };
  if (!(await withErrorPrefix('Error starting the mirror', updateMigration(client, start))))
    throw new Error('Another importer started at the same time');
  const ledger = await Ledger.open(client, importer);
  await ledger.set([{ Name: SERVERS, Value: servers.join(' ') }]);
  return { old, client, ledger, importer };
}

/** The ledger entry which says that `importer` has not recorded its copies, if that is so. */
function unrecordedAfter(importer: string, ledger: Ledger): LedgerEntry[] {
  return importer === '' || importer === ledger.get(RECORDER)
    ? []
    : [{ Name: UNRECORDED, Value: ALL_SO_FAR }];
}

/** The ledger as the next importer will find it. Changes to it are not stored. */
export async function currentLedger(client: ApiClient): Promise<Ledger> {
  const stored = await Ledger.open(client);
  return stored.with(unrecordedAfter((await readMigration(client)).Importer, stored));
}

/** The servers that the last importer knew, if it was given the same address. */
export async function knownServers(client: ApiClient, source: string): Promise<Membership | undefined> {
  if ((await readMigration(client)).Source !== source) return undefined;
  const [datacenter = ''] = await client.get<string[]>('/v1/catalog/datacenters');
  return { peers: (await Ledger.open(client)).get(SERVERS)?.split(' ') ?? [], datacenter };
}

/** @returns why the importer that was just stopped must start again; undefined if it has a successor, or the migration has ended */
export async function reasonToRestart(client: ApiClient): Promise<string | undefined> {
  const { Homes, Importer } = await readMigration(client);
  if (Importer !== '') return undefined;
  if (Homes.length > 0)
    return 'A snapshot restore has stopped this importer, unless the migration was abandoned. Each key keeps its home: start the importer again.';
  return (await Ledger.open(client)).get(FINISHED) === undefined
    ? 'This cluster has lost the state of the migration, probably to a snapshot restore. Both clusters accept writes to all keys: start the importer again.'
    : undefined;
}

const serversOf = (client: ApiClient) => client.get<string[]>('/v1/status/peers');

/**
 * Mirrors until `io.interrupted`.
 *
 * @param objects the tasks that copy ACLs and configuration
 * @param overwrite resolves the conflicts that exist at the start in favour of Consul
 * @throws Superseded
 */
export async function mirror(
  clusters: Clusters,
  oldServers: Servers,
  objects: readonly Task[],
  overwrite: boolean,
  io: CliIo,
): Promise<void> {
  const { client, importer, old } = clusters;
  const catalog = new CatalogMirror(clusters, io.clock);
  const watched = [old, client];
  const keys = new Loop(
    { part: 'kv', watched, pass: (isFirst) => mirrorKeys(clusters, overwrite && isFirst) },
    io,
  );
  const nodes: Task = { part: 'catalog', watched, pass: (isFirst) => catalog.pass(overwrite && isFirst) };
  const loops = [keys, ...[nodes, ...objects].map((task) => new Loop(task, io))];
  const report = async () => {
    let printedMs = io.clock.monotonicMs();
    let homesIndex: number | undefined;
    while (!io.interrupted.aborted) {
      // A report follows a probe, so that `move -status` never gets one that hides an outage.
      const failure = (await oldServers.check()) ?? loops.find((loop) => loop.failure)?.failure;
      const failures = failure === undefined ? [] : [IMPORTER_FAILURE + failure];
      const Problems = capped([...failures, ...loops.flatMap((loop) => loop.problems)]);
      const LagMs = Math.round(Math.max(...loops.map((loop) => loop.lagMs)));
      if (LagMs > HIGH_LAG_MS || io.clock.monotonicMs() - printedMs > PRINT_INTERVAL_MS) {
        io.out(`Lag: ${(LagMs / 1000).toFixed(1)} s\n`);
        printedMs = io.clock.monotonicMs();
      }
      try {
        await updateMigration(client, { IfImporter: importer, Report: { LagMs, Problems } });
        const { HomesIndex } = await readMigration(client);
        if (HomesIndex !== homesIndex) keys.wake();
        homesIndex = HomesIndex;
      } catch (error) {
        if (error instanceof Superseded) throw error;
        if (!io.interrupted.aborted) io.err(`Cannot report to this cluster: ${messageOf(error)}\n`);
      }
      await pause(io.clock, REPORT_INTERVAL_MS, io.interrupted);
    }
  };
  void Promise.all(loops.map((loop) => loop.hasPassed)).then(() =>
    io.out('Mirroring. Leave this running until `proconsul import -finish`.\n'),
  );
  await Promise.all([report(), ...loops.map((loop) => loop.run())]);
}

function capped(problems: readonly string[]): string[] {
  const more = problems.length - MAX_REPORTED_PROBLEMS;
  return [...problems.slice(0, MAX_REPORTED_PROBLEMS), ...(more > 0 ? [`and ${more} more`] : [])];
}
