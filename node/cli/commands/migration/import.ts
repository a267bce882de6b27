/** `import`: copies another cluster's data into this one, and can replicate changes during a migration. */

import { pause } from '../../../../shared/env.ts';
import { messageOf } from '../../../../shared/errors.ts';
import type { ApiClient } from '../../api-client.ts';
import { clientCommand } from '../../client-command.ts';
import { bool, type CliIo, text } from '../../command.ts';
import { table } from '../../table.ts';
import { type Change, changesOf, newlyUnsupported, replicatedItems } from './changes.ts';
import { IMPORTED, importRecords, touchesOwn, withFreeNames } from './conflicts.ts';
import { type Contents, type Items, itemsOf, KINDS, leftoverText } from './contents.ts';
import { Ledger, requireMigrationSupport, Superseded } from './ledger.ts';
import { finish, finishWithoutSource, isStateLost, mirror, takeOver } from './mirror.ts';
import { hasAgent, isMirrored, isOnlyServer, placeholderNode } from './placeholder-node.ts';
import {
  ALL_PARTS,
  contentsOf,
  OLD_FLAGS,
  oldSource,
  type Part,
  partsOf,
  type Source,
  watchCatalog,
  watchKeys,
} from './sources.ts';
import { survey } from './survey.ts';
import { type Refusal, write } from './writes.ts';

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
    finish: bool('End the migration that -mirror began, and remove the mirrored instances from the source.'),
    force: bool(
      'With -finish, end the migration despite conflicting keys, or without SOURCE if that cluster is gone. With -mirror, accept a source whose servers have all changed, or begin again after -finish.',
    ),
    only: text(`Comma-separated parts to import: ${ALL_PARTS.join(', ')}. Default: all.`),
    details: bool('List every item that is written.'),
    ...OLD_FLAGS,
  },
  maxArgs: 1,
  async run({ args, client, flags, io }) {
    const [at] = args;
    if (at === undefined && flags.finish && flags.force) return finishWithoutSource(client);
    if (at === undefined) throw new Error('Missing SOURCE argument');
    const parts = partsOf(flags.only, ALL_PARTS);
    const old = await oldSource(at, flags, io);
    if (flags.force && !flags.mirror && !flags.finish) throw new Error('-force needs -mirror or -finish');
    if (flags.mirror || flags.finish) {
      const flag = flags.finish ? '-finish' : '-mirror';
      if (typeof old === 'string') throw new Error(`${flag} needs a running cluster, not a file`);
      if (flags.only !== '') throw new Error(`${flag} covers all parts and cannot be used with -only`);
      if (flags.finish) return finish(old, at, client, flags.force, io);
      await requireMigrationSupport(client);
      if (flags.apply) return migrate({ client, io, ...flags }, old, at);
    }
    if (flags.follow && !flags.apply) throw new Error('-follow needs -apply');
    if (flags.follow && typeof old === 'string')
      throw new Error('-follow needs a running cluster, not a file');
    const ledger = await Ledger.open(client);
    const run: Run = { old, client, io, ledger, ...flags, agents: flags.agents || flags.mirror };
    const first = await compare(run, parts);
    io.out(summaryOf(first));
    for (const line of await survey(old, first.source)) io.out(`${line}\n`);
    if (flags.details && !flags.apply) io.out(linesOf(first.changes));
    if (!flags.apply)
      return first.changes.length === 0 ? '' : 'Nothing was written. Use -apply to write these changes.\n';
    const refusals = await apply(run, first.changes);
    const total = first.changes.length;
    if (total > 0) io.out(`Wrote ${total - refusals.length} of ${total} differences.\n`);
    if (!flags.follow || typeof old === 'string') return refusals.length === 0 ? 0 : 1;
    io.out('Following. Interrupt once all clients have migrated.\n');
    await Promise.all(parts.map((part) => follow(run, old, part, first, refusals)));
    return 0;
  },
});

/** ACLs and configuration are copied one way, as with -follow. The mirror takes care of keys and the catalog. */
async function migrate(
  options: Omit<Run, 'old' | 'ledger'> & { readonly force: boolean },
  old: ApiClient,
  at: string,
): Promise<number> {
  const clusters = await takeOver(old, at, options.client, options.force);
  const ended = new AbortController();
  const io = { ...options.io, interrupted: AbortSignal.any([options.io.interrupted, ended.signal]) };
  const run = { ...options, old, io, ledger: clusters.ledger };
  const parts = ['acl', 'config'] as const;
  try {
    const first = await compare(run, parts);
    io.out(summaryOf(first));
    const refusals = await apply(run, first.changes);
    const following = parts.map((part) => follow(run, old, part, first, refusals));
    await Promise.all([mirror(clusters, run.overwrite, io), ...following]);
  } catch (error) {
    if (!(error instanceof Superseded)) throw error;
    if (await isStateLost(run.client))
      throw new Error(
        'This cluster has lost the state of the migration, probably to a snapshot restore. Both clusters accept writes to all keys: start the importer again.',
      );
    io.out('Stopping: another importer or -finish has taken over.\n');
  } finally {
    ended.abort();
  }
  return 0;
}

