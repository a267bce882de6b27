/** Compares discovery and refusals with the model. Something is a violation only if no state of the model explains it. */

import { type Agents, SETTLE_MS } from './agents.ts';
import { type Copy, FLOATING, type State, type Write } from './copies.ts';
import {
  checkOf,
  HEARTBEAT_MS,
  INTERVAL_MS,
  type Instance,
  runningHost,
  TIMEOUT_MS,
  TTL_MS,
} from './instance.ts';
import { SYNC_MS } from './model.ts';
import { agentOf } from './steps.ts';

/** Each kind of violation, with the property that it breaks. */
export const PROPERTIES = {
  lost: 'An acknowledged registration stays in discovery while its instance is healthy',
  critical: 'An acknowledged registration stays in discovery while its instance is healthy',
  undead: 'A dead address stops passing',
  revived: 'After a 200, every copy shows the write, and after a refusal none does',
  duplicated: 'After a 200, every copy shows the write, and after a refusal none does',
  stale: 'After a 200, every copy shows the write, and after a refusal none does',
  refused: 'A request that can mean only one instance is not refused',
  leaked: 'A token reaches only the agents that need it',
  collected: 'A token reaches only the agents that need it, even if another team has its ID there',
  stuck: 'The cluster recovers from the faults',
};

export interface Violation {
  readonly kind: keyof typeof PROPERTIES;
  readonly text: string;
}

/** An instance in discovery. */
export interface Entry extends Omit<Copy, 'place'> {
  readonly id: string;
  readonly node: string;
  /** Whether its own check and its node's pass. */
  readonly isPassing: boolean;
}

const SECOND_OPINION_MS = 2000;
/** A healthy instance passes after its next heartbeat or probe. */
const PASSING_MS = Math.max(HEARTBEAT_MS, INTERVAL_MS) + SYNC_MS + 1000;
/** The balancer can move an instance just before its TTL ends, which starts another. */
const TTL_BOUND_MS = 2 * TTL_MS + SYNC_MS;
const PROBE_BOUND_MS = 2 * (INTERVAL_MS + TIMEOUT_MS + SECOND_OPINION_MS) + SYNC_MS;

/** How long after the last fault and write every rule applies. */
export const JUDGED_AFTER_MS = SETTLE_MS + TTL_BOUND_MS;

export interface Observation {
  readonly entries: readonly Entry[];
  /** When the read began. */
  readonly atMs: number;
}

export function judgeDiscovery(instance: Instance, seen: Observation, agents: Agents): Violation | undefined {
  const { id, model } = instance;
  if (seen.atMs - model.writtenMs < SYNC_MS) return undefined;
  const entries = seen.entries.filter((entry) => entry.id === id);
  const found = model.states.map((state) => {
    const view = { instance, state, entries, agents, atMs: seen.atMs };
    return unexpectedEntry(view) ?? missingHost(view) ?? passingDeadHost(view);
  });
  const [first] = found;
  if (first === undefined || found.includes(undefined)) return undefined;
  const expected = model.states.map((state) => `[${state.map(describe).join('; ')}]`).join(' or ');
  const text = `${id} ${first.text}: expected ${expected}, but discovery has [${entries.map(describe).join('; ')}]`;
  return { kind: first.kind, text };
}

/** Call before the write. @returns the statuses that would be wrong if the cluster stays calm */
export function wrongRefusals({ model }: Instance, { agent }: Write, agents: Agents): number[] {
  const isClear = (state: State): boolean =>
    model.isUnambiguous(state) &&
    state.every(({ place }) => place === FLOATING || (agents.isSteady(place) && model.isSynced(place)));
  if (agent !== undefined || !agents.isCalm || !model.states.every(isClear)) return [];
  return model.states.every((state) => state.length === 1) ? [400, 403, 404, 409] : [400, 409];
}

interface View {
  readonly instance: Instance;
  readonly state: State;
  /** Those with the instance's ID. */
  readonly entries: readonly Entry[];
  readonly agents: Agents;
  readonly atMs: number;
}

function unexpectedEntry({ entries, instance: { model }, state }: View): Violation | undefined {
  const unmatched = new Set(state);
  // An agent's own copies are matched first, because a floating one fits any node.
  const isLocal = (entry: Entry): number => Number(state.some(({ place }) => place === entry.node));
  for (const entry of entries.toSorted((a, b) => isLocal(b) - isLocal(a))) {
    if (!model.isSynced(entry.node)) continue;
    const fitting = [entry.node, FLOATING].flatMap((place) =>
      [...unmatched].filter((copy) => copy.place === place && copy.address === entry.address),
    );
    const copy = fitting.find(
      ({ isInMaintenance, revision }) =>
        revision === entry.revision && isInMaintenance === entry.isInMaintenance,
    );
    if (copy !== undefined) unmatched.delete(copy);
    else if (fitting.length > 0) return { kind: 'stale', text: 'does not show its last write' };
    else if (state.some(({ address }) => address === entry.address))
      return { kind: 'duplicated', text: 'has a copy that nobody asked for' };
    else return { kind: 'revived', text: 'has an address that was removed, replaced or refused' };
  }
  return undefined;
}

function missingHost({ agents, atMs, entries, instance, state }: View): Violation | undefined {
  const { id, model } = instance;
  const host = runningHost(instance);
  if (host?.route === undefined) return undefined;
  // An agent-local instance shares the fate of its agent.
  const owed = state.filter(
    ({ address, place }) =>
      address === host.address && (place === FLOATING || (agents.isSteady(place) && model.isSynced(place))),
  );
  if (owed.length === 0) return undefined;
  const listed = entries.filter(({ address }) => address === host.address);
  if (listed.length === 0) return { kind: 'lost', text: 'has lost its running host' };

  const chosen = agentOf(host.route);
  const getsHeartbeats =
    chosen === undefined ? model.isUnambiguous(state) : owed.some(({ place }) => place === chosen);
  const hasSettled =
    agents.isCalm && !model.hasPending && !model.isContested && atMs - model.writtenMs >= PASSING_MS;
  if (!hasSettled || (checkOf(id) === 'ttl' && !getsHeartbeats) || listed.some(({ isPassing }) => isPassing))
    return undefined;
  return { kind: 'critical', text: 'is healthy, but does not pass' };
}

function passingDeadHost({ agents, atMs, entries, instance }: View): Violation | undefined {
  const { heartbeatsMs, hosts, id, model } = instance;
  const boundMs = checkOf(id) === 'ttl' ? TTL_BOUND_MS : PROBE_BOUND_MS;
  if (checkOf(id) === undefined || !agents.isCalm || model.hasPending) return undefined;
  const isOverdue = ({ address, isPassing, node }: Entry): boolean => {
    const diedMs = hosts.find((host) => host.address === address)?.diedMs ?? atMs;
    // A heartbeat does not say which address sent it, so it may renew a namesake.
    const renewalsMs = [node, undefined].map((agent) => heartbeatsMs.get(agent) ?? 0);
    return isPassing && atMs - Math.max(diedMs, model.writtenMs, ...renewalsMs) > boundMs;
  };
  return entries.some(isOverdue) ? { kind: 'undead', text: 'passes at a dead address' } : undefined;
}

function describe(item: Copy | Entry): string {
  return [
    item.address,
    'node' in item ? `at ${item.node} ${item.isPassing ? 'passing' : 'critical'}` : item.place,
    item.revision > 0 && `revision ${item.revision}`,
    item.isInMaintenance && 'in maintenance',
  ]
    .filter(Boolean)
    .join(' ');
}
