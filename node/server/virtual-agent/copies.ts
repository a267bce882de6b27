/** Collects the facts about an ID from the tables, from gossip and from the gateway. `resolve.ts` decides what follows. */

import type { ConsulError } from '../../../shared/errors.ts';
import { agentKey } from '../../../shared/http/virtual-agent.ts';
import type { Service } from '../../../shared/model/catalog.ts';
import { itemKey } from '../../../shared/model/final-removals.ts';
import { mayReturn } from '../../../shared/model/floating.ts';
import { VIA } from '../../../shared/model/history.ts';
import { GOSSIP_CHECK_ID, SERVICE_MAINTENANCE_PREFIX } from '../../../shared/model/instance-state.ts';
import {
  authorizationError,
  type Caller,
  has,
  naming,
  reading,
  takingId,
  writing,
} from '../../acl/caller.ts';
import type { Selection } from '../../rpc/virtual-agent-messages.ts';
import { departuresOf } from '../../state/catalog/absent-items.ts';
import { CRITICAL, SERF_HEALTH } from '../../state/catalog/checks.ts';
import { isLeftBehind, placedHere } from '../../state/catalog/floating-records.ts';
import { compoundKey, keysFrom, keysUnder, nameKey } from '../../state/collections/byte-text.ts';
import type { FloatingRecord } from '../../state/records.ts';
import type { Tables } from '../../state/tables.ts';
import type { Agents } from './agents.ts';
import { derivedId, NUMBER_MARK, shares } from './identity.ts';
import { Conflict, type Copy, type Question } from './question.ts';

export interface Sources {
  readonly tables: Tables;
  readonly agents: Pick<Agents, 'get'>;
  readonly caller: Caller;
  readonly selection: Selection;
  readonly nowMs: number;
}

type Subject = Pick<Question, 'action' | 'id' | 'isExact' | 'kind' | 'registration'>;
type Found = Omit<Copy, 'denial' | 'isExcluded' | 'isNodeVisible' | 'isVisible'>;

/** @param address see `CallOptions.callerAddress` @param hasRead the request shows that its caller has read the instance */
export function questionAbout(
  { nowMs, selection, tables }: Sources,
  { action, id, kind }: Pick<Question, 'action' | 'id' | 'kind'>,
  address: string,
  hasRead: boolean,
): Question {
  const plain = action === 'register' ? undefined : plainId(tables, { id, kind });
  const { assignedNode, isDirect, named } = selection;
  const isExact =
    hasRead || plain !== undefined || isDirect === true || (assignedNode ?? named) !== undefined;
  return { action, id: plain ?? id, kind, isExact, caller: address.split(VIA)[0] ?? '', nowMs };
}

/** Which of the derived IDs a request may mean: those that this caller has registered, and those with these suffixes. */
interface Likely {
  readonly caller?: string;
  readonly suffixes: readonly string[];
}

const MAX_OTHERS = 16;

export function copiesFor(sources: Sources, question: Question): Copy[] {
  const { caller, registration } = question;
  return copiesOf(
    sources,
    question,
    registration ? { suffixes: [registration.Address] } : { caller, suffixes: [caller] },
  );
}

