/** Says which instance a request to the virtual agent means, or why it is refused. Pure. */

import { isNomadId, unknownNomadId } from '../../../shared/catalog/nomad.ts';
import { badRequest, ConsulError, notFound } from '../../../shared/errors.ts';
import {
  namesText,
  subjectOf,
  unavailableText,
  unreachableText,
} from '../../../shared/http/virtual-agent.ts';
import { NOTHING_CHANGED } from '../../../shared/http/write-outcome.ts';
import {
  ambiguityRefusal,
  areDistinct,
  type Candidate,
  type Explanation,
  NAME_THE_AGENT,
  sharedId,
  takenCheckId,
} from '../../../shared/instances/ambiguous-writes.ts';
import { floatingRefusal, isOtherHost } from '../../../shared/instances/mistakes.ts';
import { quoted } from '../../../shared/instances/passwords.ts';
import { type Identity, identify } from './identity.ts';
import { Conflict, type Copy, inState, isAnyHost, isSameInstance, type Question } from './question.ts';

export type Resolution = Meant | Refused;

/** Nothing has the ID if `floating`, `agents` and `dropped` are all empty. */
export interface Meant {
  readonly kind: 'meant';
  /** The stored ID. */
  readonly id: string;
  readonly floating: Copy | undefined;
  /** The live agents' own copies. There is more than one copy only if all are of the same instance. */
  readonly agents: readonly Copy[];
  /** The copies that no agent can change now, and that the write ends instead. */
  readonly dropped: readonly (Copy & { readonly isFinal: boolean })[];
  /** See `Identity`. */
  readonly retired: readonly Copy[];
  readonly namesakes: readonly Copy[];
  readonly isIgnored: boolean;
  readonly warnings: readonly string[];
}

interface Refused {
  readonly kind: 'refused';
  readonly error: ConsulError;
  /** A retry may soon succeed. */
  readonly isBrief?: true;
}

/** As long as a crashed agent's instances stay in the catalog by default. */
const ABSENCE_MS = 72 * 3_600_000;
const FORGET_THE_LEFT = 'If it has moved, deregister it once with the name of the agent that has left.';

export function resolve(question: Question, all: readonly Copy[]): Resolution {
  // Other teams' copies are not the caller's, and do not get in its way.
  const usable = all.filter(({ denial, isExcluded }) => denial === undefined && !isExcluded);
  const identity = identify(
    question,
    usable,
    all.filter(({ denial }) => denial !== undefined),
    rivalsIn(question, usable),
  );
  if (identity instanceof ConsulError) return { kind: 'refused', error: identity };

  const { copies: own, id, isIgnored = false, namesakes = [], retired = [] } = identity;
  const held = inState(
    own,
    'floating',
    'live',
    'unreachable',
    ...(question.action === 'heartbeat' ? [] : ['dead' as const]),
  );
  const [floating] = inState(held, 'floating');
  const agents = inState(held, 'live');
  const named = all.filter((copy) => copy.id === id);
  const visible =
    held.length > 0 ? held : inState(named, 'floating', 'live').filter((copy) => copy.isVisible);
  const error =
    (isNomadsOwn(question, visible) ? unknownNomadId(question.kind, id) : undefined) ??
    (held.length === 0 ? withoutOwnCopy(question, named) : ambiguity(question, held, own)) ??
    takenCheck(question, agents.length > 0) ??
    erasedAddress(question, floating);
  if (error !== undefined) return { kind: 'refused', error };

  const refusal = unavailability(question, held, own, floating !== undefined || agents.length > 0);
  if (refusal !== undefined) return refusal;
  const dropped = droppedCopies(question, held, identity);
  return {
    kind: 'meant',
    id,
    floating,
    agents,
    dropped,
    retired,
    namesakes,
    isIgnored,
    warnings: warningsOf(question, held, own, dropped),
  };
}

/** An agent would take the check from its holder, and cannot store it under a derived ID. */
function takenCheck({ claims = [] }: Question, isAgentLocal: boolean): ConsulError | undefined {
  for (const { holders, id, serviceId } of claims) {
    if (!isAgentLocal && serviceId !== '') continue;
    const present = inState(holders, 'floating', 'live', 'unreachable', 'dead').filter(
      (copy) => copy.isVisible && copy.id === id,
    );
    const isOwn = present.some(({ instance }) => instance.ID.toLowerCase() === serviceId.toLowerCase());
    if (present.length > 0 && !isOwn) return ambiguous(takenCheckId(id), present);
  }
  return undefined;
}

