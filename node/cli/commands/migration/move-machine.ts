/**
 * Replaces a machine's agent with the other program's.
 *
 * A cluster deregisters the node of an agent that leaves, and a new agent reports its checks as critical until they
 * have run. A stand-in node therefore lists the machine's instances in both catalogs until the next agent is healthy.
 */

import { pause } from '../../../../shared/env.ts';
import { messageOf } from '../../../../shared/errors.ts';
import { joinHostPort } from '../../../../shared/go-errors.ts';
import type { Member } from '../../../../shared/model/agent.ts';
import type { InstanceDefinition } from '../../../../shared/model/instance-definition.ts';
import type { ApiClient } from '../../api-client.ts';
import { startChild } from '../../child-process.ts';
import { type CliIo, withErrorPrefix } from '../../command.ts';
import { changesOf } from './changes.ts';
import { type Fields, itemsOf, list } from './contents.ts';
import { readMigration } from './ledger.ts';
import { type AgentSelf, isUnreachable, obstaclesOf, type Side } from './machine-checks.ts';
import { type Handover, handOver, type Paths, planHandover, type Replacement } from './machine-files.ts';
import { REPORT_INTERVAL_MS } from './mirror.ts';
import { liveMigration } from './move-prefix.ts';
import {
  ALIVE,
  GOSSIP_CHECK,
  hasAgent,
  isPlaceholderCheck,
  metaOf,
  renamedNode,
  STAND_IN_META,
} from './placeholder-node.ts';
import { EMPTY_CONTENTS } from './sources.ts';
import { write } from './writes.ts';

export interface Move {
  readonly from: Side;
  readonly to: Side;
  readonly paths: Paths;
  readonly force: boolean;
  readonly isCheck: boolean;
  readonly timeoutMs: number;
  readonly io: CliIo;
}

/** A move that has passed its checks. */
interface Plan extends Move {
  readonly name: string;
  readonly handover: Handover;
  /** The new cluster, which has the stand-in and the importer's reports. */
  readonly client: ApiClient;
  /** The node with the services and checks that move. */
  readonly node: Fields;
}

const POLL_MS = 250;

export async function moveMachine(move: Move): Promise<string> {
  const plan = await checked(move);
  const { client, from, io, name, to } = plan;
  if (move.isCheck) return `${name} can move to ${to.name}.\n`;
  const standIn = `${name}-moving`;
  const release = () => client.write('PUT', '/v1/catalog/deregister', {}, { Node: standIn });
  io.out(`Listing the instances of ${name} under ${standIn} in both clusters\n`);
  try {
    await registerStandIn(plan, standIn);
    for (const { cluster } of [from, to])
      await waitFor(plan, async () => missingFrom(await nodeIn(cluster, standIn), plan.node));
  } catch (error) {
    await release();
    throw new Error(`Nothing was changed: ${messageOf(error)}`);
  }
  try {
    await replaceAgent(plan);
  } catch (error) {
    io.err(`The move failed: ${messageOf(error)}\nGoing back to ${from.name}\n`);
    const patient = { ...plan, io: { ...io, interrupted: new AbortController().signal } };
    await withErrorPrefix(`${from.name} did not recover`, startAgent(patient, from));
    await withErrorPrefix(`${from.name} is running again`, awaitMirror(patient, to));
    await release();
    throw new Error(`${name} is still in ${from.name}, with its files as they were.`);
  }
  await withErrorPrefix(
    `${name} has moved, but ${standIn} stays until the importer removes it`,
    awaitMirror(plan, from),
  );
  await release();
  return `${name} has moved to ${to.name}.\n`;
}

/** @throws Error that lists every obstacle */
async function checked(move: Move): Promise<Plan> {
  const { from, io, paths, to } = move;
  const isBack = to.name === 'Consul';
  const client = isBack ? from.cluster : to.cluster;
  const self = await withErrorPrefix(
    `Cannot query this machine's ${from.name} agent`,
    from.agent.get<AgentSelf>('/v1/agent/self'),
  );
  const { Datacenter: datacenter, NodeID, NodeName: name, Server } = self.Config;
  if (Server) throw new Error(`${name} is a server. Only client agents move.`);
  const isMember = async ({ cluster }: Side, id?: string) =>
    (await membersOf(cluster)).some(
      ({ Name, Status, Tags }) => Name === name && Status === ALIVE && Tags.id === (id ?? Tags.id),
    );
  if (!(await isMember(from, NodeID)))
    throw new Error(
      (await isMember(to, NodeID))
        ? `${name} has already moved to ${to.name}`
        : `${name} is not a live member of the ${from.name} cluster`,
    );
  if (await isMember(to)) throw new Error(`The ${to.name} cluster already has a live member named ${name}`);
  if ((await from.cluster.get<AgentSelf>('/v1/agent/self')).Config.NodeID === NodeID)
    throw new Error(
      `The address of the ${from.name} cluster is this machine's agent, which will stop: use a server's`,
    );
  const { BindAddr, ClientAddrs } = self.DebugConfig;
  const clientAddresses = Array.isArray(ClientAddrs) ? ClientAddrs.map(String) : [];
  const handover = planHandover(
    paths,
    { name, datacenter, bindAddress: String(BindAddr ?? '0.0.0.0'), clientAddresses },
    isBack,
  );
  const node = await ownNode(from, name);
  const obstacles = await obstaclesOf({ ...move, self, handover, services: list(node.Services) });
  for (const { name: program, start } of [from, to]) {
    const unit = /^systemctl .* (\S+)$/.exec(start)?.[1];
    if (unit !== undefined)
      await shell(`systemctl cat ${unit} >/dev/null`, io).catch(() =>
        obstacles.push(
          `service manager: systemd has no unit ${unit}: pass -start-${program.toLowerCase()} and -stop-${program.toLowerCase()}`,
        ),
      );
  }
  await liveMigration(client, io).catch((error: unknown) => obstacles.push(`importer: ${messageOf(error)}`));
  if (obstacles.length > 0)
    throw new Error(`${name} cannot move:\n${obstacles.map((line) => `  ${line}`).join('\n')}`);
  return { ...move, name, handover, client, node: await ownNode(from, name) };
}

