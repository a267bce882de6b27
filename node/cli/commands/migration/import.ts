/** `import`: copies another cluster's data into this one, and can replicate changes during a migration. */

import { readEntries } from '../../../../shared/client/kv.ts';
import type { ReadOptions } from '../../../../shared/client/transport.ts';
import { watch } from '../../../../shared/client/watch.ts';
import { pause } from '../../../../shared/env.ts';
import { messageOf } from '../../../../shared/errors.ts';
import type { ApiClient } from '../../api-client.ts';
import { clientCommand } from '../../client-command.ts';
import { bool, type CliIo, text } from '../../command.ts';
import { table } from '../../table.ts';
import { type Change, changesOf, newlyUnsupported, replicatedItems } from './changes.ts';
import { type Contents, type Items, itemsOf, KINDS, leftoverText } from './contents.ts';
import { hasAgent, isOnlyServer, placeholderNode } from './placeholder-node.ts';
import { ALL_PARTS, contentsOf, OLD_FLAGS, oldSource, type Part, partsOf, type Source } from './sources.ts';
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

      $ proconsul import -old-token-file=old.token http://10.0.0.1:8500
      $ proconsul import -old-token-file=old.token -apply -follow http://10.0.0.1:8500
      $ proconsul import -apply backup.snap`,
  flags: {
    apply: bool('Write the differences. Without this flag the command is a dry run.'),
    follow: bool('With -apply, keep replicating changes from the source until interrupted.'),
    agents: bool(
      'Also import agent nodes and their services, as placeholders until each agent joins this cluster. -follow keeps their health up to date.',
    ),
    overwrite: bool(
      'Overwrite existing keys whose value differs. Do not use after clients have switched: their writes would be lost.',
    ),
    only: text(`Comma-separated parts to import: ${ALL_PARTS.join(', ')}. Default: all.`),
    details: bool('List every item that is written.'),
    ...OLD_FLAGS,
  },
  maxArgs: 1,
  async run({ args, client, flags, io }) {
    const [at] = args;
    if (at === undefined) throw new Error('Missing SOURCE argument');
    const parts = partsOf(flags.only, ALL_PARTS);
    const old = await oldSource(at, flags, io);
    if (flags.follow && !flags.apply) throw new Error('-follow needs -apply');
    if (flags.follow && typeof old === 'string')
      throw new Error('-follow needs a running cluster, not a file');
    const run: Run = { old, client, io, ...flags };
    const first = await compare(run, parts);
    io.out(summaryOf(first));
    if (flags.details && !flags.apply) io.out(linesOf(first.changes));
    if (!flags.apply)
      return first.changes.length === 0 ? '' : 'Nothing was written. Use -apply to write these changes.\n';
    const refusals = await apply(run, first.changes);
    const total = first.changes.length;
    if (total > 0) io.out(`Wrote ${total - refusals.length} of ${total} differences.\n`);
    if (!flags.follow || typeof old === 'string') return refusals.length === 0 ? 0 : 1;
    io.out('Following. Interrupt once all clients have migrated.\n');
    await Promise.all(parts.map((part) => follow(run, old, part, first.old, refusals)));
    return 0;
  },
});

interface Run {
  readonly old: Source;
  readonly client: ApiClient;
  readonly io: CliIo;
  readonly agents: boolean;
  readonly details: boolean;
  readonly overwrite: boolean;
}

interface Comparison {
  readonly old: Items;
  readonly present: Items;
  readonly changes: readonly Change[];
  /** Number of keys that have a different value in the target and are not overwritten. */
  readonly preservedKeys: number;
  /** ACLs are disabled in the target, so no ACL objects are imported. */
  readonly isWithoutAcls: boolean;
}

async function compare(
  { agents, client, io, old, overwrite }: Run,
  parts: readonly Part[],
  before?: Items,
): Promise<Comparison> {
  const target = await contentsOf(client, parts, 'this cluster');
  // With ACLs there is at least the anonymous token.
  const isWithoutAcls = parts.includes('acl') && target.tokens.length === 0;
  const wanted = isWithoutAcls ? parts.filter((part) => part !== 'acl') : parts;
  const source = await contentsOf(old, wanted, 'the other cluster');
  const nowMs = io.clock.nowMs();
  const oldItems = itemsOf(importable(source, target, agents), nowMs);
  const present = itemsOf({ ...target, nodes: target.nodes.filter((node) => !hasAgent(node)) }, nowMs);
  const differences = changesOf(oldItems, present, before);
  // It is unknown which value is newer, and clients may already have migrated.
  const isConflict = (change: Change) =>
    before === undefined && !overwrite && change.kind === 'keys' && change.present !== undefined;
  const changes = differences.filter((change) => !isConflict(change));
  const preservedKeys = differences.length - changes.length;
  return { old: oldItems, present, changes, preservedKeys, isWithoutAcls };
}

/** Excludes nodes whose agent has joined the target, since the agent owns its registration. */
function importable(source: Contents, target: Contents, agents: boolean): Contents {
  const taken = new Set(target.nodes.filter(hasAgent).map(({ Node }) => Node));
  const nodes = source.nodes.filter(({ Node, PeerName }) => !PeerName && !taken.has(Node));
  // `itemsOf` reports the nodes of peers as left out.
  const external = [
    ...nodes.filter((node) => !hasAgent(node)),
    ...source.nodes.filter(({ PeerName }) => PeerName),
  ];
  if (!agents) return { ...source, nodes: external };
  const placeholders = nodes.filter((node) => hasAgent(node) && !isOnlyServer(node)).map(placeholderNode);
  return { ...source, nodes: [...external, ...placeholders] };
}

/** Writes the changes and prints the rejections that are not in `reported`. @returns all rejections */
async function apply(
  { client, details, io }: Run,
  changes: readonly Change[],
  reported: readonly Refusal[] = [],
): Promise<readonly Refusal[]> {
  const refusals = await write(client, changes);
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
  first: Items,
  firstRefusals: readonly Refusal[],
): Promise<void> {
  const { io } = run;
  const signal = io.interrupted;
  let refusals = firstRefusals;
  let before = replicatedItems(first, undefined, changesIn(refusals));
  let lastMs = 0;
  for await (const _ of watchPart(old, part, io)) {
    // Also wait as long as the last comparison took, to limit the read load on a large cluster.
    await pause(io.clock, DEBOUNCE_MS + lastMs, signal);
    const startMs = io.clock.monotonicMs();
    while (!signal.aborted) {
      try {
        const { changes, old: now } = await compare(run, [part], before);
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
async function* watchPart(
  old: ApiClient,
  part: Part,
  { clock, err, interrupted }: CliIo,
): AsyncGenerator<unknown> {
  const onRetry = (error: unknown) => err(`The source cluster is not responding: ${messageOf(error)}\n`);
  const options = { signal: interrupted, onRetry };
  // Listing top-level prefixes gives a small response whose index covers all keys.
  const keys = (each: ReadOptions) => readEntries(old, '/v1/kv/', { keys: true, separator: '/' }, each);
  if (part === 'kv') yield* watch(keys, options, old.env);
  else if (part === 'catalog') yield* old.watch('/v1/internal/ui/nodes', {}, options);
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

function summaryOf({ changes, isWithoutAcls, preservedKeys, old, present }: Comparison): string {
  const rows = KINDS.filter((kind) => old.of.get(kind)?.size || present.of.get(kind)?.size).map((kind) => {
    const own = changes.filter((change) => change.kind === kind);
    const added = own.filter((change) => change.present === undefined).length;
    const source = old.of.get(kind)?.size ?? 0;
    const target = present.of.get(kind)?.size ?? 0;
    return [kind, ...[source, target, added, own.length - added].map(String)];
  });
  const left = old.leftovers.map((leftover) => `Left out: ${leftoverText(leftover)}`);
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
