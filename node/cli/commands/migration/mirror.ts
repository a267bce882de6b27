/** `import -mirror` and `import -finish`: keeps both clusters' catalogs and keys in step during a migration. */

import { randomUUID } from 'node:crypto';
import { pause, until } from '../../../../shared/env.ts';
import { messageOf } from '../../../../shared/errors.ts';
import { type Migration, PLACEHOLDER_CHECK } from '../../../../shared/model/migration.ts';
import type { ApiClient } from '../../api-client.ts';
import { type CliIo, withErrorPrefix } from '../../command.ts';
import type { Fields } from './contents.ts';
import { Ledger, readMigration, Superseded, updateMigration } from './ledger.ts';
import { CatalogMirror, readCatalog } from './mirror-catalog.ts';
import { type Clusters, mirrorKeys, type PassResult } from './mirror-keys.ts';
import {
  ALIVE,
  GUARD_NODE,
  hasAgent,
  hasCheck,
  isOnlyServer,
  metaOf,
  STAND_IN_META,
} from './placeholder-node.ts';
import { requirePermissions, watchCatalog, watchKeys } from './sources.ts';

export const REPORT_INTERVAL_MS = 2000;
const RETRY_MS = 1000;
/** A pass runs at least this often, in case a watch hangs on a dead connection. */
const MAX_IDLE_MS = 30_000;
const PRINT_INTERVAL_MS = 60_000;
/** A lag above this is printed at every report. */
const HIGH_LAG_MS = 10_000;
const MAX_REPORTED_PROBLEMS = 20;
/** The ledger entry with the old cluster's servers. */
const SERVERS = 'source/servers';
/** The only ledger entry that a finished migration leaves. */
const FINISHED = 'source/finished';
const FINISH = { End: 'finish' as const, Ledger: [{ Name: FINISHED, Value: 'true' }] };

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
  const { Homes, HomesIndex } = await readMigration(client);
  const first = Homes.length === 0 && {
    IfHomesIndex: HomesIndex,
    Homes: [{ Prefix: '', Home: 'consul' } as const],
  };
  const start = {
    ...first,
    Importer: importer,
    Source: source,
    Report: { LagMs: 0, Problems: [] },
    Ledger: [{ Name: FINISHED, Value: '' }],
  };
  if (!(await withErrorPrefix('Error starting the mirror', updateMigration(client, start))))
    throw new Error('Another importer started at the same time');
  const ledger = await Ledger.open(client, importer);
  await ledger.set([{ Name: SERVERS, Value: servers.join(' ') }]);
  return { old, client, ledger, importer };
}

/** Whether the importer that was just stopped has neither a successor nor a record of the migration's end. */
export async function isStateLost(client: ApiClient): Promise<boolean> {
  const { Homes } = await readMigration(client);
  return Homes.length === 0 && (await Ledger.open(client)).get(FINISHED) === undefined;
}

const serversOf = (client: ApiClient) => client.get<string[]>('/v1/status/peers');

/**
 * Mirrors until `io.interrupted`.
 *
 * @param overwrite resolves the conflicts that exist at the start in favour of Consul
 * @throws Superseded
 */
export async function mirror(clusters: Clusters, overwrite: boolean, io: CliIo): Promise<void> {
  const { client, importer, old } = clusters;
  const catalog = new CatalogMirror(clusters, io.clock);
  const keys = new Loop((isFirst) => mirrorKeys(clusters, overwrite && isFirst), io);
  const loops = [keys, new Loop((isFirst) => catalog.pass(overwrite && isFirst), io)] as const;
  const report = async () => {
    let printedMs = io.clock.monotonicMs();
    let homesIndex: number | undefined;
    while (!io.interrupted.aborted) {
      const LagMs = Math.round(Math.max(...loops.map((loop) => loop.lagMs)));
      const Problems = capped(loops.flatMap((loop) => loop.problems));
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
        io.err(`Cannot report to this cluster: ${messageOf(error)}\n`);
      }
      await pause(io.clock, REPORT_INTERVAL_MS, io.interrupted);
    }
  };
  void Promise.all(loops.map((loop) => loop.hasPassed)).then(() =>
    io.out('Mirroring. Leave this running until `proconsul import -finish`.\n'),
  );
  await Promise.all([
    report(),
    keys.run([old, client].map((each) => (onRetry) => watchKeys(each, io, onRetry))),
    loops[1].run([old, client].map((each) => (onRetry) => watchCatalog(each, io, onRetry))),
  ]);
}

