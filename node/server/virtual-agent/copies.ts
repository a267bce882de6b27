/** Collects the facts about an ID from the tables, from gossip and from the gateway. `resolve.ts` decides what follows. */

import { agentKey } from '../../../shared/http/virtual-agent.ts';
import { hasFailed } from '../../../shared/instances/ambiguous-writes.ts';
import type { Service } from '../../../shared/model/catalog.ts';
import { itemKey } from '../../../shared/model/final-removals.ts';
import { mayReturn } from '../../../shared/model/floating.ts';
import { GOSSIP_CHECK_ID } from '../../../shared/model/instance-state.ts';
import {
  authorizationError,
  type Caller,
  has,
  reading,
  withGenericDenial,
  writing,
} from '../../acl/caller.ts';
import type { Selection } from '../../rpc/virtual-agent-messages.ts';
import { departuresOf } from '../../state/catalog/absent-items.ts';
import { CRITICAL, SERF_HEALTH } from '../../state/catalog/checks.ts';
import { currentParts, isLeftBehind, placedHere } from '../../state/catalog/floating-records.ts';
import { compoundKey, keysUnder, nameKey } from '../../state/collections/byte-text.ts';
import type { Tables } from '../../state/tables.ts';
import type { Agents } from './agents.ts';
import type { Copy, Question } from './resolve.ts';

export interface Sources {
  readonly tables: Tables;
  readonly agents: Pick<Agents, 'get'>;
  readonly caller: Caller;
  readonly selection: Selection;
  readonly nowMs: number;
}

type Subject = Pick<Question, 'action' | 'id' | 'kind'>;
type Found = Omit<Copy, 'denial' | 'isExcluded' | 'isNodeVisible' | 'isVisible'>;

/** The copies that have exactly this ID, because agents distinguish case. Omits external nodes, which no agent call can change. */
export function copiesOf(sources: Sources, subject: Subject): Copy[] {
  const { assignedNode, isDirect, named } = sources.selection;
  const floating = floatingCopy(sources.tables, subject);
  const found = [
    ...floating,
    ...(isDirect ? [] : [...ownCopies(sources, subject), ...departedCopies(sources, subject)]),
  ];
  return found.flatMap((copy): Copy | [] => {
    const described = withPermissions(sources.caller, subject, copy);
    // Naming an agent leaves no doubt about whose the ID is.
    if (named !== undefined)
      return agentKey(copy.node) !== named
        ? []
        : { ...described, ...(copy.departure && { departure: { ...copy.departure, isShared: false } }) };
    if (assignedNode === undefined) return described;
    const isSelected =
      floating.length > 0
        ? copy.state === 'floating'
        : copy.node.toLowerCase() === assignedNode.toLowerCase() && !copy.departure;
    return { ...described, isExcluded: !isSelected };
  });
}

function floatingCopy(tables: Tables, { id, kind }: Subject): Found[] {
  const record = (kind === 'service' ? tables.floatingByService : tables.floatingByCheck).get(nameKey(id));
  const part =
    record &&
    currentParts(tables, record).find(({ checks, service }) =>
      kind === 'service' ? service.ID === id : checks.some(({ check }) => check.CheckID === id),
    );
  if (record === undefined || part === undefined) return [];
  const { checks, service } = part;
  const isFailed = checks.some(({ check }) => hasFailed(check));
  return [
    {
      node: record.node,
      state: 'floating',
      instance: instanceOf(service),
      address: service.Address,
      hasFailed: isFailed,
    },
  ];
}

function ownCopies(sources: Sources, { id, kind }: Subject): Found[] {
  const { tables } = sources;
  // The leader maintains these, not an agent.
  if (id === (kind === 'service' ? 'consul' : GOSSIP_CHECK_ID)) return [];
  const key = nameKey(id);
  const nodeKeys = (kind === 'service' ? tables.nodesByServiceId : tables.nodesByCheckId).values(
    keysUnder(key),
  );
  return nodeKeys.flatMap((nodeKey): Found | [] => {
    const check = kind === 'check' ? tables.checks.get(compoundKey(nodeKey, key)) : undefined;
    const serviceId = check?.ServiceID ?? id;
    const entry = tables.instances.get(compoundKey(nodeKey, nameKey(serviceId)));
    const node = tables.nodes.get(nodeKey);
    if (node === undefined || (check?.CheckID ?? entry?.service.ID) !== id) return [];
    const placement = placedHere(tables, nodeKey, serviceId);
    // Services that were given one check ID at their agents still share it, and the index has only one of them.
    if (placement !== undefined && (kind === 'service' || tables.floatingByCheck.get(key) === placement))
      return [];
    const isMigrated = kind === 'service' && isLeftBehind(tables, nodeKey, id);
    const state = placement ? 'floating' : isMigrated ? 'migrated' : agentState(sources, node.node.Node);
    if (state === undefined) return [];
    return {
      node: node.node.Node,
      state,
      instance: instanceOf(entry?.service),
      address: entry?.service.Address || node.node.Address,
      hasFailed: [...(entry?.checks ?? []), ...node.checks].some(hasFailed),
    };
  });
}

/** Undefined for an external node. Gossip notices a failure first, but a new leader may not have heard of an agent yet. */
function agentState({ agents, selection, tables }: Sources, node: string): Copy['state'] | undefined {
  const member = agents.get(node);
  const liveness = tables.checks.get(compoundKey(nameKey(node), SERF_HEALTH));
  if (member === undefined && liveness === undefined) return undefined;
  if (member ? member.status !== 'alive' : liveness?.Status === CRITICAL) return 'dead';
  const { pool, unreachable } = selection;
  if (pool !== undefined && !pool.includes(agentKey(node))) return 'outside';
  return unreachable?.includes(agentKey(node)) ? 'unreachable' : 'live';
}

function departedCopies({ agents, nowMs, tables }: Sources, { id, kind }: Subject): Found[] {
  return departuresOf(tables, itemKey(kind, id)).map((departure) => {
    const { Address, ID, IsNodeAddress, IsShared, LeftMs, Node, Port, Service } = departure;
    return {
      node: Node,
      state: 'left',
      instance: { ID, Service, Address: IsNodeAddress ? '' : Address, Port },
      address: Address,
      departure: {
        leftMs: LeftMs,
        isShared: IsShared,
        mayReturn: mayReturn(departure, nowMs),
        isMember: agents.get(Node) !== undefined,
      },
    };
  });
}

/** A denial names a service only to a caller who may read it. */
function withPermissions(caller: Caller, { action }: Subject, copy: Found): Copy {
  const { Service: name } = copy.instance;
  const [resource, segment] = name === '' ? (['node', copy.node] as const) : (['service', name] as const);
  const isVisible = has(caller, reading(resource, segment));
  const needed = (action === 'read' ? reading : writing)(resource, segment);
  const denial = authorizationError(caller, [isVisible ? needed : withGenericDenial(needed)]);
  return { ...copy, denial, isVisible, isNodeVisible: has(caller, reading('node', copy.node)) };
}

function instanceOf(service: Service | undefined): Copy['instance'] {
  return {
    ID: service?.ID ?? '',
    Service: service?.Service ?? '',
    Address: service?.Address ?? '',
    Port: service?.Port ?? 0,
  };
}
