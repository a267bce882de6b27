/** `Floating.*`: cluster-scoped services that are assigned to one agent at a time. */

import { ANY_KEY, extendedKeys, META_KEYS_LEVEL } from '../../../shared/catalog/meta-keys.ts';
import { instanceMetaProblem } from '../../../shared/catalog/metadata.ts';
import { badRequest, refused } from '../../../shared/errors.ts';
import type { RegisterRequest } from '../../../shared/model/catalog.ts';
import { DEREGISTERED, itemKey } from '../../../shared/model/final-removals.ts';
import {
  CLAIM_REFUSED,
  type FloatingCheck,
  type FloatingCheckChange,
  type FloatingDeregistration,
  type FloatingMove,
  type FloatingPart,
  type FloatingRegistration,
  type FloatingResults,
  NODE_RESERVED,
} from '../../../shared/model/floating.ts';
import { SERVICE_MAINTENANCE_PREFIX } from '../../../shared/model/instance-state.ts';
import type { ServiceUpdate } from '../../../shared/model/service-patch.ts';
import {
  catalogDefinitions,
  catalogHolders,
  floatingAliased,
  floatingAssign,
  floatingChanges,
  floatingChecks,
  floatingDeregister,
  floatingGet,
  floatingHostBound,
  floatingInventory,
  floatingList,
  floatingOnNode,
  floatingPatch,
  floatingRegister,
  floatingResults,
} from '../../rpc/endpoints.ts';
import { isRemovedAt } from '../../state/catalog/absent-items.ts';
import { isBulkCheckChange } from '../../state/catalog/catalog-writes.ts';
import { CRITICAL } from '../../state/catalog/checks.ts';
import {
  floatingPlaces,
  floatingService,
  holders,
  placedOn,
  placedPart,
  placedServices,
  placementChanges,
} from '../../state/catalog/floating-records.ts';
import { instanceDefinitions } from '../../state/catalog/instance-definitions.ts';
import {
  requireInstanceFits,
  requireShortName,
  type SizedInstance,
} from '../../state/catalog/instance-size.ts';
import { nodeInventory } from '../../state/catalog/node-inventory.ts';
import { requireValidUpdate, updatedService } from '../../state/catalog/service-update.ts';
import { BULK_THRESHOLD } from '../../state/change.ts';
import { clusterLevel } from '../../state/cluster-level.ts';
import { nameKey } from '../../state/collections/byte-text.ts';
import { aliasedInstances } from '../../state/floating/aliased-instances.ts';
import {
  assignFloating,
  changeFloatingChecks,
  deregisterFloating,
  isOrphanOffer,
  patchFloating,
  registerFloating,
  storeResults,
} from '../../state/floating/floating.ts';
import { hostBoundServices } from '../../state/floating/host-bound.ts';
import type { Tables } from '../../state/tables.ts';
import { logCommand } from '../commands/commands.ts';
import { mayHost, withoutOtherTokens, withoutStoredTokens } from '../floating-hosts.ts';
import type { HandlerContext } from '../handlers.ts';
import { floatingAdmission } from '../meta-key-admission.ts';
import { requireNoCopy } from '../own-service-copies.ts';
import { checkNodeId, namedService } from './catalog.ts';
import { readFromTables, writeByCommand } from './define.ts';

/** Maximum moves per command, which bounds the log entry's size. */
export const MAX_MOVES = 256;

const registered = logCommand(
  'floating-register',
  (change, { registration }: { registration: FloatingRegistration; nowMs: number }) =>
    // Earlier leaders logged a sidecar's extended keys, and left it to the state machine to refuse them.
    registerFloating(
      { ...change, admitsMetaKeys: clusterLevel(change.tables) >= META_KEYS_LEVEL },
      registration,
    ),
);
const checksChanged = logCommand(
  'floating-checks',
  (change, { wanted }: { wanted: FloatingCheckChange; nowMs: number }) =>
    changeFloatingChecks(change, wanted),
);
const patched = logCommand('floating-patch', (change, { update }: { update: ServiceUpdate; nowMs: number }) =>
  patchFloating(change, update),
);
const resultsReported = logCommand(
  'floating-results',
  (change, reported: FloatingResults) => storeResults(change, reported),
  (tables, { node, results }) =>
    results.some(({ checkId: CheckID, serviceId: ServiceID, status }) =>
      isBulkCheckChange(tables, nameKey(node), { CheckID, ServiceID }, status === CRITICAL),
    ),
);
const assigned = logCommand(
  'floating-assign',
  (change, { moves }: { moves: readonly FloatingMove[]; nowMs: number }) => assignFloating(change, moves),
);
const deregistered = logCommand(
  'floating-deregister',
  (change, { request }: { request: FloatingDeregistration; nowMs: number }) =>
    deregisterFloating(
      { ...change, mayBeAutomatic: request.generation !== 0 && !request.isRequested },
      request,
    ),
);

