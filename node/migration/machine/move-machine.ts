/**
 * Replaces a machine's agent with the other program's.
 *
 * A cluster deregisters the node of an agent that leaves, and a new agent reports its checks as critical until they
 * have run. A stand-in node therefore lists the machine's instances in both catalogs until the next agent is healthy.
 * Each stage is journaled before it begins and can be repeated, so a later run continues one that was killed.
 */

import { messageOf, withErrorPrefix } from '../../../shared/errors.ts';
import { joinHostPort } from '../../../shared/formats/go-errors.ts';
import type { ApiClient } from '../../cli-runtime/api-client.ts';
import { readMigration } from '../ledger.ts';
import { REPORT_INTERVAL_MS } from '../mirror/mirror.ts';
import { step, uninterruptible, waitFor } from '../move-step.ts';
import { changesOf } from '../plans/changes.ts';
import { metaOf, renamedNode, STAND_IN_META } from '../plans/placeholder-node.ts';
import { type Fields, itemsOf } from '../sources/contents.ts';
import { EMPTY_CONTENTS } from '../sources/sources.ts';
import { write } from '../writes.ts';
import { isRunning, startAgent, stopAgent, ttlStatesOf, unitsOf, withSystemd } from './machine-agents.ts';
import { checkMachine, type Machine, type Move } from './machine-checks.ts';
import { commit, handOver, planReplacements, undo, writeTtlStates } from './machine-files.ts';
import { localNode, membersOf, missingFrom, nodeIn, ownNode, stillExpected } from './machine-node.ts';
import { isPlaceholder } from './machine-units.ts';
import { Journal, type Progress } from './move-journal.ts';

/** Long enough for the waits of a move that fails and is undone. */
const STAND_IN_TIMEOUTS = 4;

export async function moveMachine(move: Move): Promise<string> {
  const { from, io, paths, to } = move;
  const journal = new Journal(paths.configDir);
  if (move.isCheck) {
    if (journal.progress() !== undefined)
      throw new Error('An earlier move has not finished: run the command without -check');
    const { dependents, name } = await checkMachine(move, journal.origin());
    return `${dependentsText(dependents)}${name} can move to ${to.name}.\n`;
  }
  const lock = await journal.lock(io.clock);
  try {
    const earlier = journal.progress();
    const isOpposite = earlier !== undefined && earlier.to !== to.name;
    if (isOpposite) {
      const { name, stage } = await resume({ ...move, from: to, to: from }, journal, earlier);
      if (stage === 'undone') return `${name} is still in ${to.name}.\n`;
    }
    const { name, stage } = await (earlier === undefined || isOpposite
      ? begin(move, journal)
      : resume(move, journal, earlier));
    if (stage === 'undone') throw new Error(`${name} is still in ${from.name}, with its files as they were.`);
    return `${name} has moved to ${to.name}.\n`;
  } finally {
    await lock.release();
  }
}

const dependentsText = (units: readonly string[]) =>
  units.length === 0
    ? ''
    : `These units depend on the agent, and will use the next one: ${units.join(', ')}\n`;

async function begin(move: Move, journal: Journal): Promise<Progress> {
  const machine = await checkMachine(move, journal.origin());
  const { from, handover, io, name, to } = machine;
  io.out(dependentsText(machine.dependents));
  io.out(`Listing the instances of ${name} under ${standInFor(name)} in both clusters\n`);
  let progress: Progress;
  try {
    progress = await prepare(machine);
    if (to.name === 'Proconsul') await journal.saveOrigin(handover.origin);
    await journal.save(progress);
  } catch (error) {
    let outcome = `The node ${standInFor(name)} may remain in the catalogs`;
    const removal = removeStandIn(uninterruptible(move), name).then(() => {
      outcome = 'Nothing was changed';
    });
    await reporting(move, removal);
    throw new Error(`${outcome}: ${messageOf(error)}`);
  }
  try {
    const patient = uninterruptible(move);
    await withSystemd(patient, (systemd) => systemd.hold(unitsOf(move)));
    await stopAgent(patient, from);
    handOver(handover, progress.replacements, progress.ttlStates);
    await withSystemd(move, (systemd) => systemd.assign(to.unit, from.unit, true));
    progress = await journal.save({ ...progress, stage: 'starting' });
  } catch (error) {
    io.err(`The move failed: ${messageOf(error)}\n`);
  }
  return complete(move, journal, progress);
}

