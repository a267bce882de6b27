/** `VirtualAgent.Write`: the leader resolves a gateway's write, and logs it or names the agent that has the instance. */

import { ConsulError, SERVICE_MODIFIED, serviceModified, unknownId } from '../../../shared/errors.ts';
import { agentKey, type Placed } from '../../../shared/http/virtual-agent.ts';
import { identifiedChecks } from '../../../shared/instances/canonical-definition.ts';
import { mayReferToMachine } from '../../../shared/instances/mistakes.ts';
import { newMistakes } from '../../../shared/instances/right-machine.ts';
import { checksOf } from '../../../shared/model/definitions.ts';
import { VIA } from '../../../shared/model/history.ts';
import type { Caller } from '../../acl/caller.ts';
import { prepareCheck } from '../../definitions/prepare.ts';
import { serviceIdOf } from '../../definitions/registration.ts';
import { sidecarIdOf } from '../../definitions/sidecar.ts';
import { virtualAgentWrite } from '../../rpc/endpoints.ts';
import { REJECTED_TOKEN_TAG, SYNC_REFUSED_TAG } from '../../rpc/server-members.ts';
import type { InstanceChange, VirtualOutcome, VirtualWrite } from '../../rpc/virtual-agent-messages.ts';
import { placedService } from '../../state/catalog/floating-records.ts';
import { nameKey } from '../../state/collections/byte-text.ts';
import type { FloatingRecord } from '../../state/records.ts';
import type { Tables } from '../../state/tables.ts';
import { isRefused, resultOf } from '../commands/commands.ts';
import { withoutOtherTokens } from '../floating-hosts.ts';
import { hasTtl } from '../leader/floating/check-tasks.ts';
import type { FloatingCoordinator } from '../leader/floating/coordinator.ts';
import type { Commit, Requester, ServerOperation } from '../local-endpoints.ts';
import { type Applied, type Decision, decided } from './command.ts';
import { copiesOf, type Sources } from './copies.ts';
import {
  definitionOf,
  type Prepared,
  preparationAt,
  prepareChange,
  prepareRegistration,
  type WriteSources,
} from './floating-writes.ts';
import { directionOf, refusalOf } from './outcomes.ts';
import { type Copy, type Question, resolve } from './resolve.ts';

export interface VirtualAgentParts extends Pick<WriteSources, 'agents' | 'context' | 'sidecarPorts'> {
  readonly tables: () => Tables;
  /** @throws ConsulError unless this server leads */
  readonly floating: () => FloatingCoordinator;
  readonly authorize: (name: string, args: unknown, caller: Caller) => void;
  /** Called after a write that may have ended sessions. */
  readonly onApplied: () => void;
}

/** The first heartbeat of any further check finds its agent through the leader. */
const MAX_ANNOUNCED_CHECKS = 8;

export function virtualAgentOperation(parts: VirtualAgentParts): ServerOperation {
  return {
    name: virtualAgentWrite.name,
    needsLeader: true,
    takesKey: true,
    ownershipKeys: ({ change }: VirtualWrite) => {
      const { id, kind } = subjectOfChange(change);
      const serviceId = kind === 'check' ? parts.tables().floatingByCheck.get(nameKey(id))?.id : undefined;
      const claimed = claimsOf(change).map((claim) => `check ${claim.id}`);
      return [`${kind} ${id}`, ...(serviceId ? [`service ${serviceId}`] : []), ...claimed].map((key) =>
        key.toLowerCase(),
      );
    },
    run: (request: VirtualWrite, _, commit: Commit, requester: Requester) =>
      write(parts, request, commit, requester),
  };
}

async function write(
  parts: VirtualAgentParts,
  request: VirtualWrite,
  commit: Commit,
  requester: Requester,
): Promise<VirtualOutcome> {
  const before = placementOf(parts.tables(), request.change);
  let decision: Decision;
  try {
    decision = decide(parts, request, requester);
  } catch (error) {
    if (error instanceof ConsulError && error.code !== 'not-leader' && error.code !== 'no-leader')
      return refusalOf(error);
    throw error;
  }
  if (decision.write === undefined && decision.drops.length === 0) return decision.outcome;
  const applied = await commit(decided(decision));
  if (isRefused(applied) && applied.refused === SERVICE_MODIFIED) return refusalOf(serviceModified());
  // The command's type fixes that of its result.
  const { index, ...outcome } = resultOf(applied) as Applied;
  parts.onApplied();
  if (decision.write === undefined) return outcome;

  const tables = parts.tables();
  const after = before ? tables.floating.get(nameKey(before.id)) : placementOf(tables, request.change);
  const record = after ?? before;
  if (record === undefined) return outcome;
  const placed: Placed = {
    Name: record.node,
    Generation: after?.generation ?? index,
    Checks: ttlChecksOf(before, after),
  };
  if (nameKey(record.node) !== nameKey(request.agent)) return { ...outcome, placed };
  const placement = after && withoutOtherTokens(placedService(tables, after), parts.context, requester.token);
  return { ...outcome, placed, own: { id: record.id, index, ...(placement && { placement }) } };
}