export const floatingHandlers = [
  readFromTables(floatingOnNode, (tables, { node }) => placedOn(tables, node)),
  readFromTables(floatingChanges, (tables, { node, since }) => placementChanges(tables, node, since)),
  readFromTables(floatingInventory, (tables, { node }) => nodeInventory(tables, node)),
  readFromTables(floatingGet, (tables, { node, ids }) => {
    const result = placedServices(tables, node, ids);
    return { ...result, value: result.value.map(withoutStoredTokens) };
  }),
  readFromTables(catalogHolders, (tables, { kind, id }) => holders(tables, kind, id)),
  readFromTables(floatingAliased, aliasedInstances),
  readFromTables(floatingHostBound, hostBoundServices),
  readFromTables(catalogDefinitions, instanceDefinitions),
  readFromTables(floatingList, floatingPlaces),
  {
    ownershipKeys: ({ parts }: FloatingRegistration) =>
      parts.flatMap(({ service, checks }) => keysOf(service.ID, checks)),
    redact: withoutOtherTokens,
    ...writeByCommand(floatingRegister, [registered], (args, context, tables) => {
      return registered({
        registration: admittedRegistration(args, context, tables),
        nowMs: context.env.clock.nowMs(),
      });
    }),
  },
  {
    ownershipKeys: ({ id, set }: FloatingCheckChange) => keysOf(id, set),
    redact: withoutOtherTokens,
    ...writeByCommand(floatingChecks, [checksChanged], (wanted, { env }, tables) => {
      return checksChanged({ wanted: admittedCheckChange(wanted, tables), nowMs: env.clock.nowMs() });
    }),
  },
  {
    ownershipKeys: ({ id }: ServiceUpdate) => keysOf(id, []),
    ...writeByCommand(
      floatingPatch,
      [patched],
      (update, context, tables) => {
        admitPatch(update, context, tables);
        return patched({ update, nowMs: context.env.clock.nowMs() });
      },
      ({ id }, _, tables) => (floatingService(tables, id) === undefined ? 0 : undefined),
    ),
  },
  writeByCommand(floatingResults, [resultsReported], (reported) => {
    if (reported.results.length > BULK_THRESHOLD)
      throw refused(`at most ${BULK_THRESHOLD} check results fit in one command`);
    return resultsReported(reported);
  }),
  writeByCommand(floatingAssign, [assigned], ({ moves }, context) => {
    if (moves.length > MAX_MOVES) throw refused(`at most ${MAX_MOVES} floating services move in one command`);
    return assigned({
      moves: moves.filter(({ node }) => mayHost(context, node)),
      nowMs: context.env.clock.nowMs(),
    });
  }),
  {
    ownershipKeys: ({ id }: FloatingDeregistration) => keysOf(id, []),
    ...writeByCommand(
      floatingDeregister,
      [deregistered],
      (request, { env }, tables) => {
        requireReleasable(tables, request);
        return deregistered({ request, nowMs: env.clock.nowMs() });
      },
      // Agents distinguish IDs by case, although the catalog does not.
      ({ id }, _, tables) =>
        tables.floatingByService.get(nameKey(id)) && floatingService(tables, id) === undefined
          ? 0
          : undefined,
    ),
  },
];

/** The registration as it is logged. @throws ConsulError */
export function admittedRegistration(
  args: FloatingRegistration,
  context: HandlerContext,
  tables: Tables,
): FloatingRegistration {
  if (args.node.Node === '') throw refused('Must provide node');
  if (!mayHost(context, args.node.Node))
    throw badRequest(
      `Agent ${JSON.stringify(args.node.Node)} is not in the servers' floating_hosts: use an agent that is, or a gateway that is restricted to them`,
    );
  requireShortName(tables, args.node.Node);
  if (args.node.ID !== '') checkNodeId(args.node.ID);
  if (args.parts.length === 0) throw refused('Must provide service');
  if (args.parts.length > 2) throw badRequest('a floating service has at most one sidecar');
  for (const { service } of args.parts) requireSameCase(tables, namedService(service).ID);
  // A gateway of 0.11.0 then looks the ID up. Refused before it is logged, so that the idempotency key stays unused.
  if (args.isClaim) throw refused(CLAIM_REFUSED.text);
  requireNoCopy(tables, args);
  requireAdmittedKeys(tables, args, context);
  // An orphan was accepted by the cluster that it has lost.
  for (const part of isOrphanOffer(args) ? [] : args.parts)
    requireInstanceFits(
      placedInstance(tables, part.service.ID),
      sized(part),
      args.replaceChecks || part.isSidecar,
    );
  const node = hostEntry(tables, { ...args.node, Datacenter: args.node.Datacenter || context.datacenter });
  return { ...args, node };
}

