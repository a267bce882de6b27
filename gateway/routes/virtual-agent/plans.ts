/** Decides what to do with a request about an ID, given where the ID is. Uses no clock or I/O. */

import { isNomadId, unknownNomadId } from '../../../shared/catalog/nomad.ts';
import { byRendezvous } from '../../../shared/floating/rendezvous.ts';
import { NOTHING_CHANGED } from '../../../shared/http/write-outcome.ts';
import { floatingMistakes } from '../../../shared/instances/mistakes.ts';
import { AGENT_OPERATIONS } from '../../../shared/model/api/agent-operations.ts';
import { absenceText } from '../../../shared/model/api/support.ts';
import { checksOf } from '../../../shared/model/definitions.ts';
import { STATUS_CODES_LEVEL, upgradeAgentText } from '../../../shared/model/floating.ts';
import { type HeaderList, textResponse, type UpstreamResponse } from '../../http/message.ts';
import { queryValue, splitTarget } from '../../http/target.ts';
import type { PoolBackend } from '../../upstream/backend.ts';
import { hostsFloating, type PoolNode } from '../../upstream/node-pool.ts';
import { nameOf } from './agents.ts';
import { alsoUnasked, ONLY_LISTED, RETRY_AFTER, undecidedText } from './before-consul.ts';
import { type Action, type IdCall, placedIdOf } from './call.ts';
import type { Found, Holder, Location, Unknown } from './lookup.ts';
import type { Owner } from './owner-cache.ts';

export type Plan = (Refuse | Retry | Remove | Send | Relay) & { readonly warnings?: readonly Text[] };

/** Respond without sending anything. */
export interface Refuse {
  readonly kind: 'refuse';
  readonly response: UpstreamResponse | Naming<UpstreamResponse>;
}

/** Look the ID up again later, because a floating service is between two agents. */
interface Retry {
  readonly kind: 'retry';
}

/** Send to all targets, and remove the entries of dead nodes from the catalog. */
export interface Remove {
  readonly kind: 'remove';
  readonly targets: readonly Target[];
  readonly deadNodes: readonly PoolNode[];
}

/** Send to one target after another, until one does not deny it. Two teams may use an ID on different agents. */
export interface Send {
  readonly kind: 'send';
  readonly targets: readonly Target[];
  /** Agents that have an agent-local instance, and are unreachable or dead. */
  readonly unavailable?: readonly PoolNode[];
  /** Replaces the last target's 403. */
  readonly ifDenied?: Refuse | undefined;
  /** The target acts on the floating service where it is, instead of taking it over from this agent. */
  readonly inPlaceOf?: { readonly node: PoolNode | undefined } | undefined;
  /** What follows a successful registration. */
  readonly created?: { readonly warnings: readonly Text[]; readonly deadNodes: readonly PoolNode[] };
}

/** Deliver a heartbeat to a floating service's agent, through the leader if necessary. */
export interface Relay {
  readonly kind: 'relay';
  readonly owner: Owner;
  /** Followed if that agent responds with an error. */
  readonly otherwise: Plan | undefined;
}

export interface Target {
  readonly node: PoolNode;
  /**
   * If the agent stops responding: `retry`, because another agent can do the work; `report` it, because none can and a
   * shutdown hook cannot wait; or `wait` for the timeout.
   */
  readonly ifSilent: 'retry' | 'report' | 'wait';
  /** It may not have learned of a placement yet, so its "unknown ID" is not final. */
  readonly mayLag?: boolean;
  /** The cache entry, if the agent turns out to have the ID. */
  readonly owner?: Owner | undefined;
  /** Explains a 405. */
  readonly ifUnsupported?: string | undefined;
}

export type Text = string | Naming<string>;

/** Needs the names of these agents, which depend on the caller's permissions. */
export interface Naming<T> {
  readonly agents: readonly PoolNode[];
  readonly render: (names: string) => T;
}

/** The gateway's own state when the lookup has ended. */
export interface View {
  readonly backend: PoolBackend;
  /** The agents among which a new ID is placed. */
  readonly owners: readonly PoolNode[];
  readonly usable: readonly PoolNode[];
  /** The cached owner, if it is usable. */
  readonly known: PoolNode | undefined;
  /** An earlier attempt may have been applied. */
  readonly mayBeReplay: boolean;
}

type Planner = (call: IdCall, location: Location, view: View) => Plan;

export const PLANNERS: Readonly<Record<Action, Planner>> = {
  remove: planRemoval,
  register: planRegistration,
  patch: planPatch,
  heartbeat: planHeartbeat,
  change: planOwnerCall,
  read: planOwnerCall,
};