function capped(problems: readonly string[]): string[] {
  const more = problems.length - MAX_REPORTED_PROBLEMS;
  return [...problems.slice(0, MAX_REPORTED_PROBLEMS), ...(more > 0 ? [`and ${more} more`] : [])];
}

/** Repeats a pass whenever a watch fires. Invariant: `#dueMs` is set from a wake-up until the next pass starts. */
class Loop {
  problems: readonly string[] = [];
  readonly #pass: (isFirst: boolean) => Promise<PassResult>;
  readonly #io: CliIo;
  readonly #passed = Promise.withResolvers<void>();
  #dueMs: number | undefined;
  /** When the work of the running or failed pass became due. */
  #workingMs: number | undefined;
  #onWake: (() => void) | undefined;

  constructor(pass: (isFirst: boolean) => Promise<PassResult>, io: CliIo) {
    this.#pass = pass;
    this.#io = io;
    this.wake();
  }

  get hasPassed(): Promise<void> {
    return this.#passed.promise;
  }

  get lagMs(): number {
    const nowMs = this.#io.clock.monotonicMs();
    return nowMs - (this.#workingMs ?? this.#dueMs ?? nowMs);
  }

  wake(): void {
    this.#dueMs ??= this.#io.clock.monotonicMs();
    this.#onWake?.();
  }

  /** @param watches also wake the loop when they fail, so that an outage shows as lag */
  async run(watches: readonly ((onRetry: () => void) => AsyncGenerator<unknown>)[]): Promise<void> {
    const following = watches.map(async (watch) => {
      for await (const _ of watch(() => this.wake())) this.wake();
    });
    await Promise.all([...following, this.#repeat()]);
  }

  async #repeat(): Promise<void> {
    const { clock, err, interrupted } = this.#io;
    let isFirst = true;
    let lastFailure = '';
    while (!interrupted.aborted) {
      const startMs = clock.monotonicMs();
      this.#workingMs ??= this.#dueMs ?? startMs;
      this.#dueMs = undefined;
      let idleMs = RETRY_MS;
      try {
        const { isPending, problems } = await this.#pass(isFirst);
        for (const problem of new Set(problems).difference(new Set(this.problems))) err(`${problem}\n`);
        this.problems = problems;
        this.#workingMs = undefined;
        this.#passed.resolve();
        [isFirst, lastFailure, idleMs] = [false, '', isPending ? RETRY_MS : MAX_IDLE_MS];
      } catch (error) {
        if (error instanceof Superseded) throw error;
        if (messageOf(error) !== lastFailure) err(`Trying again: ${messageOf(error)}\n`);
        lastFailure = messageOf(error);
      }
      // Rest as long as the pass took, to limit the read load on a large cluster.
      await pause(clock, Math.min(HIGH_LAG_MS, 100 + clock.monotonicMs() - startMs), interrupted);
      if (this.#dueMs === undefined) await this.#idle(idleMs);
    }
  }

  async #idle(maxMs: number): Promise<void> {
    const { clock, interrupted } = this.#io;
    if (interrupted.aborted) return;
    await until(clock, maxMs, (happened) => {
      this.#onWake = happened;
      interrupted.addEventListener('abort', happened);
      return () => {
        this.#onWake = undefined;
        interrupted.removeEventListener('abort', happened);
      };
    });
  }
}

/**
 * Ends the migration, or abandons it if Consul is the home of all keys. Guards stay in Consul, so that moved locks
 * cannot be won there until its servers stop.
 *
 * @param force ends it despite conflicts
 */
export async function finish(
  old: ApiClient,
  source: string,
  client: ApiClient,
  force: boolean,
  io: CliIo,
): Promise<string> {
  const isComplete = hasOneHome(await readMigration(client));
  const { members } = await readCatalog(client, 'proconsul');
  const moved = members.find(({ Status, Tags }) => Status === ALIVE && Tags.role === 'node');
  if (!isComplete && moved !== undefined && !force)
    throw new Error(
      `No keys have moved, but ${moved.Name} has. Run \`proconsul move -prefix=\`, or move the machines back to abandon the migration.`,
    );
  const clusters = await takeOver(old, source, client, force);
  const restart = 'The importer has stopped: start it again, resolve this and repeat -finish.';
  const { isPending, problems } = await mirrorKeys(clusters, false);
  const { Homes, HomesIndex } = await readMigration(client);
  if (Homes.length !== 1 || (Homes[0]?.Home === 'proconsul') !== isComplete)
    throw new Error(`A prefix is moving. ${restart}`);
  if ((isPending || problems.length > 0) && !force)
    throw new Error([...problems, `The keys of the clusters differ. ${restart}`].join('\n'));
  const catalog = new CatalogMirror(clusters, io.clock);
  // The previous importer may still have writes in flight.
  do await pause(io.clock, REPORT_INTERVAL_MS);
  while ((await catalog.removeCopies()) > 0);
  if (!isComplete) await old.write('PUT', '/v1/catalog/deregister', {}, { Node: GUARD_NODE });
  await removeStandIns(client);
  const fence = { IfImporter: clusters.importer, IfHomesIndex: HomesIndex };
  if (!(await updateMigration(client, { ...fence, ...(isComplete ? FINISH : { End: 'abandon' }) })))
    throw new Error(`A prefix is moving. ${restart}`);
  if (!isComplete)
    return 'The migration is abandoned. Consul is the home of all keys and has no copies of instances.\n';
  const left = (await readCatalog(old, 'consul')).nodes.filter(
    (node) => hasAgent(node) && !isOnlyServer(node),
  );
  return `${unmovedText(left)}The migration is finished. You can stop the old servers.\n`;
}

export async function finishWithoutSource(client: ApiClient): Promise<string> {
  const { Homes, Importer } = await readMigration(client);
  if (Importer === '' && Homes.length === 0) throw new Error('No migration is in progress');
  await removeStandIns(client);
  const { nodes } = await readCatalog(client, 'proconsul');
  await updateMigration(client, FINISH);
  const left = nodes.filter((node) => hasCheck(node, PLACEHOLDER_CHECK) && !hasAgent(node));
  return `${unmovedText(left)}The migration is finished. This cluster is the home of all keys.\n`;
}

/** Without an importer, the stand-in of a killed `move` would never expire. */
async function removeStandIns(client: ApiClient): Promise<void> {
  for (const node of await client.get<Fields[]>('/v1/catalog/nodes'))
    if (STAND_IN_META.node in metaOf(node))
      await client.write('PUT', '/v1/catalog/deregister', {}, { Node: node.Node });
}

const unmovedText = (nodes: readonly Fields[]) =>
  nodes.map(({ Node }) => `Still in Consul, and no longer updated here: ${Node}\n`).join('');

/** @returns whether that home is the new cluster @throws Error unless all keys have the same home */
function hasOneHome({ Homes, Importer }: Migration): boolean {
  if (Importer === '') throw new Error('No migration is in progress');
  const [only, ...others] = Homes;
  if (others.length > 0 || (only?.Home !== 'consul' && only?.Home !== 'proconsul'))
    throw new Error(
      'Some keys have not moved: see `proconsul move -status`, and run `proconsul move -prefix=`',
    );
  return only.Home === 'proconsul';
}
