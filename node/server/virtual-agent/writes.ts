/** `VirtualAgent.Write`: the leader resolves a gateway's write, and logs it or names the agent that has the instance. */

import { ConsulError, SERVICE_MODIFIED, serviceModified, unknownId } from '../../../shared/errors.ts';
import { agentKey, type Placed } from '../../../shared/http/virtual-agent.ts';
import { itemKey } from '../../../shared/model/final-removals.ts';
import { type Caller, has, writing } from '../../acl/caller.ts';
import { prepareCheck } from '../../definitions/prepare.ts';
import { virtualAgentWrite } from '../../rpc/endpoints.ts';
import { REJECTED_TOKEN_TAG, SYNC_REFUSED_TAG } from '../../rpc/server-members.ts';
import type { InstanceChange, VirtualOutcome, VirtualWrite } from '../../rpc/virtual-agent-messages.ts';
import { placedService } from '../../state/catalog/floating-records.ts';
import { nameKey } from '../../state/collections/byte-text.ts';
import type { FloatingRecord } from '../../state/records.ts';
import type { Tables } from '../../state/tables.ts';
import { formerOrigin } from '../../state/undo/capture.ts';
import { isRefused, resultOf } from '../commands/commands.ts';
import { withoutOtherTokens } from '../floating-hosts.ts';
import type { Requester } from '../handlers.ts';
import { hasTtl } from '../leader/floating/check-tasks.ts';
import type { FloatingCoordinator } from '../leader/floating/coordinator.ts';
import type { Commit, ServerOperation } from '../local-endpoints.ts';
import { type Applied, type Decision, decided, type FloatingWrite } from './command.ts';
import type { ConflictLog } from './conflict-log.ts';
import { copiesFor, type Sources } from './copies.ts';
import {
  type Prepared,
  preparationAt,
  prepareChange,
  prepareRegistration,
  type WriteSources,
} from './floating-writes.ts';
import { type Incident, incidentOf } from './incidents.ts';
import { registeredId } from './logged-registration.ts';
import { directionOf, refusalOf } from './outcomes.ts';
import type { Copy, Question } from './question.ts';
import { resolve } from './resolve.ts';
import { withStoredIds } from './stored-ids.ts';
import { asMeant, claimsOf, mistakesIn, questionOf, subjectOfChange } from './write-question.ts';

