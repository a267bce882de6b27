/** Stops and starts a machine's agents, together with the units that depend on them. */

import { existsSync } from 'node:fs';
import { classify } from '../../../shared/client/transport.ts';
import { joinHostPort } from '../../../shared/formats/go-errors.ts';
import { isInUse } from '../../agent/data-dir-lock.ts';
import type { TtlState } from '../../agent/local/persisted-form.ts';
import type { ApiClient } from '../../cli-runtime/api-client.ts';
import { type Limits, PermanentFailure, step, waitFor } from '../move-step.ts';
import { ALIVE, GOSSIP_CHECK, hasAgent, isPlaceholderCheck } from '../plans/placeholder-node.ts';
import { type Fields, list } from '../sources/contents.ts';
import type { Paths } from './machine-config.ts';
import {
  droppedCheck,
  localNode,
  membersOf,
  missingFrom,
  nodeIn,
  type Side,
  stillExpected,
} from './machine-node.ts';
import { isPlaceholder, runServiceCommand, Systemd } from './machine-units.ts';
import type { Progress } from './move-journal.ts';

export interface Agents extends Limits {
  readonly from: Side;
  readonly to: Side;
  readonly paths: Paths;
}

export const unitsOf = ({ from, to }: Agents) => [from.unit, to.unit].filter((unit) => unit !== undefined);

export function withSystemd<T>(limits: Limits, work: (systemd: Systemd) => Promise<T>): Promise<T> {
  return step(limits, 'systemctl has not finished', (signal) => work(new Systemd(limits.io, signal)));
}

/** Whether it is this side's agent that listens at the address which both use. */
export async function isRunning({ paths: { dataDir } }: Agents, side: Side): Promise<boolean> {
  const isProconsul = existsSync(dataDir) && (await isInUse(dataDir));
  return isProconsul === (side.name === 'Proconsul') && (await isListening(side));
}

/** The statuses of the agent's TTL checks. */
export async function ttlStatesOf(side: Side, expiresAtMs: number): Promise<TtlState[]> {
  return list((await localNode(side)).Checks)
    .filter(({ Type }) => Type === 'ttl')
    .map(({ CheckID, Output, Status }) => ({
      checkId: String(CheckID),
      status: String(Status),
      output: String(Output),
      expiresAtS: Math.ceil(expiresAtMs / 1000),
    }));
}

/** Lets the agent leave its cluster if it runs, and keeps it stopped. */
export async function stopAgent(agents: Agents, side: Side): Promise<void> {
  const { agent, name, stop } = side;
  agents.io.out(`Stopping ${name}\n`);
  await step(agents, `${name} has not left`, async () => {
    if (await isRunning(agents, side)) await agent.write('PUT', '/v1/agent/leave');
    // If the agent refuses or hangs, the stop command and the wait below decide.
  }).catch(() => undefined);
  let isDone = false;
  await waitFor(
    agents,
    async () => {
      if (!isDone) return `${stop} has not finished`;
      return (await isRunning(agents, side)) ? `${name} is still running` : undefined;
    },
    async (signal) => {
      await shell(agents, stop, signal);
      isDone = true;
    },
  );
}

/**
 * Resolves when the agent is healthy, locally and in its cluster's catalog, and the dependent units run.
 *
 * @param isStrict whether it must have every service and check of `node`, as healthy as before. Otherwise the checks
 * that it has must have run.
 */
export async function startAgent(
  agents: Agents,
  side: Side,
  { dependents, gossipAddress, name, node }: Progress,
  isStrict: boolean,
): Promise<void> {
  const startUnits = (systemd: Systemd) =>
    systemd.start([...unitsOf(agents).filter(isPlaceholder), ...dependents]);
  agents.io.out(`Starting ${side.name}\n`);
  let mustJoin = side.name === 'Consul';
  await waitFor(
    agents,
    async () => {
      if (!(await isRunning(agents, side))) return `${side.name} does not respond`;
      // An agent without `retry_join` forgets its cluster when it leaves, and cannot resolve a token without it.
      if (mustJoin && !(await isMember(side, name))) await join(side.cluster, gossipAddress);
      const local = await localNode(side);
      // Consul reports readiness to systemd only after a join of its own.
      if (mustJoin) await joinServer(side);
      mustJoin = false;
      const dropped = isStrict ? droppedCheck(local, node) : undefined;
      if (dropped !== undefined)
        throw new PermanentFailure(`${side.name} has not loaded the check ${dropped.CheckID}`);
      const expected = isStrict ? node : stillExpected(local, node);
      return (await catalogProblem(side, name, expected)) ?? missingFrom(local, expected);
    },
    // The start command may wait for that readiness.
    async (signal) => {
      await shell(agents, side.start, signal);
      await startUnits(new Systemd(agents.io, signal));
    },
  );
  // A program may have exited later, over a request that failed while no agent ran.
  await withSystemd(agents, startUnits);
}

async function catalogProblem(side: Side, name: string, expected: Fields): Promise<string | undefined> {
  const listed = await nodeIn(side.cluster, name);
  if (!(await isMember(side, name)) || !listed?.ID) return `${name} has not joined ${side.name}`;
  if (!hasAgent(listed)) await markAlive(side, name);
  // Until the agent has removed the placeholder's check, the statuses in the catalog may be the placeholder's.
  if (list(listed.Checks).some(isPlaceholderCheck)) return `${name} has not synced with ${side.name}`;
  return missingFrom(listed, expected);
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
  if (server !== undefined) await join(agent, joinHostPort(server.Addr, server.Port));
}

const join = (client: ApiClient, address: string) => client.write('PUT', `/v1/agent/join/${address}`);

const isMember = async ({ cluster }: Side, name: string) =>
  (await membersOf(cluster)).some(({ Name, Status }) => Name === name && Status === ALIVE);

async function isListening({ agent }: Side): Promise<boolean> {
  return (await agent.get('/v1/agent/self').catch(classify)) !== 'no-response';
}

async function shell({ io }: Limits, line: string, signal: AbortSignal): Promise<void> {
  const output = line === '' ? '' : await runServiceCommand(line, io, signal);
  if (output !== '') io.err(`${output}\n`);
}