const RETRY: Retry = { kind: 'retry' };
const PATCH = AGENT_OPERATIONS.agentServicePatch.origin;

/** Removes the ID from every agent that has it, which also ends a placement, and from the catalog for dead agents. */
function planRemoval(call: IdCall, location: Location, view: View): Plan {
  const refusal = refusalOf(call, location);
  if (refusal !== undefined) return refusal;
  const warnings = [...outsiderWarnings(location), ...unaskedWarnings(location)];
  // Agents enforce this too, but not for the entries of dead nodes.
  if (isNomadId(placedIdOf(call)) && isKnownNotToFloat(location))
    return { ...refuse(404, unknownNomadId(call.kind, call.id).message), warnings };
  const found = foundIn(location);
  // Any agent can remove a floating service, but only its own can remove one of its checks.
  if (call.kind === 'check' && isUnserved(found)) return RETRY;
  const deadNodes = deadNodesOf(found);
  const mayLag = call.kind === 'check' && found?.placement?.isOtherCase === false;
  const targets = (found?.holders ?? []).flatMap((holder): Target | [] => {
    const { node, state, isCertain } = holder;
    if (holder === found?.placement?.holder)
      return state === 'usable' ? { node, ifSilent: 'retry', mayLag } : [];
    if (isCertain && state !== 'dead') return { node, ifSilent: 'report' };
    return state === 'usable' ? { node, ifSilent: 'wait' } : [];
  });
  const plan = { kind: 'remove', targets, deadNodes, warnings } as const;
  if (targets.length + deadNodes.length > 0 && !isUnserved(found)) return plan;

  // Another agent removes the floating service, or gives its own response for an unknown ID.
  const usual = chooseSubstitute(call, found, view);
  const suspects = location.kind === 'unknown' && 'agents' in location ? location.agents : [];
  const node = suspects.find((each) => each === usual) ?? suspects[0] ?? usual;
  if (node === undefined) return RETRY;
  if (view.backend.kind === 'consul' && mayBeOnUnlistedAgent(location)) warnings.push(ONLY_LISTED);
  return { ...plan, targets: [{ node, ifSilent: 'retry' }, ...targets] };
}

/** Updates the ID where it is, and otherwise places it, even if the lookup failed. IDs are unique, so dead agents' entries go. */
function planRegistration(call: IdCall, location: Location, view: View): Plan {
  const refusal = location.kind === 'other-instance' ? refusalOf(call, location) : undefined;
  if (refusal !== undefined) return refusal;
  const found = foundIn(location);
  const holders = usableIn(found);
  const targets = holders.map((holder) => targetOf(found, holder));
  const warnings: Text[] = [];
  if (targets.length === 0) {
    const node = chooseSubstitute(call, found, view, levelNeededBy(call));
    if (node === undefined) return RETRY;
    targets.push({ node, ifSilent: 'retry' });
    if (location.kind === 'absent' && location.outsider !== undefined)
      warnings.push(
        `This is a second instance: agent ${JSON.stringify(location.outsider)}, outside the gateway's pool, has the same ID.`,
      );
    // Proconsul's agents add these themselves.
    if (view.backend.kind === 'consul' && call.definition !== undefined) {
      const { Name, Address = '' } = call.definition;
      warnings.push(...floatingMistakes({ Name, Address }, node.address).map(({ Text }) => Text));
    }
  }
  // Only the leader moves a service: other gateways may reach its agent, and would move it back.
  const inPlaceOf = isUnserved(found) ? { node: found?.placement?.holder?.node } : undefined;
  // A replayed registration stays with the agent of the first attempt.
  const isPlacedHere = !view.mayBeReplay && inPlaceOf === undefined;
  const ownerAt = (node: PoolNode): Owner =>
    holders.length > 0
      ? ownerOf(found, node)
      : { ...ownerOf(found, node), isFloating: call.kind === 'service' };
  return {
    kind: 'send',
    targets: targets.map((target) => ({ ...target, owner: isPlacedHere ? ownerAt(target.node) : undefined })),
    inPlaceOf,
    created: { warnings: [...warnings, ...unaskedWarnings(location)], deadNodes: deadNodesOf(found) },
  };
}

