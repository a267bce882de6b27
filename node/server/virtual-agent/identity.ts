/**
 * Which instance an ID means, when hosts share it. A chosen ID names one instance. A default ID belongs to its host, so a
 * second host's instance is stored under a derived ID, and a request means the caller's. Pure.
 */

import { badRequest, type ConsulError, notFound } from '../../../shared/errors.ts';
import { MAX_NAMED, subjectOf } from '../../../shared/http/virtual-agent.ts';
import { NOTHING_CHANGED } from '../../../shared/http/write-outcome.ts';
import { ambiguityText } from '../../../shared/instances/ambiguous-writes.ts';
import { machineAt } from '../../../shared/instances/machine-checks.ts';
import { isOtherHost } from '../../../shared/instances/mistakes.ts';
import { type ItemKind, itemKey } from '../../../shared/model/final-removals.ts';
import type { Origin } from '../../state/records.ts';
import {
  type Claim,
  Conflict,
  type Copy,
  inState,
  isAnyHost,
  isSameInstance,
  type Question,
  type Registration,
} from './question.ts';

export interface Identity {
  /** The stored ID. */
  readonly id: string;
  /** The caller's copies that the request is about. */
  readonly copies: readonly Copy[];
  /** A registration replaces whatever has the ID, and not only its own host's instance. */
  readonly isChosen?: boolean;
  /** The floating services with other stored IDs that a registration replaces. */
  readonly retired?: readonly Copy[];
  /** The other hosts' instances that stay beside a registered one. */
  readonly namesakes?: readonly Copy[];
  /** The heartbeat is a predecessor's, and says nothing about the instance. */
  readonly isIgnored?: boolean;
}

/** A host's shutdown hooks run within this time. */
const SHUTDOWN_MS = 10 * 60_000;
/** Covers the instances that replace each other in one rolling deployment. */
const MAX_PREDECESSORS = 8;
const PRESENT = ['floating', 'live', 'unreachable', 'dead'] as const;

/** Precedes the number in a derived ID. No address contains it, and URLs need not escape it. */
export const NUMBER_MARK = '~';

export function derivedId(id: string, suffix: string): string {
  return `${id}@${machineAt(suffix) ?? suffix}`;
}

/**
 * @param own the copies that the caller may use
 * @param foreign those that it may not
 * @param absent the departed agents' copies that still count
 */
export function identify(
  question: Question,
  own: readonly Copy[],
  foreign: readonly Copy[],
  absent: readonly Copy[],
): Identity | ConsulError {
  const { action, id, isExact, registration } = question;
  if (isExact) return { id, copies: own, isChosen: true };
  if (registration !== undefined)
    return registered(question, registration, own, [...inState(foreign, ...PRESENT), ...absent]);

  const present =
    action === 'heartbeat'
      ? inState(own, 'floating', 'live', 'unreachable')
      : [...inState(own, ...PRESENT), ...absent];
  const isShared = present.some((copy) => shares(copy, question));
  const fitting = callersOf(question, present, isShared);
  const [newest] = fitting.toSorted((a, b) => (b.origin?.index ?? 0) - (a.origin?.index ?? 0));
  const isOne = fitting.every(
    (copy) => copy === newest || (newest?.id === copy.id && isSameInstance(copy, newest)),
  );
  if (newest !== undefined && (isOne || (isShared && (action === 'heartbeat' || action === 'read'))))
    return fromPredecessor(question, newest) ?? { id: newest.id, copies: copiesLike(newest, own) };
  if (isShared && action !== 'read')
    return fitting.length > 0 ? severalFit(question, fitting) : noneFits(question, present);
  if (action === 'heartbeat' && fitting.length === 0) {
    const unserved = callersOf(question, [...inState(own, 'dead', 'outside'), ...absent], false);
    // The caller's own check is out of reach, and the remaining one is another host's unless it has registered that.
    if (unserved.length > 0 && callersOf(question, present, true).length === 0)
      return { id, copies: unserved };
  }
  const copies = isShared ? own.filter((copy) => copy.id === id) : own;
  const [only] = inState(copies, 'floating');
  return (only && fromPredecessor(question, only)) ?? { id: only?.id ?? id, copies };
}

