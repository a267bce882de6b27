/** `import -finish`: copies the last changes, verifies the result and ends the migration. */

import { type Clock, pause } from '../../shared/env.ts';
import { FINISHED, type Migration } from '../../shared/model/migration.ts';
import type { ApiClient } from '../cli-runtime/api-client.ts';
import { printable, printableLine } from '../cli-runtime/table.ts';
import { Ledger, readMigration, updateMigration } from './ledger.ts';
import {
  describeLeft,
  instancesOf,
  isMarked,
  type LeftInstance,
  markLeftBehind,
  nodeRemovalCommand,
  placeholdersIn,
  removalCommand,
} from './left-behind.ts';
import { ABANDON, currentLedger, FINISH, REPORT_INTERVAL_MS, takeOver } from './mirror/mirror.ts';
import { CatalogMirror, readCatalog } from './mirror/mirror-catalog.ts';
import { mirrorKeys } from './mirror/mirror-keys.ts';
import { ObjectMirror, type ObjectRun, problemsOf } from './mirror/mirror-objects.ts';
import {
  ALIVE,
  GUARD_NODE,
  hasAgent,
  isOnlyServer,
  metaOf,
  STAND_IN_META,
} from './plans/placeholder-node.ts';
import { type Fields, leftoverText } from './sources/contents.ts';
import { OBJECT_PARTS } from './sources/sources.ts';
import { refusalText } from './writes.ts';

export interface FinishRun extends Omit<ObjectRun, 'deletes' | 'importer' | 'ledger'> {
  readonly old: ApiClient;
  /** Ends the migration despite differences. */
  readonly force: boolean;
}

const MAX_FINAL_PASSES = 5;
const RESTART = 'The importer has stopped: start it again, resolve this and repeat -finish.';

/**
 * Ends the migration, or abandons it if Consul is the home of all keys. Guards stay in Consul, so that moved locks
 * cannot be won there until its servers stop.
 */
export async function finish(run: FinishRun, source: string): Promise<string> {
  const { client, force, io, old } = run;
  const isComplete = hasOneHome(await readMigration(client));
  const { members } = await readCatalog(client, 'proconsul');
  const moved = members.find(({ Status, Tags }) => Status === ALIVE && Tags.role === 'node');
  if (!isComplete && moved !== undefined && !force)
    throw new Error(
      `No keys have moved, but ${moved.Name} has. Run \`proconsul move -prefix=\`, or move the machines back to abandon the migration.`,
    );
  if (isComplete && !force) await requireNoConflicts(run);
  const clusters = await takeOver(old, source, client, force);
  const { isPending, problems } = await mirrorKeys(clusters, false);
  const { Homes, HomesIndex } = await readMigration(client);
  if (Homes.length !== 1 || (Homes[0]?.Home === 'proconsul') !== isComplete)
    throw new Error(`A prefix is moving. ${RESTART}`);
  if ((isPending || problems.length > 0) && !force)
    throw new Error([...problems.map(printable), `The keys of the clusters differ. ${RESTART}`].join('\n'));
  const objects = new ObjectMirror({ ...run, ...clusters, deletes: true });
  const catalog = new CatalogMirror(clusters, io.clock);
  // A refusal should leave the instances in Consul.
  if (isComplete) await copyObjects(objects, force);
  // The previous importer may still have writes in flight.
  do await pause(io.clock, REPORT_INTERVAL_MS);
  while ((await catalog.removeCopies()) > 0);
  if (!isComplete) await old.write('PUT', '/v1/catalog/deregister', {}, { Node: GUARD_NODE });
  await removeStandIns(client);
  const left = (await readCatalog(old, 'consul')).nodes.filter(
    (node) => hasAgent(node) && !isOnlyServer(node),
  );
  const remarks = isComplete ? await copyObjects(objects, force) : '';
  const copies = isComplete ? placeholdersIn((await readCatalog(client, 'proconsul')).nodes) : [];
  await markLeftBehind(client, copies);
  const fence = { IfImporter: clusters.importer, IfHomesIndex: HomesIndex };
  if (!(await updateMigration(client, { ...fence, ...(isComplete ? FINISH : ABANDON) })))
    throw new Error(`A prefix is moving. ${RESTART}`);
  if (!isComplete)
    return 'The migration is abandoned. Consul is the home of all keys and has no copies of instances.\n';
  // A copy's node has a suffix if one of this cluster's agents has its name.
  const isCopied = ({ id, node }: LeftInstance) =>
    copied.has(`${node}/${id}`) || copied.has(`${node}-consul/${id}`);
  const copied = new Set(copies.flatMap(instancesOf).map(({ id, node }) => `${node}/${id}`));
  const uncopied = left.flatMap(instancesOf).filter((each) => !isCopied(each));
  const advice =
    copied.size + uncopied.length === 0
      ? 'You can stop the old servers.'
      : 'Keep the old servers running until these instances have moved or are gone.';
  const missing = uncopied.map((each) => `Only in Consul: ${describeLeft(each)}\n`).join('');
  return `${remarks}${unmovedText(left)}${missing}${leftBehindText(copies)}The migration is finished. ${advice}\n`;
}