interface Run {
  readonly old: Source;
  readonly client: ApiClient;
  readonly io: CliIo;
  readonly ledger: Ledger;
  readonly agents: boolean;
  readonly details: boolean;
  readonly overwrite: boolean;
}

interface Comparison {
  readonly source: Contents;
  readonly old: Items;
  readonly present: Items;
  readonly changes: readonly Change[];
  /** One line for each name that the target uses for an object of its own. */
  readonly conflicts: readonly string[];
  /** Number of keys that have a different value in the target and are not overwritten. */
  readonly preservedKeys: number;
  /** ACLs are disabled in the target, so no ACL objects are imported. */
  readonly isWithoutAcls: boolean;
}

/** The summary counts the others. */
const MAX_LISTED_KEYS = 20;

async function compare(
  { agents, client, io, ledger, old, overwrite }: Run,
  parts: readonly Part[],
  before?: Items,
): Promise<Comparison> {
  const target = await contentsOf(client, parts, 'this cluster');
  // With ACLs there is at least the anonymous token.
  const isWithoutAcls = parts.includes('acl') && target.tokens.length === 0;
  const wanted = isWithoutAcls ? parts.filter((part) => part !== 'acl') : parts;
  const source = await contentsOf(old, wanted, 'the other cluster');
  const nowMs = io.clock.nowMs();
  const { contents, renamed } = overwrite
    ? { contents: source, renamed: [] }
    : withFreeNames(source, target, ledger);
  const oldItems = itemsOf(importable(contents, target, agents), nowMs);
  const present = itemsOf({ ...target, nodes: target.nodes.filter((node) => !hasAgent(node)) }, nowMs);
  const differences = changesOf(oldItems, present, before);
  // It is unknown which value is newer, and clients may already have migrated.
  const isConflict = (change: Change) =>
    before === undefined && !overwrite && change.kind === 'keys' && change.present !== undefined;
  const lastOf = ({ key, kind, wanted }: Change) => wanted ?? before?.of.get(kind)?.get(key);
  const own = new Set(differences.filter((change) => touchesOwn(change, lastOf(change), present, ledger)));
  const changes = differences.filter((change) => !isConflict(change) && (overwrite || !own.has(change)));
  const keys = differences.filter(isConflict);
  const outcome = overwrite ? 'replaced' : 'left unchanged';
  const conflicts = [
    ...renamed,
    ...[...own, ...keys.slice(0, MAX_LISTED_KEYS)].map(
      ({ kind, name }) => `${kind}: ${name}: exists in this cluster; ${outcome}`,
    ),
  ];
  return { source, old: oldItems, present, changes, conflicts, preservedKeys: keys.length, isWithoutAcls };
}

/** Excludes nodes whose agent has joined the target, since the agent owns its registration. */
function importable(source: Contents, target: Contents, agents: boolean): Contents {
  const taken = new Set(target.nodes.filter(hasAgent).map(({ Node }) => Node));
  const nodes = source.nodes.filter((node) => !node.PeerName && !taken.has(node.Node) && !isMirrored(node));
  // `itemsOf` reports the nodes of peers as left out.
  const external = [
    ...nodes.filter((node) => !hasAgent(node)),
    ...source.nodes.filter(({ PeerName }) => PeerName),
  ];
  if (!agents) return { ...source, nodes: external };
  const placeholders = nodes
    .filter((node) => hasAgent(node) && !isOnlyServer(node))
    .map((node) => placeholderNode(node));
  return { ...source, nodes: [...external, ...placeholders] };
}

/** Writes the changes and prints the rejections that are not in `reported`. @returns all rejections */
async function apply(
  { client, details, io, ledger }: Run,
  changes: readonly Change[],
  reported: readonly Refusal[] = [],
): Promise<readonly Refusal[]> {
  await ledger.set(
    importRecords(
      changes.filter(({ wanted }) => wanted !== undefined),
      IMPORTED,
    ),
  );
  const refusals = await write(client, changes);
  const refused = new Set(changesIn(refusals));
  const isAbsent = (change: Change) => (refused.has(change) ? change.present : change.wanted) === undefined;
  await ledger.set(importRecords(changes.filter(isAbsent), ''));
  const lineOf = ({ change, reason }: Refusal) => `Not written: ${change.kind}: ${change.name}: ${reason}\n`;
  const known = new Set(reported.map(lineOf));
  for (const line of refusals.map(lineOf)) if (!known.has(line)) io.err(line);
  if (details) io.out(linesOf(changes));
  return refusals;
}

