/** Puts a write into the form in which it is resolved. */

import { identifiedChecks } from '../../../shared/instances/canonical-definition.ts';
import { mayReferToMachine } from '../../../shared/instances/mistakes.ts';
import { atImpliedAddress, newMistakes } from '../../../shared/instances/right-machine.ts';
import { checksOf } from '../../../shared/model/definitions.ts';
import type { Mistake } from '../../../shared/model/instance-definition.ts';
import { serviceIdOf } from '../../definitions/registration.ts';
import { sidecarIdOf } from '../../definitions/sidecar.ts';
import type { InstanceChange } from '../../rpc/virtual-agent-messages.ts';
import { impliedAddressOf } from '../../state/catalog/implied-address.ts';
import { nameKey } from '../../state/collections/byte-text.ts';
import type { Tables } from '../../state/tables.ts';
import { copiesOf, questionAbout, type Sources } from './copies.ts';
import { definitionOf, type WriteSources } from './floating-writes.ts';
import type { Question } from './question.ts';

/** A registration that was accepted without an address still means the same machine after a move. */
export function asMeant(tables: Tables, change: InstanceChange): InstanceChange {
  if (change.kind !== 'register' || change.definition.Address) return change;
  const stored = tables.floating.get(nameKey(serviceIdOf(change.definition)));
  if (stored === undefined || stored.parts[0]?.service.Service !== change.definition.Name) return change;
  return { ...change, definition: atImpliedAddress(change.definition, impliedAddressOf(stored)) };
}

export function questionOf(
  sources: Sources & WriteSources,
  change: InstanceChange,
  address: string,
): Question {
  const hasRead =
    ('cas' in change && change.cas !== undefined) || (change.kind === 'register' && change.isRestored);
  const question = questionAbout(sources, subjectOfChange(change), address, hasRead);
  const { Address = '', ID, Meta, Name = '', Port = 0 } = change.kind === 'register' ? change.definition : {};
  // The selection is of the caller's instance, but a check ID is taken on any agent.
  const { pool, isDirect } = sources.selection;
  const anywhere = { ...sources, selection: { ...(pool && { pool }) } };
  const claims = (isDirect ? [] : claimsOf(change)).map((claim) => ({
    ...claim,
    holders: copiesOf(
      anywhere,
      { action: 'register', kind: 'check', id: claim.id, isExact: false },
      { suffixes: [claim.serviceId, Address || question.caller] },
    ),
  }));
  if (change.kind !== 'register') return { ...question, claims };
  const mistakes = change.isRestored ? [] : mistakesIn(sources, change);
  const registration = {
    ID: question.id,
    Service: Name,
    Address,
    Port,
    isIdOmitted: ID === undefined,
    isFromSpring: Meta?.secure === 'true' || Meta?.secure === 'false',
    mistakes,
  };
  return { ...question, claims, registration };
}

export function mistakesIn(
  { agents, tables }: WriteSources,
  { definition }: InstanceChange & { kind: 'register' },
): Mistake[] {
  // Listing a large cluster's members would cost more than the registration.
  if (!mayReferToMachine(definition)) return [];
  const stored = tables.floating.get(nameKey(serviceIdOf(definition)));
  return newMistakes(definition, stored && definitionOf(tables, stored), agents.machines());
}

export function subjectOfChange(change: InstanceChange): Pick<Question, 'action' | 'id' | 'kind'> {
  switch (change.kind) {
    case 'register':
      return { action: 'register', kind: 'service', id: serviceIdOf(change.definition) };
    case 'patch':
      return { action: 'patch', kind: 'service', id: change.update.id };
    case 'deregister':
      return { action: 'remove', kind: 'service', id: change.id };
    case 'maintenance':
      return { action: 'change', kind: 'service', id: change.id };
    case 'add-check':
      return { action: 'change', kind: 'service', id: change.check.ServiceID ?? '' };
    case 'remove-check':
      return { action: 'remove', kind: 'check', id: change.id };
  }
}

export function claimsOf(change: InstanceChange): { id: string; serviceId: string }[] {
  if (change.kind === 'add-check') {
    const { CheckID, Name = '', ServiceID = '' } = change.check;
    return [{ id: CheckID ?? Name, serviceId: ServiceID }];
  }
  if (change.kind !== 'register') return [];
  const { definition } = change;
  const serviceId = serviceIdOf(definition);
  return [
    ...identifiedChecks(definition).map(({ CheckID }) => ({ id: CheckID, serviceId })),
    ...checksOf(definition.Connect?.SidecarService ?? {}).flatMap(({ CheckID }) =>
      CheckID ? { id: CheckID, serviceId: sidecarIdOf(serviceId) } : [],
    ),
  ];
}