function resume(move: Move, journal: Journal, progress: Progress): Promise<Progress> {
  move.io.out(`Continuing the unfinished move of ${progress.name} to ${progress.to}\n`);
  return complete(move, journal, progress);
}

/** Lists the stand-in in both clusters. */
async function prepare(machine: Machine): Promise<Progress> {
  const { dependents, from, handover, io, name, self, timeoutMs, to } = machine;
  const expiresAtMs = io.clock.nowMs() + STAND_IN_TIMEOUTS * timeoutMs;
  const node = await step(uninterruptible(machine), 'the stand-in is not registered', async () => {
    const own = await ownNode(from, name);
    await registerStandIn(machine, name, own);
    return own;
  });
  for (const { cluster } of [from, to])
    await waitFor(machine, async () => missingFrom(await nodeIn(cluster, standInFor(name)), node));
  return {
    stage: 'replacing',
    to: to.name,
    name,
    gossipAddress: joinHostPort(self.Member.Addr, self.Member.Port),
    node,
    ttlStates: await step(machine, `${from.name} does not respond`, () => ttlStatesOf(from, expiresAtMs)),
    expiresAtMs,
    fromData: handover.fromData,
    replacements: planReplacements(handover),
    dependents,
    wasPlaceholder: isPlaceholder(to.unit),
  };
}

/** Takes a move from any stage to `moved` or `undone`, and removes the stand-in. */
async function complete(move: Move, journal: Journal, given: Progress): Promise<Progress> {
  const { from, io, to } = move;
  const patient = uninterruptible(move);
  let progress = given;
  if (progress.stage === 'starting') {
    // Since an expired snapshot of the node, its services may have changed in any way.
    const isHealthy = await startAgent(move, to, progress, !isExpired(move, progress)).then(
      () => true,
      (error: unknown) => io.err(`The move failed: ${messageOf(error)}\n`),
    );
    progress = await journal.save({ ...progress, stage: isHealthy ? 'moved' : 'replacing' });
  }
  if (progress.stage === 'replacing') {
    io.err(`Going back to ${from.name}\n`);
    await rollBack(patient, progress).catch((error: unknown) => {
      throw new Error(
        `${from.name} did not recover: ${messageOf(error)}\nRun the command again, or repair the machine and delete ${journal.progressFile}`,
      );
    });
    progress = await journal.save({ ...progress, stage: 'undone' });
  }
  const { name, replacements, stage } = progress;
  commit(replacements);
  const outcome = stage === 'moved' ? `${name} has moved` : `${from.name} is running again`;
  await withErrorPrefix(
    `${outcome}, but ${standInFor(name)} stays until the importer removes it`,
    awaitMirror(patient, progress).then(() => removeStandIn(patient, name)),
  ).finally(() => journal.clear());
  return progress;
}