/** Polling interval for parts that no single cheap blocking query covers. */
const POLL_INTERVAL_MS = 10_000;
/** Debounce delay, so that a burst of changes is read once. */
const DEBOUNCE_MS = 500;

async function follow(
  run: Run,
  old: ApiClient,
  part: Part,
  first: Comparison,
  firstRefusals: readonly Refusal[],
): Promise<void> {
  const { io } = run;
  const signal = io.interrupted;
  let refusals = firstRefusals;
  let before = replicatedItems(first.old, undefined, changesIn(refusals));
  let reported = first.conflicts;
  let lastMs = 0;
  for await (const _ of watchPart(old, part, io)) {
    // Also wait as long as the last comparison took, to limit the read load on a large cluster.
    await pause(io.clock, DEBOUNCE_MS + lastMs, signal);
    const startMs = io.clock.monotonicMs();
    while (!signal.aborted) {
      try {
        const { changes, conflicts, old: now } = await compare(run, [part], before);
        for (const line of conflicts) if (!reported.includes(line)) io.out(`Conflict: ${line}\n`);
        reported = conflicts;
        for (const line of newlyUnsupported(now, before)) io.out(`Left out: ${line}`);
        refusals = await apply(run, changes, refusals);
        before = replicatedItems(now, before, changesIn(refusals));
        break;
      } catch (error) {
        io.err(`Trying again: ${messageOf(error)}\n`);
        await pause(io.clock, POLL_INTERVAL_MS, signal);
      }
    }
    lastMs = Math.min(POLL_INTERVAL_MS, io.clock.monotonicMs() - startMs);
  }
}

const changesIn = (refusals: readonly Refusal[]) => refusals.map(({ change }) => change);

/** Yields whenever the part may have changed. */
async function* watchPart(old: ApiClient, part: Part, io: CliIo): AsyncGenerator<unknown> {
  const { clock, err, interrupted } = io;
  const onRetry = (error: unknown) => err(`The source cluster is not responding: ${messageOf(error)}\n`);
  if (part === 'kv') yield* watchKeys(old, io, onRetry);
  else if (part === 'catalog') yield* watchCatalog(old, io, onRetry);
  else {
    let last: string | undefined;
    while (!interrupted.aborted) {
      const now = part === 'acl' ? await aclIndexes(old) : undefined;
      if (now === undefined || now !== last) yield undefined;
      last = now;
      await pause(clock, POLL_INTERVAL_MS, interrupted);
    }
  }
}

/** The list indexes reveal any ACL change without reading each token. Returns undefined on error. */
async function aclIndexes(old: ApiClient): Promise<string | undefined> {
  const lists = ['tokens', 'policies', 'roles', 'auth-methods', 'binding-rules'];
  try {
    const responses = await Promise.all(lists.map((name) => old.read(`/v1/acl/${name}`)));
    return responses.map(({ index }) => index).join();
  } catch {
    // The full read that follows reports the error.
    return undefined;
  }
}

function summaryOf({ changes, conflicts, isWithoutAcls, preservedKeys, old, present }: Comparison): string {
  const rows = KINDS.filter((kind) => old.of.get(kind)?.size || present.of.get(kind)?.size).map((kind) => {
    const own = changes.filter((change) => change.kind === kind);
    const added = own.filter((change) => change.present === undefined).length;
    const source = old.of.get(kind)?.size ?? 0;
    const target = present.of.get(kind)?.size ?? 0;
    return [kind, ...[source, target, added, own.length - added].map(String)];
  });
  const left = old.leftovers.map((leftover) => `Left out: ${leftoverText(leftover)}`);
  left.push(...conflicts.map((line) => `Conflict: ${line}\n`));
  if (preservedKeys > 0)
    left.push(`Existing keys with a different value, left unchanged (see -overwrite): ${preservedKeys}\n`);
  if (isWithoutAcls) left.push('Left out: ACLs: disabled in this cluster\n');
  return `${table(['Kind', 'Source', 'Target', 'To add', 'To change'], ...rows)}${left.join('')}`;
}

function linesOf(changes: readonly Change[]): string {
  const signOf = ({ present, wanted }: Change) =>
    wanted === undefined ? '-' : present === undefined ? '+' : '~';
  return changes.map((change) => `${signOf(change)} ${change.kind}: ${change.name}\n`).join('');
}
