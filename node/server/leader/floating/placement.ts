/** Chooses the agent for a registration, and for a placement that its agent has declined. */

import { ConsulError } from '../../../../shared/errors.ts';
import { NO_HOST } from '../../../../shared/http/write-outcome.ts';
import type { FloatingPart, FloatingPlace } from '../../../../shared/model/floating.ts';
import type { GossipMember } from '../../../gossip/types.ts';
import { floatingAssign } from '../../../rpc/endpoints.ts';
import { absentItemsOf } from '../../../state/catalog/absent-items.ts';
import { nameKey } from '../../../state/collections/byte-text.ts';
import { isNodeFailed, isTaken } from '../../../state/floating/floating.ts';
import type { FloatingRecord } from '../../../state/records.ts';
import { mayHost } from '../../floating-hosts.ts';
import { firstSuccessor, fitFor, type Host, homesOf, machineOf, successors } from './hosts.ts';
import type { FloatingParts } from './parts.ts';

/** The members by name, in any status. */
export type Members = Pick<ReadonlyMap<string, GossipMember>, 'get'>;

/**
 * A service stays with its agent unless that has failed. A new one goes where the balancer would put it, among the agents
 * that poll. If none does, it goes to the one that has received the request, which learns of it from the response.
 *
 * @param isDirect the caller has chosen the receiver
 * @throws ConsulError 503
 */
export function chooseHost(
  floating: FloatingParts,
  parts: readonly FloatingPart[],
  receiver: string,
  isDirect: boolean,
  members: Members,
): GossipMember {
  const { context, hosts } = floating;
  const tables = context.tables();
  const id = parts[0]?.service.ID ?? '';
  const usable = (name: string | undefined) => {
    const member = name === undefined ? undefined : members.get(name);
    return member && !isNodeFailed(tables, member.name) ? member : undefined;
  };
  const live = (name: string) => (members.get(name)?.status === 'alive' ? usable(name) : undefined);
  const current = tables.floating.get(nameKey(id))?.node;
  const kept =
    (isDirect ? live(receiver) : undefined) ??
    (current && tables.nodes.get(nameKey(current)) ? usable(current) : undefined);
  if (kept !== undefined) return kept;

  const record = { id, node: '', generation: 0, since: 0, parts };
  // No other agent can check the service's machine, so its own takes it while draining, or refuses it.
  const machine = homesOf(record, hosts.all()).length === 0 ? machineOf(record) : undefined;
  const home = machine === undefined ? undefined : hosts.all().find(({ address }) => address === machine);
  const unwilling = home && live(home.name);
  if (unwilling !== undefined) return unwilling;
  const allowed = (name: string) => (mayHost(context, name) ? live(name) : undefined);
  const first = firstSuccessor(record, hosts.all());
  const ideal =
    first && wishesOf(floating, record, [first], members).every((wish) => wish(first)) && allowed(first.name);
  if (ideal) return ideal;
  const names = candidates(floating, record, receiver, members).map(({ name }) => name);
  // Draining agents are the last resort.
  for (const name of [...names, receiver, ...hosts.all().map((host) => host.name)]) {
    const member = allowed(name);
    if (member !== undefined) return member;
  }
  throw new ConsulError('refused', 503, NO_HOST);
}

/**
 * Moves a service away from an agent that has an own one with its ID. If another write overtakes the move, the agent declines again.
 *
 * @returns false only if no other agent can take it
 */
export async function decline(
  floating: FloatingParts,
  { generation, id, node }: FloatingPlace,
): Promise<boolean> {
  const { context } = floating;
  const record = context.tables().floating.get(nameKey(id));
  if (record?.generation !== generation || nameKey(record.node) !== nameKey(node)) return true;
  const [host] = candidates(floating, record, '', new Map());
  if (host === undefined || record.parts.some((part) => isTaken(context.tables(), host.key, part)))
    return false;
  await context.state.write(floatingAssign, { moves: [{ id, generation, node: host.name }] });
  return true;
}

/** The willing agents, best first. */
function candidates(
  floating: FloatingParts,
  record: FloatingRecord,
  receiver: string,
  members: Members,
): Host[] {
  const { hosts, mailboxes } = floating;
  const ranked = successors(record, hosts.all());
  const wishes = wishesOf(floating, record, ranked, members);
  const [first] = ranked;
  if (first !== undefined && wishes.every((wish) => wish(first))) return ranked;
  const unmet = (host: Host) => [
    ...wishes.map((wish) => !wish(host)),
    !mailboxes.isResponsive(host.name) && host.key !== nameKey(receiver),
  ];
  const penalties = new Map(
    ranked.map((host) => [host, unmet(host).reduce((sum, isUnmet) => 2 * sum + Number(isUnmet), 0)]),
  );
  return ranked.toSorted((a, b) => (penalties.get(a) ?? 0) - (penalties.get(b) ?? 0));
}

/** What an agent should offer, most important first. */
function wishesOf(
  { context, mailboxes }: FloatingParts,
  record: FloatingRecord,
  willing: readonly Host[],
  members: Members,
): ((host: Host) => boolean)[] {
  const tables = context.tables();
  const homes = homesOf(record, willing);
  return [
    ({ key }) => !record.parts.some((part) => isTaken(tables, key, part)),
    (host) => homes.length === 0 || homes.includes(host),
    fitFor(record),
    ({ name }) => mailboxes.isResponsive(name),
    // A returning agent first drops what has been removed in its absence.
    ({ name }) => absentItemsOf(tables, members.get(name)?.tags.id ?? '', name).length === 0,
  ];
}