/** The instance would resolve to whichever agent has it. A caller that has read it means that. */
function erasedAddress(
  { isExact, registration }: Question,
  floating: Copy | undefined,
): ConsulError | undefined {
  if (isExact || registration?.Address !== '' || !floating?.address) return undefined;
  return new Conflict(
    'erased-address',
    badRequest(
      `The registration would remove the address ${quoted(floating.address)}, because it replaces every field. Set Address, or change only some fields with PATCH /v1/agent/service/ID. ${NOTHING_CHANGED}`,
    ),
  );
}

function withoutOwnCopy(question: Question, all: readonly Copy[]): ConsulError | undefined {
  const { action, id } = question;
  const blocking = inState(
    all,
    'floating',
    'live',
    ...(action === 'register' ? [] : (['dead', 'migrated'] as const)),
  );
  const denial = blocking.find((copy) => copy.denial !== undefined && !copy.isExcluded)?.denial;
  if (denial !== undefined) return denial;
  if (inState(blocking, 'live').some(({ isExcluded }) => isExcluded))
    return notFound(
      `There is no floating ${subjectOf(question)}. Another instance has its ID, and was not changed.`,
    );
  const [first, ...others] = inState(all, 'migrated').filter((copy) => !copy.denial && !copy.isExcluded);
  if (action !== 'remove' || first === undefined || others.every((copy) => isSameInstance(copy, first)))
    return undefined;
  const problem = `several copies from Consul have the service ID ${JSON.stringify(id)}`;
  return ambiguous({ problem, remedy: 'Remove one with the command that "proconsul doctor" prints.' }, []);
}

function ambiguity(question: Question, held: readonly Copy[], own: readonly Copy[]): ConsulError | undefined {
  const { action, id, kind } = question;
  if (action === 'read') return undefined;
  // A registration says which instance it means, and a heartbeat is soon repeated.
  const absent = action === 'register' || action === 'heartbeat' ? [] : rivalsIn(question, own);
  const rivals = absent.filter((copy) => !held.some((each) => isSameInstance(each, copy)));
  const candidates = [...held, ...rivals];
  if (!areDistinct(candidates.map(candidateOf))) return undefined;
  const remedy = rivals.length > 0 ? `${NAME_THE_AGENT} ${FORGET_THE_LEFT}` : NAME_THE_AGENT;
  return ambiguous({ ...sharedId(kind, id), remedy }, candidates);
}

/** The departed agents' instances that a write may be meant for. They cease to count with time, because a service may have moved for good. */
function rivalsIn({ nowMs }: Question, own: readonly Copy[]): Copy[] {
  return own.filter(({ departure }) => departure?.mayReturn && nowMs - departure.leftMs < ABSENCE_MS);
}

/** Nomad's own instances are hidden from a gateway's callers. */
function isNomadsOwn({ action }: Question, held: readonly Copy[]): boolean {
  return (
    action === 'remove' &&
    held.length > 0 &&
    held.every(({ instance, state }) => state !== 'floating' && isNomadId(instance.ID))
  );
}

/** @param isServed the leader or a live agent can act on the instance */
function unavailability(
  question: Question,
  held: readonly Copy[],
  own: readonly Copy[],
  isServed: boolean,
): Refused | undefined {
  const { action, registration } = question;
  const subject = subjectOf(question);
  const unreachable = inState(held, 'unreachable');
  if (registration !== undefined) {
    if (registration.mistakes.length === 0 || inState(held, 'live').length > 0) return undefined;
    // The registration is right if it updates the instance of an agent that is unavailable.
    if (unreachable.length > 0) return unavailable(unavailableText(subject));
    const refusal = floatingRefusal(registration.mistakes);
    if (!own.some(({ departure }) => departure?.mayReturn && departure.isMember))
      return { kind: 'refused', error: new Conflict('wrong-machine', badRequest(refusal)) };
    return unavailable(
      `An agent that has left may have this ID. If so, retry when it is back. ${NOTHING_CHANGED} Otherwise, correct the registration. ${refusal}`,
    );
  }
  // A heartbeat gets the 404 on which clients register again.
  if (action === 'heartbeat' || (isServed && (action === 'read' || action === 'remove'))) return undefined;
  // A live agent's copy would miss the change. A dead agent's is dropped, unless it is the only one to change.
  const missed = isServed || action === 'remove' ? unreachable : held;
  if (missed.length === 0) return undefined;
  if (action === 'patch') return unavailable(unavailableText(subject));
  return { ...unavailable(unreachableText(subject, namesOf(missed))), isBrief: true };
}

