/** `Floating.*`: cluster-scoped services that are assigned to one agent at a time. */

import { META_KEYS_LEVEL } from '../../../shared/catalog/meta-keys.ts';
import { refused } from '../../../shared/errors.ts';
import { DEREGISTERED, itemKey } from '../../../shared/model/final-removals.ts';
import type {
  FloatingCheck,
  FloatingCheckChange,
  FloatingDeregistration,
  FloatingMove,
  FloatingRegistration,
  FloatingResults,
} from '../../../shared/model/floating.ts';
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
  placedServices,
  placementChanges,
} from '../../state/catalog/floating-records.ts';
import { instanceDefinitions } from '../../state/catalog/instance-definitions.ts';
import { nodeInventory } from '../../state/catalog/node-inventory.ts';
import { BULK_THRESHOLD } from '../../state/change.ts';
import { clusterLevel } from '../../state/cluster-level.ts';
import { nameKey } from '../../state/collections/byte-text.ts';
import { aliasedInstances } from '../../state/floating/aliased-instances.ts';
import {
  assignFloating,
  changeFloatingChecks,
  deregisterFloating,
  patchFloating,
  registerFloating,
  storeResults,
} from '../../state/floating/floating.ts';
import { hostBoundServices } from '../../state/floating/host-bound.ts';
import type { Tables } from '../../state/tables.ts';
import { logCommand } from '../commands/commands.ts';
import { admitPatch, admittedCheckChange, admittedRegistration } from '../floating-admission.ts';
import { mayHost, withoutOtherTokens, withoutStoredTokens } from '../floating-hosts.ts';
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

/** An agent that has yet to drop its own service must not take a placement for a copy of that. @throws ConsulError */
function requireReleasable(tables: Tables, { generation, id, release }: FloatingDeregistration): void {
  const node = release && generation !== 0 ? tables.floating.get(nameKey(id))?.node : undefined;
  const nodeId = node && tables.nodes.get(nameKey(node))?.node.ID;
  if (nodeId && isRemovedAt(tables, nodeId, itemKey('service', id)))
    throw refused(DEREGISTERED + itemKey('service', id));
}

function keysOf(serviceId: string, checks: readonly FloatingCheck[]): string[] {
  return [`service ${serviceId}`, ...checks.map(({ check }) => `check ${check.CheckID}`)].map((key) =>
    key.toLowerCase(),
  );
}