/** Floating services do not move with the machine: the servers assign them to other agents. */
async function ownNode({ cluster, name: program }: Side, name: string): Promise<Fields> {
  const node = await nodeIn(cluster, name);
  if (node === undefined) throw new Error(`${name} is not in the catalog of ${program}`);
  const all =
    program === 'Consul' ? [] : await cluster.get<InstanceDefinition[]>('/v1/internal/proconsul/definitions');
  const floating = new Set<unknown>(
    all.flatMap(({ Definition, Node, Source }) =>
      Node === name && Source === 'floating' ? (Definition.ID ?? Definition.Name) : [],
    ),
  );
  return {
    ...node,
    Services: list(node.Services).filter(({ ID }) => !floating.has(ID)),
    Checks: list(node.Checks).filter(
      (check) =>
        !floating.has(check.ServiceID) && check.CheckID !== GOSSIP_CHECK && !isPlaceholderCheck(check),
    ),
  };
}

async function registerStandIn({ client, name, node, timeoutMs }: Plan, standIn: string): Promise<void> {
  const existing = await nodeIn(client, standIn);
  if (existing !== undefined && !(STAND_IN_META.node in metaOf(existing)))
    throw new Error(`the node ${standIn} exists`);
  await client.write('PUT', '/v1/catalog/deregister', {}, { Node: standIn });
  // Long enough for the waits of a move that fails and is undone.
  const marks = { [STAND_IN_META.node]: name, [STAND_IN_META.lifetimeMs]: String(4 * timeoutMs) };
  const nodes = [renamedNode({ ...node, Meta: { ...metaOf(node), ...marks } }, standIn)];
  const [refusal] = await write(
    client,
    changesOf(itemsOf({ ...EMPTY_CONTENTS, nodes }, 0), itemsOf(EMPTY_CONTENTS, 0)),
  );
  if (refusal !== undefined) throw new Error(`cannot register ${refusal.change.name}: ${refusal.reason}`);
}

/** @throws Error once the next agent is stopped again and its files are as they were */
async function replaceAgent(plan: Plan): Promise<void> {
  const { from, handover, io, timeoutMs, to } = plan;
  // An agent restores the status of a TTL check only from a heartbeat that has not expired.
  const expiresAtS = Math.ceil((io.clock.nowMs() + timeoutMs) / 1000);
  const ttlStates = (await localChecks(from))
    .filter(({ Type }) => Type === 'ttl')
    .map(({ CheckID, Output, Status }) => ({
      checkId: String(CheckID),
      status: String(Status),
      output: String(Output),
      expiresAtS,
    }));
  await stopAgent(plan, from);
  let replacement: Replacement | undefined;
  try {
    replacement = handOver(handover, ttlStates);
    await startAgent(plan, to);
  } catch (error) {
    await stopAgent({ ...plan, io: { ...io, interrupted: new AbortController().signal } }, to).catch(
      (failure: unknown) => io.err(`${messageOf(failure)}\n`),
    );
    replacement?.undo();
    throw error;
  }
  replacement.commit();
}

async function stopAgent(plan: Plan, { agent, name, stop }: Side): Promise<void> {
  plan.io.out(`Stopping ${name}\n`);
  // If the agent is not running or refuses, the stop command and the wait below decide.
  await agent.write('PUT', '/v1/agent/leave').catch(() => undefined);
  await shell(stop, plan.io);
  await waitFor(plan, async () => {
    const error = await agent.get('/v1/agent/self').catch((failure: unknown) => failure);
    return isUnreachable(error) ? undefined : `${name} is still running`;
  });
}