/** Synchronous, so that the decision and its log entry see the same state. @throws ConsulError */
function decide(parts: VirtualAgentParts, request: VirtualWrite, { address, caller }: Requester): Decision {
  const { change, selection } = request;
  const tables = parts.tables();
  const sources: Sources & WriteSources = {
    ...parts,
    tables,
    caller,
    selection,
    nowMs: parts.context.env.clock.nowMs(),
    authorize: ({ name }, args) => parts.authorize(name, args, caller),
    chooseHost: (wanted) =>
      parts.floating().chooseHost(wanted, request.agent, selection.isDirect === true, parts.agents),
  };
  const question = questionOf(sources, change, address);
  const isOfNode = change.kind === 'add-check' && !change.check.ServiceID;
  const resolution = resolve(question, isOfNode ? [] : copiesOf(sources, question));
  if (resolution.kind === 'refused')
    return { drops: [], outcome: refusalOf(resolution.error, [], resolution.isBrief) };

  const { agents, dropped, floating } = resolution;
  const warnings = [...resolution.warnings];
  const drops = dropped.map(({ isFinal, node }) => ({ node, kind: question.kind, id: question.id, isFinal }));
  if (isOfNode || agents.length > 0)
    return { drops, outcome: { direction: directionOf(tables, question, resolution), warnings } };
  if (floating !== undefined && learnsOnlyByRequest(parts, request, floating))
    return { drops: [], outcome: { direction: directionOf(tables, question, resolution), warnings: [] } };

  let prepared: Prepared;
  if (change.kind === 'register') prepared = prepareRegistration(sources, request, change);
  else if (floating !== undefined) prepared = prepareChange(sources, change, floating);
  else if (question.action === 'remove' && drops.length > 0 && !('cas' in change))
    prepared = { write: undefined, warnings: [] };
  else return { drops: [], outcome: refusalOf(unknownError(sources, change, question), warnings) };
  const mistakes =
    change.kind === 'register' && change.isRestored
      ? mistakesIn(sources, change).map(({ Text }) => Text)
      : [];
  const outcome = { warnings: [...prepared.warnings, ...mistakes, ...warnings] };
  return { ...(prepared.write && { write: prepared.write }), drops, outcome };
}

function questionOf(sources: Sources & WriteSources, change: InstanceChange, address: string): Question {
  // The selection is of the caller's instance, but a check ID is taken on any agent.
  const { pool, isDirect } = sources.selection;
  const anywhere = { ...sources, selection: { ...(pool && { pool }) } };
  const claims = (isDirect ? [] : claimsOf(change)).map((claim) => ({
    ...claim,
    holders: copiesOf(anywhere, { action: 'register', kind: 'check', id: claim.id }),
  }));
  const question = {
    ...subjectOfChange(change),
    caller: address.split(VIA)[0] ?? '',
    nowMs: sources.nowMs,
    claims,
  };
  if (change.kind !== 'register') return question;
  const { Address = '', ID, Name, Port = 0 } = change.definition;
  const mistakes = change.isRestored ? [] : mistakesIn(sources, change);
  const isChosen = ID !== undefined || change.cas !== undefined;
  return { ...question, registration: { ID: question.id, Service: Name, Address, Port, isChosen, mistakes } };
}

function mistakesIn({ agents, tables }: WriteSources, { definition }: InstanceChange & { kind: 'register' }) {
  // Listing a large cluster's members would cost more than the registration.
  if (!mayReferToMachine(definition)) return [];
  const stored = tables.floating.get(nameKey(serviceIdOf(definition)));
  return newMistakes(definition, stored && definitionOf(tables, stored), agents.machines());
}

function subjectOfChange(change: InstanceChange): Pick<Question, 'action' | 'id' | 'kind'> {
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

function claimsOf(change: InstanceChange): { id: string; serviceId: string }[] {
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

/** An agent without a valid token of its own cannot read its placements. It learns of a change by passing it on. */
function learnsOnlyByRequest(
  { agents, floating }: VirtualAgentParts,
  request: VirtualWrite,
  { node }: Copy,
): boolean {
  const { isDirect, unreachable } = request.selection;
  if (isDirect || nameKey(node) === nameKey(request.agent) || unreachable?.includes(agentKey(node)))
    return false;
  const { status, tags = {} } = agents.get(node) ?? {};
  return (
    status === 'alive' &&
    (SYNC_REFUSED_TAG in tags || REJECTED_TOKEN_TAG in tags) &&
    !floating().isPolling(node)
  );
}

/** An agent's response to a request about an ID that it lacks. */
function unknownError(sources: WriteSources, change: InstanceChange, { id, kind }: Question): ConsulError {
  if (change.kind === 'add-check') prepareCheck(change.check, 'api', preparationAt(sources, undefined));
  return change.kind === 'deregister' && change.cas !== undefined ? serviceModified() : unknownId(kind, id);
}

function placementOf(tables: Tables, change: InstanceChange): FloatingRecord | undefined {
  const { id, kind } = subjectOfChange(change);
  return (kind === 'service' ? tables.floatingByService : tables.floatingByCheck).get(nameKey(id));
}

function ttlChecksOf(...records: readonly (FloatingRecord | undefined)[]): string[] {
  const checks = records.flatMap((record) => record?.parts.flatMap((part) => part.checks) ?? []);
  const ids = checks.flatMap(({ check, definition }) => (hasTtl(definition) ? check.CheckID : []));
  return [...new Set(ids)].slice(0, MAX_ANNOUNCED_CHECKS);
}
