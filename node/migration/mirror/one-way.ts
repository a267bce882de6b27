/** Copies keys and the catalog in one direction, for `import` without `-mirror`. */

import { PLACEHOLDER_CHECK } from '../../../shared/model/instance-state.ts';
import type { ApiClient } from '../../cli-runtime/api-client.ts';
import type { CliIo } from '../../cli-runtime/io.ts';
import { printableLine } from '../../cli-runtime/table.ts';
import { IMPORTED, type Ledger, ledgerName } from '../ledger.ts';
import {
  type Change,
  changeLines,
  changesOf,
  newlyUnsupported,
  replicatedItems,
  withApplied,
} from '../plans/changes.ts';
import { hasAgent, isMirrored, isOnlyServer, placeholderNode } from '../plans/placeholder-node.ts';
import { type Contents, type Items, itemsOf, list } from '../sources/contents.ts';
import { contentsOf, EMPTY_CONTENTS, type Part } from '../sources/sources.ts';
import { type Refusal, refusalText, write } from '../writes.ts';
import type { Task } from './loop.ts';

export interface OneWayRun {
  readonly client: ApiClient;
  readonly io: CliIo;
  readonly ledger: Ledger;
  readonly agents: boolean;
  readonly details: boolean;
  readonly overwrite: boolean;
}

export interface OneWayPlan {
  readonly old: Items;
  readonly present: Items;
  readonly changes: readonly Change[];
  /** One line for each name that the target uses for an object of its own. */
  readonly conflicts: readonly string[];
  /** Number of keys that have a different value in the target and are not overwritten. */
  readonly preservedKeys: number;
}

/** The summary counts the others. */
const MAX_LISTED_KEYS = 20;
const MAX_UNCONFIRMED_PASSES = 8;

/**
 * @param replicated the state of the source that has been replicated
 * @param unconfirmed later writes that may have been applied
 */
export function planOneWay(
  { agents, ledger, overwrite }: OneWayRun,
  source: Contents,
  target: Contents,
  replicated?: Items,
  unconfirmed: readonly Change[] = [],
): OneWayPlan {
  const itemsIn = ({ keys }: Contents, nodes: Contents['nodes']) =>
    itemsOf({ ...EMPTY_CONTENTS, keys, nodes }, 0);
  const old = itemsIn(source, importableNodes(source, target, agents));
  const present = itemsIn(
    target,
    target.nodes.filter((node) => !hasAgent(node)),
  );
  const before = replicated && withApplied(replicated, present, unconfirmed);
  const differences = changesOf(old, present, before);
  // It is unknown which value is newer, and clients may already have migrated.
  const isConflict = (change: Change) =>
    before === undefined && !overwrite && change.kind === 'keys' && change.present !== undefined;
  const own = new Set(differences.filter((change) => touchesOwn(change, present, ledger)));
  const changes = differences.filter((change) => !isConflict(change) && (overwrite || !own.has(change)));
  const keys = differences.filter(isConflict);
  const conflicts = [...own, ...keys.slice(0, MAX_LISTED_KEYS)].map(
    ({ kind, name }) =>
      `${kind}: ${name}: exists in this cluster; ${overwrite ? 'replaced' : 'left unchanged'}`,
  );
  return { old, present, changes, conflicts, preservedKeys: keys.length };
}

/** Excludes nodes whose agent has joined the target, since the agent owns its registration. */
function importableNodes(source: Contents, target: Contents, agents: boolean): Contents['nodes'] {
  const taken = new Set(target.nodes.filter(hasAgent).map(({ Node }) => Node));
  const nodes = source.nodes.filter((node) => !node.PeerName && !taken.has(node.Node) && !isMirrored(node));
  const withAgents = agents ? nodes.filter((node) => hasAgent(node) && !isOnlyServer(node)) : [];
  return [
    ...nodes.filter((node) => !hasAgent(node)),
    // `itemsOf` reports the nodes of peers as left out.
    ...source.nodes.filter(({ PeerName }) => PeerName),
    ...withAgents.map((node) => placeholderNode(node)),
  ];
}

/** Whether the change would replace or delete a node or service that was registered in the target. */
function touchesOwn(change: Change, target: Items, ledger: Ledger): boolean {
  const { kind, present } = change;
  if (present === undefined || kind === 'keys' || ledger.get(ledgerName(change)) !== undefined) return false;
  const node = target.of.get('nodes')?.get(String(present.value.Node));
  return !list(node?.value.Checks).some(({ CheckID }) => CheckID === PLACEHOLDER_CHECK);
}

export async function applyOneWay(
  { client, details, io, ledger }: OneWayRun,
  { changes }: OneWayPlan,
): Promise<readonly Refusal[]> {
  const record = (Value: string, isIncluded: (change: Change) => boolean) =>
    ledger.set(
      changes
        .filter((change) => change.kind !== 'keys' && isIncluded(change))
        .map((change) => ({ Name: ledgerName(change), Value })),
    );
  await record(IMPORTED, ({ wanted }) => wanted !== undefined);
  const refusals = await write(client, changes);
  const refused = new Set(changesIn(refusals));
  await record('', (change) => (refused.has(change) ? change.present : change.wanted) === undefined);
  if (details) io.out(changeLines(changes));
  return refusals;
}

/** Replicates the changes to `part` since `first`, whose writes have been attempted. */
export function oneWayTask(
  run: OneWayRun,
  part: Part,
  old: ApiClient,
  first: OneWayPlan,
  firstRefusals: readonly Refusal[],
): Task {
  const { client, io } = run;
  const isOfPart = (kind: string) => (kind === 'keys') === (part === 'kv');
  const replicated = replicatedItems(first.old, undefined, changesIn(firstRefusals));
  let before: Items = { ...replicated, of: new Map([...replicated.of].filter(([kind]) => isOfPart(kind))) };
  let unconfirmed: (readonly Change[])[] = [changesIn(firstRefusals).filter(({ kind }) => isOfPart(kind))];
  let reported = first.conflicts;
  const pass = async () => {
    const target = await contentsOf(client, [part], 'this cluster');
    const plan = planOneWay(
      run,
      await contentsOf(old, [part], 'the other cluster'),
      target,
      before,
      unconfirmed.flat(),
    );
    before = withApplied(before, plan.present, unconfirmed.flat());
    unconfirmed = [...unconfirmed, plan.changes].slice(-MAX_UNCONFIRMED_PASSES);
    for (const line of plan.conflicts)
      if (!reported.includes(line)) io.out(printableLine(`Conflict: ${line}`));
    reported = plan.conflicts;
    for (const line of newlyUnsupported(plan.old, before)) io.out(`Left out: ${line}`);
    const refusals = await applyOneWay(run, plan);
    before = replicatedItems(plan.old, before, changesIn(refusals));
    if (refusals.length === 0) unconfirmed = [];
    return { problems: refusals.map(refusalText), isPending: false };
  };
  return { pass, part, watched: [old] };
}

const changesIn = (refusals: readonly Refusal[]) => refusals.map(({ change }) => change);