/** Resolves when the agent's checks are as healthy as before the move, locally and in its cluster's catalog. */
async function startAgent(plan: Plan, side: Side): Promise<void> {
  const { io, name, node } = plan;
  io.out(`Starting ${side.name}\n`);
  await shell(side.start, io);
  await waitFor(plan, async () => {
    const Checks = await localChecks(side);
    // An agent without `retry_join` forgets its cluster when it leaves.
    if (side.name === 'Consul' && (await membersOf(side.agent)).length === 1) await joinServer(side);
    const listed = await nodeIn(side.cluster, name);
    const isAlive = (await membersOf(side.cluster)).some(
      ({ Name, Status }) => Name === name && Status === ALIVE,
    );
    if (!isAlive || !listed?.ID) return `${name} has not joined ${side.name}`;
    if (!hasAgent(listed)) await markAlive(side, name);
    // Until the agent has removed the placeholder's check, the statuses in the catalog may be the placeholder's.
    if (list(listed.Checks).some(isPlaceholderCheck)) return `${name} has not synced with ${side.name}`;
    return missingFrom({ ...node, Checks }, node) ?? missingFrom(listed, node);
  });
}

/**
 * Gossip remembers the pruning of a member for minutes, and the leader then misses its return until the next
 * reconciliation. Sessions need the check at once.
 */
async function markAlive({ cluster }: Side, Node: string): Promise<void> {
  const Check = {
    Node,
    CheckID: GOSSIP_CHECK,
    Name: 'Serf Health Status',
    Status: 'passing',
    Output: 'Agent alive and reachable',
  };
  await cluster.write('PUT', '/v1/catalog/register', {}, { Node, SkipNodeUpdate: true, Check });
}

async function joinServer({ agent, cluster }: Side): Promise<void> {
  const server = (await membersOf(cluster)).find(
    ({ Status, Tags }) => Status === ALIVE && Tags.role === 'consul',
  );
  if (server !== undefined)
    await agent.write('PUT', `/v1/agent/join/${joinHostPort(server.Addr, server.Port)}`);
}

/**
 * Waits until the cluster that the machine is not in has a healthy copy of its node, and the importer has since
 * caught up, so that no earlier status or deregistration is still on its way.
 */
async function awaitMirror(plan: Plan, other: Side): Promise<void> {
  const { client, io, name, node } = plan;
  io.out(`Waiting for the importer to list ${name} in ${other.name}\n`);
  let sinceMs: number | undefined;
  await waitFor(plan, async () => {
    const isMember = (await membersOf(other.cluster)).some(({ Name }) => Name === name);
    const problem = isMember
      ? `${name} is still a member of ${other.name}`
      : missingFrom(await nodeIn(other.cluster, name), node);
    const { LagMs, SeenMs } = await readMigration(client);
    sinceMs = problem === undefined ? (sinceMs ?? SeenMs + REPORT_INTERVAL_MS) : undefined;
    return (
      problem ??
      (SeenMs - LagMs > (sinceMs ?? 0) + REPORT_INTERVAL_MS / 2 ? undefined : 'the importer is behind')
    );
  });
}

/** Describes a service that `found` lacks, or a check that it lacks or that has turned critical. */
function missingFrom(found: Fields | undefined, expected: Fields): string | undefined {
  if (found === undefined) return 'the node is not in the catalog';
  const ids = new Set(list(found.Services).map(({ ID }) => ID));
  const service = list(expected.Services).find(({ ID }) => !ids.has(ID));
  if (service !== undefined) return `the service ${service.ID} is missing`;
  const checks = new Map(list(found.Checks).map((check) => [check.CheckID, check]));
  for (const { CheckID, Status } of list(expected.Checks)) {
    const now = checks.get(CheckID);
    if (now === undefined) return `the check ${CheckID} is missing`;
    if (now.Status === 'critical' && Status !== 'critical')
      return `the check ${CheckID} is critical: ${now.Output || 'it has not run'}`;
  }
  return undefined;
}

/** @param probe returns what is still missing @throws Error with the last of these, on timeout or interrupt */
async function waitFor({ io, timeoutMs }: Move, probe: () => Promise<string | undefined>): Promise<void> {
  const endMs = io.clock.monotonicMs() + timeoutMs;
  for (;;) {
    const problem = await probe().catch(messageOf);
    if (problem === undefined) return;
    if (io.interrupted.aborted) throw new Error('interrupted');
    if (io.clock.monotonicMs() > endMs) throw new Error(`timed out: ${problem}`);
    await pause(io.clock, POLL_MS, io.interrupted);
  }
}

async function shell(line: string, io: CliIo): Promise<void> {
  if (line === '') return;
  const failure = await (await startChild({ words: [line], isShell: true, env: {}, input: 'nothing' }, io))
    .ended;
  if (failure !== undefined) throw new Error(`${line}: ${failure}`);
}

async function nodeIn(cluster: ApiClient, name: string): Promise<Fields | undefined> {
  const path = encodeURIComponent(name);
  const found = await cluster.get<{ Node: Fields; Services: Record<string, Fields> } | null>(
    `/v1/catalog/node/${path}`,
  );
  if (found === null) return undefined;
  return {
    ...found.Node,
    Services: Object.values(found.Services),
    Checks: await cluster.get(`/v1/health/node/${path}`),
  };
}

const membersOf = (client: ApiClient) => client.get<Member[]>('/v1/agent/members');

const localChecks = async ({ agent }: Side) =>
  Object.values(await agent.get<Record<string, Fields>>('/v1/agent/checks'));