/**
 * The instances at the caller's address, and those that it has registered. A host's heartbeat is for its own.
 *
 * @param isShared otherwise any other instance is an agent's own, which the same caller may have registered
 */
function callersOf({ action, caller }: Question, copies: readonly Copy[], isShared: boolean): Copy[] {
  const machine = isAnyHost(caller) ? undefined : machineAt(caller);
  const isThere = ({ address }: Copy) => machine !== undefined && machineAt(address) === machine;
  if (action === 'heartbeat' && copies.some(isThere)) return copies.filter(isThere);
  return copies.filter(
    (copy) => isThere(copy) || (isShared && caller !== '' && copy.origin?.caller === caller),
  );
}

/** The caller's address leaves no doubt about whose a departed agent's copy is. */
function copiesLike(meant: Copy, own: readonly Copy[]): Copy[] {
  return own
    .filter(
      (copy) =>
        copy === meant ||
        (copy.id === meant.id &&
          (copy.state === 'outside' || copy.state === 'migrated' || isSameInstance(copy, meant))),
    )
    .map((copy) => (copy.departure ? { ...copy, departure: { ...copy.departure, isShared: false } } : copy));
}

/** @param untouchable other teams' copies, and those that a departed agent may bring back */
function registered(
  question: Question,
  registration: Registration,
  own: readonly Copy[],
  untouchable: readonly Copy[],
): Identity {
  const { caller, id } = question;
  const { Address } = registration;
  const present = inState(own, ...PRESENT);
  const isHere = ({ address }: Copy) => address !== '' && Address !== '' && !isOtherHost(address, Address);
  const plain = own.filter((copy) => copy.id === id);
  const here = present.filter(isHere);
  const others = (meant: readonly Copy[]) => present.filter((copy) => !meant.includes(copy));

  const isOwnId =
    hasDefaultForm(registration) && plain.some(({ origin }) => caller !== '' && origin?.caller === caller);
  const isDefault =
    Address !== '' && (registration.isIdOmitted || (hasDefaultForm(registration) && !isOwnId));
  if (!isDefault) {
    const retired = here.filter((copy) => copy.id !== id);
    const namesakes = others(retired).filter((copy) => copy.id !== id);
    return { id, copies: plain, retired, namesakes, isChosen: !registration.isIdOmitted };
  }
  const [same] = here;
  // An unavailable agent's instance becomes floating, and must not take the ID of another host's floating service.
  const isTaken =
    inState(here, 'floating', 'live').length === 0 &&
    inState([...present, ...untouchable], 'floating').some((copy) => copy.id === same?.id);
  if (same !== undefined && !isTaken)
    return { id: same.id, copies: own.filter((copy) => copy.id === same.id && isHere(copy)) };

  const replaceable = present.filter(({ address, hasCheck }) => !hasCheck || isAnyHost(address));
  const [first] = replaceable;
  const isOnlyOne =
    replaceable.length === present.length &&
    replaceable.every((copy) => copy.id === id && (copy === first || isSameInstance(copy, first ?? copy)));
  if (isOnlyOne && untouchable.every((copy) => copy.state === 'left' && isHere(copy)))
    return { id, copies: plain, isChosen: present.length > 0 };
  const replaced = inState(replaceable, 'floating');
  const namesakes = others(replaced);
  const stored = freeId(derivedId(id, Address), [...namesakes, ...untouchable]);
  return {
    id: stored,
    copies: [
      ...replaced.filter((copy) => copy.id === stored),
      ...here,
      ...inState(own, 'left').filter(isHere),
    ],
    retired: replaced.filter((copy) => copy.id !== stored),
    namesakes,
  };
}

/** An instance keeps its derived ID when an edit changes its address, so the next one at that address gets a number. */
function freeId(derived: string, staying: readonly Copy[]): string {
  const taken = new Set(staying.map(({ id }) => id.toLowerCase()));
  let id = derived;
  for (let number = 2; taken.has(id.toLowerCase()); number++) id = `${derived}${NUMBER_MARK}${number}`;
  return id;
}