/** Refuses before the importer is stopped, if possible. */
async function requireNoConflicts(run: FinishRun): Promise<void> {
  const ledger = await currentLedger(run.client);
  const { plan } = await new ObjectMirror({ ...run, ledger, deletes: true }).compare(OBJECT_PARTS, true);
  const problems = problemsOf(plan);
  if (problems.length > 0)
    throw new Error(
      [...problems.map(printable), 'The clusters differ. Resolve this and repeat -finish.'].join('\n'),
    );
}

/**
 * Copies until a fresh read of both clusters finds nothing to write.
 *
 * @returns the lines about what this cluster does not hold
 * @throws Error if a difference remains, unless `force` is set
 */
async function copyObjects(objects: ObjectMirror, force: boolean): Promise<string> {
  let refused: readonly string[] = [];
  for (let passes = 0; ; passes++) {
    const comparison = await objects.compare(OBJECT_PARTS, passes === 0);
    const { plan, source, target } = comparison;
    const pending = [...plan.clearing, ...plan.changes].map(
      ({ kind, name }) => `Still differs: ${kind}: ${name}`,
    );
    if (pending.length > 0 && passes < MAX_FINAL_PASSES) {
      refused = (await objects.apply(comparison)).map(refusalText);
      continue;
    }
    const differences = [...problemsOf(plan), ...(pending.length > 0 ? [...refused, ...pending] : [])];
    if (differences.length > 0 && !force)
      throw new Error([...differences.map(printable), `The clusters differ. ${RESTART}`].join('\n'));
    const withoutAcls = [source, target].some(({ tokens }) => tokens.length === 0);
    return [
      ...differences.map((line) => printableLine(line)),
      ...plan.old.leftovers.map((leftover) => `Left out: ${leftoverText(leftover)}`),
      ...(withoutAcls
        ? [`Left out: ACLs: disabled in ${target.tokens.length === 0 ? 'this cluster' : 'Consul'}\n`]
        : []),
    ].join('');
  }
}

export async function finishWithoutSource(client: ApiClient, clock: Clock): Promise<string> {
  const { Homes, Importer } = await readMigration(client);
  if (Importer === '' && Homes.length === 0) return resumeMarking(client);
  await removeStandIns(client);
  const { nodes } = await readCatalog(client, 'proconsul');
  await updateMigration(client, FINISH);
  const left = placeholdersIn(nodes);
  // An importer that was still running would have reset the marks. It may have writes in flight.
  if (left.length > 0) await pause(clock, REPORT_INTERVAL_MS);
  await markLeftBehind(client, left);
  return uncomparedText(left);
}

/** Completes a run that was interrupted after it had ended the migration. */
async function resumeMarking(client: ApiClient): Promise<string> {
  const isFinished = (await Ledger.open(client)).get(FINISHED) !== undefined;
  const left = isFinished ? placeholdersIn((await readCatalog(client, 'proconsul')).nodes) : [];
  const unmarked = left.filter((node) => !isMarked(node));
  if (unmarked.length === 0) throw new Error('No migration is in progress');
  await markLeftBehind(client, unmarked);
  return uncomparedText(left);
}

function uncomparedText(left: readonly Fields[]): string {
  return `${unmovedText(left)}${leftBehindText(left)}The migration is finished. This cluster is the home of all keys. It was not compared with Consul.\n`;
}

/** Without an importer, the stand-in of a killed `move` would never expire. */
async function removeStandIns(client: ApiClient): Promise<void> {
  for (const node of await client.get<Fields[]>('/v1/catalog/nodes'))
    if (STAND_IN_META.node in metaOf(node))
      await client.write('PUT', '/v1/catalog/deregister', {}, { Node: node.Node });
}

const unmovedText = (nodes: readonly Fields[]) =>
  nodes.map(({ Node }) => printableLine(`Still in Consul, and no longer updated here: ${Node}`)).join('');

function nodeRemovalText(placeholders: readonly Fields[]): string {
  if (placeholders.length === 0) return '';
  return [
    "These nodes stay in the catalog and in DNS. Once a node's Consul agent has stopped for good, remove it with all its instances:",
    ...placeholders.map(({ Node }) => `  ${nodeRemovalCommand(String(Node))}`),
    '',
  ].join('\n');
}

function leftBehindText(placeholders: readonly Fields[]): string {
  const instances = placeholders.flatMap(instancesOf);
  if (instances.length === 0) return nodeRemovalText(placeholders);
  return [
    ...instances.map((each) => `Left behind: ${describeLeft(each)}`),
    'These copies keep their last health status, even after the instance stops. Register each instance in this cluster, or remove its copy:',
    ...instances.map((each) => `  ${removalCommand(each)}`),
    nodeRemovalText(placeholders),
  ].join('\n');
}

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