/** Goes on after a failure, because a running agent matters more than a clean state of the other one. */
async function rollBack(move: Move, progress: Progress): Promise<void> {
  const { from, to } = move;
  const { expiresAtMs, fromData, replacements, wasPlaceholder } = progress;
  const query = <T>(work: () => Promise<T>) => step(move, 'the agent does not respond', work);
  await reporting(
    move,
    withSystemd(move, (systemd) => systemd.hold(unitsOf(move))),
  );
  // The next agent may have received heartbeats. If it hangs, the earlier statuses apply.
  const latest = await query(async () =>
    (await isRunning(move, to)) ? ttlStatesOf(to, expiresAtMs) : [],
  ).catch(() => []);
  await reporting(move, stopAgent(move, to));
  // An agent that still runs may be about to leave, unless the move was long ago. One that hangs is stopped too.
  const isUp = await query(() => isRunning(move, from)).catch(() => undefined);
  const isSettled = isUp === true && isExpired(move, progress);
  if (isUp !== false && !isSettled) await reporting(move, stopAgent(move, from));
  await reporting(
    move,
    Promise.resolve().then(() => {
      undo(replacements);
      if (!isExpired(move, progress))
        writeTtlStates(fromData, from.name === 'Consul', [...progress.ttlStates, ...latest]);
    }),
  );
  await withSystemd(move, (systemd) => systemd.assign(from.unit, to.unit, wasPlaceholder));
  await startAgent(move, from, progress, false);
}

const isExpired = ({ io }: Move, { expiresAtMs }: Progress) => io.clock.nowMs() > expiresAtMs;

const reporting = ({ io }: Move, work: Promise<unknown>) =>
  work.catch((error: unknown) => io.err(`${messageOf(error)}\n`));

const standInFor = (name: string) => `${name}-moving`;

/** The new cluster has the stand-in and the importer's reports. */
const newCluster = ({ from, to }: Move): ApiClient => (to.name === 'Proconsul' ? to : from).cluster;

async function registerStandIn(move: Move, name: string, node: Fields): Promise<void> {
  const client = newCluster(move);
  const standIn = standInFor(name);
  if ((await nodeIn(client, standIn)) !== undefined && !(await removeStandIn(move, name)))
    throw new Error(`the node ${standIn} exists`);
  const lifetimeMs = String(STAND_IN_TIMEOUTS * move.timeoutMs);
  const marks = { [STAND_IN_META.node]: name, [STAND_IN_META.lifetimeMs]: lifetimeMs };
  const nodes = [renamedNode({ ...node, Meta: { ...metaOf(node), ...marks } }, standIn)];
  const [refusal] = await write(
    client,
    changesOf(itemsOf({ ...EMPTY_CONTENTS, nodes }, 0), itemsOf(EMPTY_CONTENTS, 0)),
  );
  if (refusal !== undefined) throw new Error(`cannot register ${refusal.change.name}: ${refusal.reason}`);
}

/** Spares a real node of that name. @returns whether there was a stand-in */
function removeStandIn(move: Move, name: string): Promise<boolean> {
  const client = newCluster(move);
  const Node = standInFor(name);
  return step(move, `${Node} is not deregistered`, async () => {
    const isStandIn = STAND_IN_META.node in metaOf((await nodeIn(client, Node)) ?? {});
    if (isStandIn) await client.write('PUT', '/v1/catalog/deregister', {}, { Node });
    return isStandIn;
  });
}

/**
 * Waits until the cluster that the machine is not in has a healthy copy of its node, and the importer has since
 * caught up, so that no earlier status or deregistration is still on its way.
 */
async function awaitMirror(move: Move, { name, node, stage }: Progress): Promise<void> {
  const [own, other] = stage === 'moved' ? [move.to, move.from] : [move.from, move.to];
  move.io.out(`Waiting for the importer to list ${name} in ${other.name}\n`);
  let sinceMs: number | undefined;
  await waitFor(move, async () => {
    const isMember = (await membersOf(other.cluster)).some(({ Name }) => Name === name);
    const problem = isMember
      ? `${name} is still a member of ${other.name}`
      : missingFrom(await nodeIn(other.cluster, name), stillExpected(await localNode(own), node));
    const { LagMs, SeenMs } = await readMigration(newCluster(move));
    sinceMs = problem === undefined ? (sinceMs ?? SeenMs + REPORT_INTERVAL_MS) : undefined;
    return (
      problem ??
      (SeenMs - LagMs > (sinceMs ?? 0) + REPORT_INTERVAL_MS / 2 ? undefined : 'the importer is behind')
    );
  });
}