/** The copies that have or share exactly this ID, because agents distinguish case. Omits external nodes, which no agent call can change. */
export function copiesOf(sources: Sources, subject: Subject, likely: Likely): Copy[] {
  const { assignedNode, isDirect, named } = sources.selection;
  const floating = floatingCopy(sources.tables, subject);
  const found = [
    ...floating,
    ...(subject.isExact ? [] : derivedCopies(sources.tables, subject, likely)),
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

function floatingCopy(tables: Tables, { id, kind }: Pick<Subject, 'id' | 'kind'>): Found[] {
  const record = indexOf(tables, kind).get(nameKey(id));
  const part = record?.parts.find(({ checks, service }) =>
    kind === 'service' ? service.ID === id : checks.some(({ check }) => check.CheckID === id),
  );
  if (record === undefined || part === undefined) return [];
  const { checks, service } = part;
  const { node, origin } = record;
  const hasCheck = checks.some(({ definition }) => definition !== null);
  const check = kind === 'check' ? tables.checks.get(compoundKey(nameKey(node), nameKey(id))) : undefined;
  return [
    {
      id,
      node,
      state: 'floating',
      instance: instanceOf(service),
      address: service.Address,
      hasCheck,
      hasFailed: check?.Status === CRITICAL && check.Output !== '',
      origin,
    },
  ];
}

/** A whole fleet may share an ID. A request needs only the instances that it may mean, and a few others to name. */
function derivedCopies(tables: Tables, subject: Subject, { caller, suffixes }: Likely): Found[] {
  const { action, id, kind } = subject;
  const prefix = `${id}@`;
  const derived = keysFrom(nameKey(prefix));
  if (!indexOf(tables, kind).hasMoreThan(0, derived)) return [];
  const sharing = (ids: Iterable<string>) =>
    [...ids]
      .flatMap((stored) => floatingCopy(tables, { id: stored, kind }))
      .filter((copy) => shares(copy, subject));
  const ids = new Set(suffixes.map((suffix) => derivedId(id, suffix)));
  const add = ({ parts }: FloatingRecord) => {
    for (const { checks, service } of parts)
      for (const stored of kind === 'service' ? [service.ID] : checks.map(({ check }) => check.CheckID))
        if (stored.startsWith(prefix)) ids.add(stored);
  };
  for (const likely of [...ids])
    indexOf(tables, kind)
      .values(keysFrom(nameKey(likely + NUMBER_MARK)))
      .forEach(add);
  if (action === 'heartbeat' && sharing(ids).length > 0) return sharing(ids);
  let others = 0;
  indexOf(tables, kind).scan(derived, (record) => {
    if ((caller === undefined || record.origin?.caller !== caller) && ++others > MAX_OTHERS)
      return action !== 'register';
    add(record);
    return true;
  });
  return sharing(ids);
}

/** The ID that the first of several hosts' instances is stored under, if this is its derived form. */
function plainId(tables: Tables, { id, kind }: Pick<Subject, 'id' | 'kind'>): string | undefined {
  const plain = id.slice(0, Math.max(0, id.lastIndexOf('@')));
  if (plain === '' || indexOf(tables, kind).get(nameKey(id)) !== undefined) return undefined;
  const [first] = floatingCopy(tables, { id: plain, kind });
  const isIts =
    first &&
    shares(first, { id: plain, kind }) &&
    derivedId(plain, first.address || first.instance.ID) === id;
  return isIts ? plain : undefined;
}

export function indexOf(tables: Tables, kind: Subject['kind']): Tables['floatingByService'] {
  return kind === 'service' ? tables.floatingByService : tables.floatingByCheck;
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
      id,
      node: node.node.Node,
      state,
      instance: instanceOf(entry?.service),
      address: entry?.service.Address || node.node.Address,
      hasCheck: (entry?.checks ?? []).some(({ CheckID }) => !CheckID.startsWith(SERVICE_MAINTENANCE_PREFIX)),
    };
  });
}

/** Undefined for an external node. Gossip notices a failure first, but a new leader may not have heard of an agent yet. */
function agentState({ agents, selection, tables }: Sources, node: string): Copy['state'] | undefined {
  const member = agents.get(node);
  const liveness = tables.checks.get(compoundKey(nameKey(node), SERF_HEALTH));
  if (member === undefined && liveness === undefined) return undefined;
  if (member ? member.status !== 'alive' : liveness?.Status === CRITICAL) return 'dead';
  const { named, pool, unreachable } = selection;
  if (pool !== undefined && !pool.includes(agentKey(node))) return 'outside';
  if (!unreachable?.includes(agentKey(node))) return 'live';
  // The gateway names an agent only to have its copy removed without it.
  return named === undefined ? 'unreachable' : 'dead';
}

function departedCopies({ agents, nowMs, tables }: Sources, { id, kind }: Subject): Found[] {
  return departuresOf(tables, itemKey(kind, id)).map((departure) => {
    const { Address, ID, IsNodeAddress, IsShared, LeftMs, Node, Port, Service } = departure;
    return {
      id,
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

/** As at an agent, the denial of a request by ID names the service. */
function withPermissions(caller: Caller, { action, registration }: Subject, copy: Found): Copy {
  const { Service: name } = copy.instance;
  const [resource, segment] = name === '' ? (['node', copy.node] as const) : (['service', name] as const);
  const isVisible = has(caller, reading(resource, segment));
  const needed = (action === 'read' ? reading : writing)(resource, segment);
  const denial = registration
    ? registrationDenial(caller, registration.Service, name)
    : authorizationError(caller, [needed]);
  return { ...copy, denial, isVisible, isNodeVisible: has(caller, reading('node', copy.node)) };
}

/** Only a caller that may register its own service learns that the ID is taken. */
function registrationDenial(caller: Caller, own: string, holder: string): ConsulError | undefined {
  const taken = authorizationError(caller, [takingId('service', holder)]);
  return taken && (authorizationError(caller, [naming('service', own)]) ?? new Conflict('taken', taken));
}

function instanceOf(service: Service | undefined): Copy['instance'] {
  return {
    ID: service?.ID ?? '',
    Service: service?.Service ?? '',
    Address: service?.Address ?? '',
    Port: service?.Port ?? 0,
  };
}