/** The name and the port. Spring has the configured port there, which may be 0 or missing. */
function hasDefaultForm({ ID, isFromSpring, Port, Service }: Registration): boolean {
  if (isFromSpring && ID.replace(/-\d+(?=(?:-management)?$)/, '') === Service) return true;
  return ['-', ':', '_'].some((separator) => ID === `${Service}${separator}${Port}`);
}

/**
 * The ID under which a floating service stores a check.
 *
 * @param suffix what distinguishes the service: the address in its derived ID, or else its ID
 */
export function storedCheckId({ holders, id }: Claim, serviceId: string, suffix: string): string {
  const present = inState(holders, ...PRESENT);
  const own = present.find(({ instance }) => instance.ID.toLowerCase() === serviceId.toLowerCase());
  return own?.id ?? (present.length > 0 || suffix !== serviceId ? derivedId(id, suffix) : id);
}

/** The hosts whose shutdown hooks may still come for the ID, after this registration has replaced these copies. */
export function predecessorsAfter(
  { caller, nowMs, registration }: Question,
  replaced: readonly Copy[],
): NonNullable<Origin['predecessors']> {
  const address = registration?.Address ?? '';
  const untilMs = Math.floor(nowMs + SHUTDOWN_MS);
  const all = replaced.flatMap((copy) => [
    ...(copy.origin?.predecessors ?? []),
    // A host name cannot be compared with a caller's address.
    ...(isOtherHost(copy.address, address)
      ? [{ address: machineAt(copy.address) ?? copy.origin?.caller ?? '', untilMs }]
      : []),
  ]);
  const counts = (each: (typeof all)[number]) =>
    each.untilMs > nowMs &&
    !isAnyHost(each.address) &&
    each.address !== caller &&
    each.address !== machineAt(address);
  return all.filter(counts).slice(-MAX_PREDECESSORS);
}

/** A predecessor that still runs gets the 404 on which it registers again, once its successor has failed. */
function fromPredecessor(
  question: Question,
  { hasFailed, id, origin }: Copy,
): Identity | ConsulError | undefined {
  const { action, caller, kind, nowMs } = question;
  if (!origin?.predecessors?.some(({ address, untilMs }) => address === caller && nowMs < untilMs))
    return undefined;
  if (action === 'heartbeat' && kind === 'check') return { id, copies: [], isIgnored: !hasFailed };
  if (action !== 'remove' && action !== 'change') return undefined;
  return new Conflict(
    'late-hook',
    notFound(
      `The ${subjectOf(question)} of this host has been replaced by another host's. ${NOTHING_CHANGED} To change the new one, send the request from another address, or after 10 minutes.`,
    ),
  );
}

export function shares(
  { origin }: Pick<Copy, 'origin'>,
  { id, kind }: { readonly id: string; readonly kind: ItemKind },
): boolean {
  return origin?.sharedIds?.includes(itemKey(kind, id)) === true;
}

function severalFit(question: Question, copies: readonly Copy[]): ConsulError {
  const problem = `this caller has several instances with the ${question.kind} ID ${JSON.stringify(question.id)}`;
  return new Conflict(
    'ambiguous',
    badRequest(`${ambiguityText({ problem, remedy: storedIds(question, copies) })} ${NOTHING_CHANGED}`),
  );
}

/** Clients register again after a 404, and recognize it by its first words. */
function noneFits(question: Question, copies: readonly Copy[]): ConsulError {
  const { id, kind } = question;
  return new Conflict(
    'no-fit',
    notFound(
      `Unknown ${kind} ID ${JSON.stringify(id)}. Several hosts have used it, and none of their instances is this caller's. ${storedIds(question, copies)}`,
    ),
  );
}

/** The first host's instance has the ID itself, and answers to its derived form too. */
function storedIds({ id }: Question, copies: readonly Copy[]): string {
  const names = copies.slice(0, MAX_NAMED).map((copy) => {
    if (copy.state !== 'floating')
      return `${JSON.stringify(id)} with X-Proconsul-Node: ${copy.isNodeVisible ? copy.node : 'NAME'}`;
    return JSON.stringify(copy.id === id ? derivedId(id, copy.address || copy.instance.ID) : copy.id);
  });
  return `Use the ID under which the instance is stored: ${names.join(', ')}${copies.length > names.length ? ' and others' : ''}.`;
}
