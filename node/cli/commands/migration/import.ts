/** `import`: copies another cluster's data into this one, and can replicate changes during a migration. */

import type { ApiClient } from '../../../cli-runtime/api-client.ts';
import type { CliIo } from '../../../cli-runtime/io.ts';
import { printableLine, table } from '../../../cli-runtime/table.ts';
import { finish, finishWithoutSource } from '../../../migration/finish.ts';
import { Ledger, requireMigrationSupport, Superseded } from '../../../migration/ledger.ts';
import { Loop } from '../../../migration/mirror/loop.ts';
import { knownServers, mirror, reasonToRestart, takeOver } from '../../../migration/mirror/mirror.ts';
import { type Comparison, ObjectMirror, problemsOf } from '../../../migration/mirror/mirror-objects.ts';
import { applyOneWay, type OneWayPlan, oneWayTask, planOneWay } from '../../../migration/mirror/one-way.ts';
import { changeLines } from '../../../migration/plans/changes.ts';
import { Servers } from '../../../migration/servers.ts';
import { KINDS, leftoverText } from '../../../migration/sources/contents.ts';
import {
  ALL_PARTS,
  OBJECT_PARTS,
  oldSource,
  type Part,
  partsOf,
  type Source,
} from '../../../migration/sources/sources.ts';
import { survey } from '../../../migration/sources/survey.ts';
import { refusalText } from '../../../migration/writes.ts';
import { clientCommand } from '../../client-command.ts';
import { bool, text } from '../../command.ts';
import { OLD_FLAGS } from './old-flags.ts';

export const command = clientCommand({
  synopsis: 'Imports data from another cluster',
  usage: `Usage: proconsul import [options] SOURCE

  Compares a source cluster with this one and lists the missing data: keys,
  external nodes and services, ACLs including token secrets, prepared queries,
  config entries, intentions and autopilot settings. -apply writes only the
  differences, so the command is safe to repeat.

  SOURCE is the address of an agent in the source cluster, which may run
  HashiCorp Consul 1.8 or later, or a snapshot file from such a cluster.
  Objects that this cluster created itself are changed only with -overwrite.

      $ proconsul import -old-token-file=old.token http://10.0.0.1:8500
      $ proconsul import -old-token-file=old.token -apply -follow http://10.0.0.1:8500
      $ proconsul import -old-token-file=old.token -apply -mirror http://10.0.0.1:8500
      $ proconsul import -apply backup.snap`,
  flags: {
    apply: bool('Write the differences. Without this flag the command is a dry run.'),
    follow: bool('With -apply, keep replicating changes from the source until interrupted.'),
    agents: bool(
      'Also import agent nodes and their services, as placeholders until each agent joins this cluster. -follow keeps their health up to date.',
    ),
    overwrite: bool(
      'Overwrite existing keys whose value differs, and objects that this cluster created itself. Do not use after clients have switched: their writes would be lost.',
    ),
    mirror: bool(
      "Like -agents -follow, but also write this cluster's instances into the source, and give each key one home. See `move`.",
    ),
    finish: bool(
      'Copy and verify the last changes, end the migration that -mirror began, and remove the mirrored instances from the source.',
    ),
    force: bool(
      'With -finish, end the migration despite differences, or without SOURCE if that cluster is gone. With -mirror, accept a source whose servers have all changed, or begin again after -finish.',
    ),
    'keep-unknown': bool(
      'Keep the objects that are reported as `Unknown origin`, as objects that this cluster created itself.',
    ),
    only: text(`Comma-separated parts to import: ${ALL_PARTS.join(', ')}. Default: all.`),
    details: bool('List every item that is written.'),
    ...OLD_FLAGS,
  },
  maxArgs: 1,
  async run({ args, client, flags, io }) {
    const [at] = args;
    if (at === undefined && flags.finish && flags.force) return finishWithoutSource(client, io.clock);
    if (at === undefined) throw new Error('Missing SOURCE argument');
    const parts = partsOf(flags.only, ALL_PARTS);
    const old = await oldSource(at, flags, io);
    if (flags.force && !flags.mirror && !flags.finish) throw new Error('-force needs -mirror or -finish');
    if (flags.mirror || flags.finish) {
      const flag = flags.finish ? '-finish' : '-mirror';
      if (typeof old === 'string') throw new Error(`${flag} needs a running cluster, not a file`);
      if (flags.only !== '') throw new Error(`${flag} covers all parts and cannot be used with -only`);
      if (!flags.finish) await requireMigrationSupport(client);
    }
    const isMigrating = flags.finish || (flags.mirror && flags.apply);
    if (flags.follow && !flags.apply && !flags.finish) throw new Error('-follow needs -apply');
    if (flags.follow && typeof old === 'string')
      throw new Error('-follow needs a running cluster, not a file');
    const agents = flags.agents || flags.mirror;
    const options = { ...flags, agents, keepUnknown: flags['keep-unknown'], parts };
    if (typeof old === 'string' || !(isMigrating || flags.follow))
      return copy({ ...options, old, client, io });

    const ended = new AbortController();
    const own = { ...io, interrupted: AbortSignal.any([io.interrupted, ended.signal]) };
    try {
      const here = await Servers.connect(client, 'the new cluster', own);
      const known = isMigrating ? await knownServers(here.client, at) : undefined;
      const there = await Servers.connect(old, 'the old cluster', own, known);
      const run = { ...options, old: there.client, client: here.client, io: own };
      if (flags.finish) return await finish(run, at);
      return await (flags.mirror ? migrate(run, there, at) : copy(run));
    } finally {
      ended.abort();
    }
  },
});