/** Any agent can patch a floating service, which does not move. */
function planPatch(call: IdCall, location: Location, view: View): Plan {
  const refusal = refusalOf(call, location);
  if (refusal !== undefined) return refusal;
  const found = foundIn(location);
  const [first, ...others] = usableIn(found).map((holder) => targetOf(found, holder));
  if (first === undefined && found?.holders.some(({ isHidden }) => !isHidden) && !found.placement)
    return refuse(503, `The agent of ${subjectOf(call)} is unavailable. ${NOTHING_CHANGED}`);
  const move = queryValue(splitTarget(call.request.target).query, 'move-checks') ?? '0';
  const needs = (!/^(?:0|f|false)$/i.test(move) && PATCH.parameters?.['move-checks']) || PATCH.level;
  const canPatch = first && (first.node !== found?.placement?.holder?.node || first.node.level >= needs);
  const node = canPatch ? first.node : chooseSubstitute(call, found, view, needs);
  if (node === undefined) return RETRY;
  const all: Target[] = [canPatch ? first : { node, ifSilent: 'retry' }, ...others];
  // A 0.7.0 agent would apply the patch and ignore the parameter.
  const end = all.findIndex(({ node: { level } }) => level >= PATCH.level && level < needs);
  const cannotMove = end === -1 ? undefined : refuse(400, upgradeAgentText('move-checks', '0.8.0'));
  if (cannotMove && end === 0) return cannotMove;
  const absence =
    view.backend.product === 'consul'
      ? `${absenceText(view.backend, PATCH)}. ${NOTHING_CHANGED}`
      : upgradeAgentText('it');
  const targets = all
    .slice(0, cannotMove && end)
    .map((target) => ({ ...target, ifUnsupported: target.node.level < PATCH.level ? absence : undefined }));
  return { kind: 'send', targets, ifDenied: cannotMove, warnings: outsiderWarnings(location) };
}

function planHeartbeat(call: IdCall, location: Location, view: View): Plan {
  const direct = planOwnerCall(call, location, view);
  if (location.kind !== 'found') return direct;
  const node = location.placement?.holder?.node;
  if (!node?.isAlive || !hostsFloating(node)) return direct;
  return { kind: 'relay', owner: ownerOf(location, node), otherwise: direct === RETRY ? undefined : direct };
}

/** Plans a request that only the ID's own agent can serve. */
function planOwnerCall(call: IdCall, location: Location, view: View): Plan {
  const warnings = [
    ...outsiderWarnings(location),
    ...(call.action === 'change' ? unaskedWarnings(location) : []),
  ];
  const refusal = refusalOf(call, location);
  if (refusal !== undefined) return refusal;
  const found = foundIn(location);
  if (isUnserved(found)) return RETRY;
  const mayLag = found?.placement?.isOtherCase === false;
  const isLocal = (holder: Holder) => holder.isCertain && holder !== found?.placement?.holder;
  // Heartbeats keep their 404, on which clients register again.
  const missed =
    found?.holders.filter(
      (each) => call.action !== 'heartbeat' && isLocal(each) && each.state !== 'usable',
    ) ?? [];
  const doubtful = missed.filter(({ state }) => call.action === 'change' && state === 'unreachable');
  const targets = [...usableIn(found), ...doubtful].map((holder): Target => {
    const ifSilent = call.action === 'change' && isLocal(holder) ? 'report' : 'wait';
    return { node: holder.node, ifSilent, mayLag, owner: ownerOf(found, holder.node) };
  });
  if (targets.length + missed.length > 0)
    return { kind: 'send', targets, unavailable: missed.map(({ node }) => node), warnings };
  // The agent gives its own response for an unknown ID.
  const node = (found?.namesakes.length ? undefined : view.known) ?? chooseSubstitute(call, found, view);
  return node ? { kind: 'send', targets: [{ node, ifSilent: 'wait' }], warnings } : RETRY;
}

/** The response if no agent should get the request. */
function refusalOf(call: IdCall, location: Location): Refuse | undefined {
  switch (location.kind) {
    case 'found':
    case 'absent':
      return undefined;
    case 'forbidden':
      return { kind: 'refuse', response: location.response ?? textResponse(403, 'Permission denied') };
    case 'other-instance':
      return (
        (location.doubt && refusalIfUnknown(call, location.doubt)) ??
        refuse(
          404,
          `There is no floating ${subjectOf(call)}. Another instance has its ID, and was not changed.`,
        )
      );
    case 'unknown':
      return refusalIfUnknown(call, location);
  }
}

