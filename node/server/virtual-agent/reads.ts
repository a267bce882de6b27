/** The virtual agent's reads that need gossip or the leader's memory. */

import { unknownId } from '../../../shared/errors.ts';
import { type Caller, has, reading } from '../../acl/caller.ts';
import {
  virtualAgentConflicts,
  virtualAgentLocate,
  virtualAgentOutputs,
  virtualAgentOwners,
} from '../../rpc/endpoints.ts';
import { SYNC_REFUSED_TAG, SYNC_STALLED_TAG } from '../../rpc/server-members.ts';
import type { VirtualLookup, VirtualOutcome } from '../../rpc/virtual-agent-messages.ts';
import { placedHere } from '../../state/catalog/floating-records.ts';
import { compoundKey, keysUnder, nameKey } from '../../state/collections/byte-text.ts';
import { LEADER_ONLY, type LiveRead, live } from '../local-endpoints.ts';
import { copiesFor, questionAbout } from './copies.ts';
import { incidentOf } from './incidents.ts';
import { directionOf, refusalOf } from './outcomes.ts';
import { resolve } from './resolve.ts';
import type { VirtualAgentParts } from './writes.ts';

const IGNORED = "The heartbeat was ignored, because another host's instance has replaced this host's.";

/** Any server responds to a stale read of the first two. */
export function virtualAgentReads(parts: VirtualAgentParts): LiveRead[] {
  return [
    live(virtualAgentLocate, LEADER_ONLY, (lookup, caller) => locate(parts, lookup, caller)),
    live(virtualAgentOwners, LEADER_ONLY, ({ id }, caller) => owners(parts, id, caller)),
    live(virtualAgentConflicts, LEADER_ONLY, (_, caller) => parts.conflicts.repeated(caller)),
    live(virtualAgentOutputs, LEADER_ONLY, (_, caller) =>
      parts
        .floating()
        .outputs.list()
        .filter(({ service }) => has(caller, reading('service', service))),
    ),
  ];
}

function locate(
  { agents, conflicts, context, tables: current }: VirtualAgentParts,
  lookup: VirtualLookup,
  caller: Caller,
): VirtualOutcome {
  const [tables, nowMs] = [current(), context.env.clock.nowMs()];
  const sources = { agents, caller, nowMs, selection: lookup.selection, tables };
  const question = questionAbout(sources, lookup, lookup.caller, false);
  const copies = copiesFor(sources, question);
  const resolution = resolve(question, copies);
  const incident = incidentOf(sources, question, copies, resolution);
  if (incident !== undefined) conflicts.add(incident);
  if (resolution.kind === 'refused') return refusalOf(resolution.error, [], resolution.isBrief);
  if (resolution.isIgnored) return { warnings: [IGNORED] };
  const direction = directionOf(tables, lookup, resolution);
  if (direction.Agents.length === 0) return refusalOf(unknownId(lookup.kind, lookup.id), resolution.warnings);
  return { direction, warnings: [...resolution.warnings] };
}

/** The live agents that have an own service that the caller may read, and those whose services the catalog may lack. */
function owners({ agents, tables: current }: VirtualAgentParts, id: string, caller: Caller): string[] {
  const tables = current();
  const key = nameKey(id);
  const entries =
    id === ''
      ? tables.instances.values()
      : tables.nodesByServiceId
          .values(keysUnder(key))
          .flatMap((node) => tables.instances.get(compoundKey(node, key)) ?? []);
  const nodeKeys = new Set<string>();
  for (const { nodeKey, service } of entries) {
    const isOwn = service.ID !== 'consul' && placedHere(tables, nodeKey, service.ID) === undefined;
    if (isOwn && !nodeKeys.has(nodeKey) && has(caller, reading('service', service.Service)))
      nodeKeys.add(nodeKey);
  }
  const unsynced =
    id === '' ? agents.all().filter(({ tags }) => SYNC_REFUSED_TAG in tags || SYNC_STALLED_TAG in tags) : [];
  const members = new Set([
    ...[...nodeKeys].flatMap((node) => agents.get(tables.nodes.get(node)?.node.Node ?? '') ?? []),
    ...unsynced,
  ]);
  return [...members].flatMap(({ name, status }) =>
    status === 'alive' && has(caller, reading('node', name)) ? name : [],
  );
}