export interface VirtualAgentParts extends Pick<WriteSources, 'agents' | 'context' | 'sidecarPorts'> {
  readonly tables: () => Tables;
  readonly conflicts: ConflictLog;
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
      // A derived ID waits for the one that it shares.
      return [`${kind} ${id}`, ...(serviceId ? [`service ${serviceId}`] : []), ...claimed].map((key) =>
        key.toLowerCase().replace(/@.*/s, ''),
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
  let decision: Decision;
  try {
    const incidents: Incident[] = [];
    decision = decide(parts, request, requester, (incident) => incidents.push(incident));
    // An invalid registration has replaced nothing.
    for (const incident of incidents) parts.conflicts.add(incident);
  } catch (error) {
    if (error instanceof ConsulError && error.code !== 'not-leader' && error.code !== 'no-leader')
      return refusalOf(error);
    throw error;
  }
  if (decision.write === undefined && decision.drops.length === 0) return decision.outcome;
  const serviceKey = nameKey(serviceIdIn(decision.write));
  const before = parts.tables().floatingByService.get(serviceKey);
  const applied = await commit(decided(decision));
  if (isRefused(applied) && applied.refused === SERVICE_MODIFIED) return refusalOf(serviceModified());
  // The command's type fixes that of its result.
  const { index, ...outcome } = resultOf(applied) as Applied;
  parts.onApplied();
  if (decision.write === undefined) return outcome;

  const tables = parts.tables();
  const after = before ? tables.floating.get(nameKey(before.id)) : tables.floatingByService.get(serviceKey);
  const record = after ?? before;
  if (record === undefined) return outcome;
  const placed: Placed = {
    Name: record.node,
    Generation: after?.generation ?? index,
    ...routesOf(before, after),
  };
  if (nameKey(record.node) !== nameKey(request.agent)) return { ...outcome, placed };
  const placement = after && withoutOtherTokens(placedService(tables, after), parts.context, requester.token);
  return { ...outcome, placed, own: { id: record.id, index, ...(placement && { placement }) } };
}

/** Synchronous, so that the decision and its log entry see the same state. @throws ConsulError */
function decide(
  parts: VirtualAgentParts,
  request: VirtualWrite,
  { address, caller }: Requester,
  report: (incident: Incident) => void,
): Decision {
  const { selection } = request;
  const tables = parts.tables();
  const change = asMeant(tables, request.change);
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
  const copies = isOfNode ? [] : copiesFor(sources, question);
  const resolution = resolve(question, copies);
  const incident = incidentOf(sources, question, copies, resolution);
  if (incident !== undefined) report(incident);
  if (resolution.kind === 'refused')
    return { drops: [], outcome: refusalOf(resolution.error, [], resolution.isBrief) };

  const { agents, dropped, floating } = resolution;
  const warnings = [...resolution.warnings];
  const drops = dropped.map(({ id, isFinal, node }) => ({ node, kind: question.kind, id, isFinal }));
  if (isOfNode || agents.length > 0)
    return { drops, outcome: { direction: directionOf(tables, question, resolution), warnings } };
  if (floating !== undefined && learnsOnlyByRequest(parts, request, floating))
    return { drops: [], outcome: { direction: directionOf(tables, question, resolution), warnings: [] } };

  const { change: stored, sharing, storedId, origin } = withStoredIds(sources, change, question, resolution);
  let prepared: Prepared;
  if (stored.kind === 'register') {
    // An undo gives the instance back to its host.
    const former =
      stored.isRestored && floating === undefined ? formerOrigin(tables, resolution.id) : undefined;
    prepared = prepareRegistration(sources, request, stored, former ?? origin);
  } else if (floating !== undefined) prepared = prepareChange(sources, stored, floating);
  else if (question.action === 'remove' && drops.length > 0 && !('cas' in change))
    prepared = { write: undefined, warnings: [] };
  else return { drops: [], outcome: refusalOf(unknownError(sources, change, question), warnings) };
  const mistakes =
    stored.kind === 'register' && stored.isRestored
      ? mistakesIn(sources, stored).map(({ Text }) => Text)
      : [];
  const outcome = {
    warnings: [...prepared.warnings, ...mistakes, ...warnings, ...sharing.warnings],
    ...(storedId && { storedId }),
  };
  const { retired } = sharing;
  // The mark changes another placement as a whole, which may have a sidecar that is not the caller's.
  const shared = sharing.shared.filter(({ serviceId }) =>
    (tables.floatingByService.get(nameKey(serviceId))?.parts ?? []).every(({ service }) =>
      has(caller, writing('service', service.Service)),
    ),
  );
  return {
    ...(prepared.write && { write: prepared.write }),
    drops,
    outcome,
    ...(retired.length > 0 && { retired }),
    ...(shared.length > 0 && { shared }),
  };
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

function serviceIdIn(write: FloatingWrite | undefined): string {
  if (write?.kind === 'register') return registeredId(write.registration);
  if (write?.kind === 'checks') return write.wanted.id;
  return (write?.kind === 'patch' ? write.update.id : write?.request.id) ?? '';
}

function routesOf(...records: readonly (FloatingRecord | undefined)[]): Pick<Placed, 'Checks' | 'Shared'> {
  const [Checks, Shared]: [string[], string[]] = [[], []];
  const announce = (ids: string[], id: string) => {
    if (ids.length < MAX_ANNOUNCED_CHECKS && !ids.includes(id)) ids.push(id);
  };
  const prefix = itemKey('check', '');
  for (const record of records) {
    for (const { checks } of record?.parts ?? [])
      for (const { check, definition } of checks) if (hasTtl(definition)) announce(Checks, check.CheckID);
    for (const item of record?.origin?.sharedIds ?? [])
      if (item.startsWith(prefix)) announce(Shared, item.slice(prefix.length));
  }
  return Shared.length > 0 ? { Checks, Shared } : { Checks };
}