function refusalIfUnknown(call: IdCall, location: Unknown): Refuse | undefined {
  const cause = `Could not determine the agent of ${subjectOf(call)}, because servers or agents are unavailable.`;
  const unavailable = refuse(503, `${cause} ${NOTHING_CHANGED}`);
  switch (location.reason) {
    case 'unavailable':
      return refuse(503, `${location.limitError ?? cause} ${NOTHING_CHANGED}`);
    case 'agent-failed':
    case 'agent-down': {
      const render = (names: string) =>
        textResponse(503, undecidedText(call, names, location.isDenied), RETRY_AFTER);
      if (call.action === 'remove' || (call.action === 'change' && !isNomadId(call.id)))
        return { kind: 'refuse', response: { agents: location.unasked, render } };
      // Heartbeats need their 404 once an agent is known to be down, because clients register again on it.
      return location.reason === 'agent-failed' ? unavailable : undefined;
    }
    case 'token-unresolved':
      return call.action === 'remove' ? unavailable : undefined;
    // An agent gives its own response.
    case 'denied':
    case 'filtered':
    case 'rejected':
      return undefined;
  }
}

function refuse(status: number, text: string, headers?: HeaderList): Refuse {
  return { kind: 'refuse', response: textResponse(status, text, headers) };
}

export function subjectOf({ kind, id }: IdCall): string {
  return `${kind} ${JSON.stringify(id)}`;
}

function outsiderWarnings(location: Location): Text[] {
  if (location.kind !== 'absent' || location.outsider === undefined) return [];
  return [`Agent ${JSON.stringify(location.outsider)}, outside the gateway's pool, has this ID.`];
}

function unaskedWarnings(location: Location): Text[] {
  const agents = 'unasked' in location ? location.unasked : [];
  return agents.length === 0 ? [] : [{ agents, render: alsoUnasked }];
}

function foundIn(location: Location): Found | undefined {
  if (location.kind === 'forbidden') return location.visible;
  return location.kind === 'found' ? location : undefined;
}

function usableIn(found: Found | undefined): Holder[] {
  return found?.holders.filter(({ state }) => state === 'usable') ?? [];
}

function mayBeOnUnlistedAgent(location: Location): boolean {
  return location.kind === 'absent' || (location.kind === 'unknown' && location.reason === 'filtered');
}

function isKnownNotToFloat(location: Location): boolean {
  if (location.kind === 'absent') return location.evidence === 'catalog';
  return location.kind === 'found' && location.source === 'catalog' && location.placement === undefined;
}

/** Whether it floats, and this gateway cannot use its agent. */
function isUnserved(found: Found | undefined): boolean {
  return found?.placement !== undefined && found.placement.holder?.state !== 'usable';
}

/** A floating service's entry is removed by the leader or by its next registration. */
function deadNodesOf(found: Found | undefined): PoolNode[] {
  if (found === undefined) return [];
  const dead = found.holders.filter((each) => each.state === 'dead' && each !== found.placement?.holder);
  return dead.map(({ node }) => node);
}

function targetOf(found: Found | undefined, holder: Holder): Target {
  return { node: holder.node, ifSilent: holder === found?.placement?.holder ? 'retry' : 'wait' };
}

function ownerOf(found: Found | undefined, node: PoolNode): Owner {
  const visible = found ? [...found.holders, ...found.namesakes].filter(({ isHidden }) => !isHidden) : [];
  return { node, isFloating: node === found?.placement?.holder?.node, isShared: visible.length > 1 };
}

/** Agents below this protocol level cannot serve the registration. */
export function levelNeededBy({ definition }: IdCall): number {
  const namesCodes = definition && checksOf(definition).some((check) => 'PassingStatusCodes' in check);
  return namesCodes ? STATUS_CODES_LEVEL : 0;
}

/** Chooses the agent for a new ID. */
export function chooseOwner({ id }: IdCall, { owners }: Pick<View, 'owners'>): PoolNode | undefined {
  return byRendezvous(id, owners, nameOf)[0];
}

/**
 * Chooses the agent that acts if no holder can. Undefined if all have a namesake, which they would change instead.
 *
 * @param needs agents below this protocol level are the last choice
 */
function chooseSubstitute(
  call: IdCall,
  found: Found | undefined,
  view: View,
  needs = 0,
): PoolNode | undefined {
  const { holders = [], namesakes = [] } = found ?? {};
  const hasNamesakes =
    namesakes.some(({ isHidden }) => !isHidden) ||
    (call.action === 'remove' && holders.some(({ state }) => state === 'usable'));
  const usual = chooseOwner(call, view);
  if (!hasNamesakes && (usual?.level ?? 0) >= needs) return usual;
  const others = view.usable.filter((node) => ![...holders, ...namesakes].some((each) => each.node === node));
  const ranked = byRendezvous(call.id, others, nameOf);
  const capable = ranked.filter(({ level }) => needs > 0 && level >= needs);
  return capable.find(({ isDraining }) => !isDraining) ?? capable[0] ?? (hasNamesakes ? ranked[0] : usual);
}