/** @throws ConsulError */
export function admittedCheckChange(wanted: FloatingCheckChange, tables: Tables): FloatingCheckChange {
  const before = placedInstance(tables, wanted.id);
  if (before !== undefined)
    requireInstanceFits(before, sized({ service: before.service, checks: wanted.set }));
  return withStoredId(tables, wanted);
}

/** @throws ConsulError */
export function admitPatch(update: ServiceUpdate, context: HandlerContext, tables: Tables): void {
  const service = floatingService(tables, update.id);
  const hasSidecar = tables.floating.get(nameKey(update.id))?.parts[1] !== undefined;
  if (service !== undefined) {
    requireValidUpdate(
      service,
      update,
      hasSidecar,
      floatingAdmission(context, tables, { id: update.id, isCas: false }),
    );
    requireInstanceFits(placedInstance(tables, update.id), {
      service: updatedService(service, update),
      checks: [],
    });
  }
}

/** An agent that has yet to drop its own service must not take a placement for a copy of that. @throws ConsulError */
function requireReleasable(tables: Tables, { generation, id, release }: FloatingDeregistration): void {
  const node = release && generation !== 0 ? tables.floating.get(nameKey(id))?.node : undefined;
  const nodeId = node && tables.nodes.get(nameKey(node))?.node.ID;
  if (nodeId && isRemovedAt(tables, nodeId, itemKey('service', id)))
    throw refused(DEREGISTERED + itemKey('service', id));
}

/** A maintenance check is named after its service, whose ID the caller may spell in another case. */
function withStoredId(tables: Tables, wanted: FloatingCheckChange): FloatingCheckChange {
  const id = placedPart(tables, wanted.node, wanted.id)?.service.ID ?? wanted.id;
  if (id === wanted.id || wanted.expiredOutput) return wanted;
  const set = wanted.set.map((each) =>
    each.check.CheckID === SERVICE_MAINTENANCE_PREFIX + wanted.id
      ? { ...each, check: { ...each.check, CheckID: SERVICE_MAINTENANCE_PREFIX + id, ServiceID: id } }
      : each,
  );
  return { ...wanted, id, set };
}

/** An orphan's keys were admitted by the cluster that it has lost. @throws ConsulError */
function requireAdmittedKeys(tables: Tables, args: FloatingRegistration, context: HandlerContext): void {
  const wanted = args.parts
    .map(({ service }) => service.Meta)
    .filter((meta) => extendedKeys(meta).length > 0);
  if (wanted.length === 0) return;
  const request = { id: args.parts[0]?.service.ID ?? '', isCas: args.cas !== undefined };
  const admits = isOrphanOffer(args) ? ANY_KEY : floatingAdmission(context, tables, request);
  for (const meta of wanted) {
    const problem = instanceMetaProblem(meta, admits);
    if (problem !== undefined) throw badRequest(`Invalid Service Meta: ${problem}`);
  }
}

/**
 * The part of the agent's node entry to log. A service's token may add the node, but not change, replace or rename one.
 *
 * @throws ConsulError while another node has the name or the ID; the agent retries until it or the leader has synced the node
 */
function hostEntry(tables: Tables, request: RegisterRequest): RegisterRequest {
  const id = request.ID.toLowerCase();
  const namesake = tables.nodes.get(nameKey(request.Node))?.node;
  if (namesake !== undefined && (id === '' || ['', id].includes(namesake.ID.toLowerCase())))
    return { ...request, ID: namesake.ID, TaggedAddresses: null, NodeMeta: null, SkipNodeUpdate: true };
  if (namesake !== undefined || tables.nodesById.get(id) !== undefined) throw refused(NODE_RESERVED);
  return { ...request, SkipNodeUpdate: true };
}

/** @throws ConsulError 400 because the catalog ignores case, so that `web` would silently replace `Web` */
function requireSameCase(tables: Tables, id: string): void {
  const existing = tables.floating.get(nameKey(id))?.parts[0]?.service.ID ?? id;
  if (existing !== id)
    throw badRequest(
      `Service ID ${JSON.stringify(id)} differs only in case from ${JSON.stringify(existing)}: deregister that service or choose another ID`,
    );
}

function placedInstance(tables: Tables, id: string): SizedInstance | undefined {
  const parts = tables.floatingByService.get(nameKey(id))?.parts;
  const part = parts?.find(({ service }) => nameKey(service.ID) === nameKey(id));
  return part && sized(part);
}

function sized({
  service,
  checks,
}: Pick<FloatingPart, 'checks'> & Pick<SizedInstance, 'service'>): SizedInstance {
  return { service, checks: checks.map(({ check }) => check) };
}

function keysOf(serviceId: string, checks: readonly FloatingCheck[]): string[] {
  return [`service ${serviceId}`, ...checks.map(({ check }) => `check ${check.CheckID}`)].map((key) =>
    key.toLowerCase(),
  );
}