interface Run {
  readonly old: Source;
  readonly client: ApiClient;
  readonly io: CliIo;
  readonly parts: readonly Part[];
  readonly agents: boolean;
  readonly apply: boolean;
  readonly details: boolean;
  readonly follow: boolean;
  readonly force: boolean;
  readonly keepUnknown: boolean;
  readonly mirror: boolean;
  readonly overwrite: boolean;
}

/** Compares the clusters, and copies one way: once, or until interrupted. */
async function copy(options: Run): Promise<number | string> {
  const { apply, details, follow, io, old, parts } = options;
  // A single import may be from an old snapshot, so it deletes nothing.
  const run = { ...options, ledger: await Ledger.open(options.client), deletes: follow || options.mirror };
  const objects = new ObjectMirror(run);
  const first = await objects.compare(parts, true);
  const rest = planOneWay(run, first.source, first.target);
  const changes = [...first.plan.clearing, ...first.plan.changes, ...rest.changes];
  io.out(summaryOf(first, rest));
  for (const line of await survey(old, first.source)) io.out(printableLine(line));
  if (options.mirror)
    for (const line of problemsOf({ ...first.plan, conflicts: [] })) io.out(printableLine(line));
  if (details && !apply) io.out(changeLines(changes));
  if (!apply) return changes.length === 0 ? '' : 'Nothing was written. Use -apply to write these changes.\n';
  const refusals = [...(await objects.apply(first)), ...(await applyOneWay(run, rest))];
  for (const refusal of refusals) io.err(printableLine(refusalText(refusal)));
  if (changes.length > 0)
    io.out(`Wrote ${changes.length - refusals.length} of ${changes.length} differences.\n`);
  if (!follow || typeof old === 'string') return refusals.length === 0 ? 0 : 1;
  io.out('Following. Interrupt once all clients have migrated.\n');
  const tasks = parts.map((part) =>
    OBJECT_PARTS.includes(part)
      ? objects.task(part, old, first.plan)
      : oneWayTask(run, part, old, rest, refusals),
  );
  await Promise.all(tasks.map((task) => new Loop(task, io).run()));
  return 0;
}

/** ACLs and configuration are copied one way, as with -follow. The mirror takes care of keys and the catalog. */
async function migrate(run: Run, oldServers: Servers, at: string): Promise<number> {
  const { client, force, io, overwrite } = run;
  const clusters = await takeOver(oldServers.client, at, client, force);
  const objects = new ObjectMirror({ ...run, ...clusters, deletes: true });
  try {
    const first = await objects.compare(OBJECT_PARTS, true);
    io.out(summaryOf(first));
    // The first copy can take minutes, during which the importer must report.
    const applied = objects.apply(first);
    const tasks = OBJECT_PARTS.map((part) => {
      const task = objects.task(part, clusters.old, first.plan);
      return { ...task, pass: (isFirst: boolean) => applied.then(() => task.pass(isFirst)) };
    });
    await Promise.all([applied, mirror(clusters, oldServers, tasks, overwrite, io)]);
  } catch (error) {
    if (!(error instanceof Superseded)) throw error;
    const reason = await reasonToRestart(client);
    if (reason !== undefined) throw new Error(reason);
    io.out('Stopping: another importer or -finish has taken over.\n');
  }
  return 0;
}

function summaryOf({ parts, plan, target }: Comparison, rest?: OneWayPlan): string {
  const plans = rest === undefined ? [plan] : [plan, rest];
  const changes = plans.flatMap((each) => each.changes);
  const rows = KINDS.flatMap((kind) => {
    const sizeIn = (side: 'old' | 'present') =>
      Math.max(...plans.map((each) => each[side].of.get(kind)?.size ?? 0));
    const own = changes.filter((change) => change.kind === kind);
    const added = own.filter((change) => change.present === undefined).length;
    const counts = [sizeIn('old'), sizeIn('present'), added, own.length - added];
    return counts.some(Boolean) ? [[kind, ...counts.map(String)]] : [];
  });
  const conflicts = [...plan.notices, ...plan.conflicts, ...(rest?.conflicts ?? [])];
  const left = plans
    .flatMap(({ old }) => old.leftovers)
    .map((leftover) => `Left out: ${leftoverText(leftover)}`);
  left.push(...conflicts.map((line) => printableLine(`Conflict: ${line}`)));
  if (rest?.preservedKeys)
    left.push(
      `Existing keys with a different value, left unchanged (see -overwrite): ${rest.preservedKeys}\n`,
    );
  if (parts.includes('acl') && target.tokens.length === 0)
    left.push('Left out: ACLs: disabled in this cluster\n');
  return `${table(['Kind', 'Source', 'Target', 'To add', 'To change'], ...rows)}${left.join('')}`;
}