/** An absent agent's copy of the same instance must not come back without the change. */
function droppedCopies(
  { action, registration }: Question,
  held: readonly Copy[],
  { copies: own, isChosen }: Identity,
): Meant['dropped'] {
  if (action === 'heartbeat' || action === 'read') return [];
  const [left, migrated] = [inState(own, 'left'), inState(own, 'migrated')];
  const absent = inState(held, 'unreachable', 'dead');
  const ended = (copies: readonly Copy[]) =>
    copies.map((copy) => ({ ...copy, isFinal: copy.state !== 'migrated' }));
  if (registration !== undefined) {
    const isSameHost = ({ address }: Copy) =>
      !isAnyHost(address) &&
      !isOtherHost(address, registration.Address || address) &&
      registration.Address !== '';
    // Several hosts have had a shared ID, so it names none of them.
    const isReplaced = (copy: Copy) =>
      isSameHost(copy) ||
      (isChosen === true && !copy.departure?.isShared && inState(held, 'live').length === 0);
    return [
      ...absent.flatMap((copy) =>
        isReplaced(copy) || copy.state === 'dead' ? { ...copy, isFinal: isReplaced(copy) } : [],
      ),
      ...ended(left.filter(isReplaced)),
      ...ended(
        migrated.filter((copy) =>
          isSameInstance(copy, { instance: registration, address: registration.Address }),
        ),
      ),
    ];
  }
  const remains = action === 'remove' ? [...left, ...migrated] : left;
  if (held.length > 0)
    return ended([...absent, ...remains.filter((copy) => held.some((each) => isSameInstance(each, copy)))]);
  if (action !== 'remove' || inState(own, 'outside').length > 0) return [];
  // Without a holder, the ID must have been that agent's alone. Another host may be repeating its own deregistration.
  return ended(migrated.length > 0 ? migrated : left.filter(({ departure }) => !departure?.isShared));
}

function warningsOf(
  question: Question,
  held: readonly Copy[],
  own: readonly Copy[],
  dropped: Meant['dropped'],
): string[] {
  const { action, kind } = question;
  const isKept = (copy: Copy) =>
    !dropped.some(({ node, state }) => node === copy.node && state === copy.state);
  const [outsider] = held.length === 0 ? inState(own, 'outside') : [];
  const migrated =
    action === 'register' || action === 'remove' ? inState(own, 'migrated').filter(isKept).length : 0;
  const absent = action === 'register' ? [] : dropped.filter(({ isFinal }) => isFinal);
  const left = action === 'remove' && held.length + dropped.length === 0 ? inState(own, 'left') : [];
  const other =
    action === 'register' || action === 'heartbeat' ? undefined : held.find(({ id }) => id !== question.id);
  const warnings = [
    other && `Several hosts have this ID. The caller's instance is ${JSON.stringify(other.id)}.`,
    outsider &&
      (action === 'register'
        ? `This is a second instance: agent ${JSON.stringify(outsider.node)}, outside the gateway's pool, has the same ID.`
        : `Agent ${JSON.stringify(outsider.node)}, outside the gateway's pool, has this ID.`),
    // The servers do not know which of an agent's services come from its files.
    absent.length > 0 &&
      `These agents are absent. They drop the ${kind} when they return, unless their configuration files define it: ${namesOf(absent)}`,
    migrated > 0 &&
      `The migration from Consul left ${migrated} ${migrated === 1 ? 'copy' : 'copies'} with this ID behind, which this request has not removed. Run "proconsul doctor".`,
    left.length > 0 &&
      `Agents that have left had this ID too. To deregister it there, name one in X-Proconsul-Node: ${namesOf(left)}`,
  ];
  return warnings.filter((text) => typeof text === 'string');
}

function ambiguous(explanation: Explanation, copies: readonly Copy[]): ConsulError {
  const shown = copies.filter(({ isNodeVisible }) => isNodeVisible).map(candidateOf);
  return new Conflict('ambiguous', badRequest(ambiguityRefusal(explanation, shown, copies.length)));
}

function candidateOf({ address, instance, node, state }: Copy): Candidate {
  if (state === 'left') return { node, absence: state, instance: { ...instance, Address: address } };
  return { node, absence: state === 'dead' ? state : undefined, instance };
}

function unavailable(text: string): Refused {
  return { kind: 'refused', error: new ConsulError('refused', 503, text) };
}

/** The servers tell anyone who may read an instance which node has it. */
function namesOf(copies: readonly Copy[]): string {
  return namesText(copies.map(({ node }) => node));
}
