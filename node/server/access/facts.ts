/** The state lookups that determine which permissions a request requires. */

import type { PreparedQuery } from '../../../shared/model/prepared-query.ts';
import type { PermissionContext } from '../../rpc/required-permissions.ts';
import { departureAt } from '../../state/catalog/absent-items.ts';
import { changesNode } from '../../state/catalog/catalog-writes.ts';
import {
  floatingService,
  otherCheckOwner,
  placedPart,
  restatesPlacement,
} from '../../state/catalog/floating-records.ts';
import { requireShortName } from '../../state/catalog/instance-size.ts';
import { Refusal } from '../../state/change.ts';
import { compoundKey, nameKey } from '../../state/collections/byte-text.ts';
import { configEntry } from '../../state/config-entries.ts';
import { resolveQuery } from '../../state/prepared-queries/prepared-queries.ts';
import { actsForOwner } from '../../state/sessions/session-owners.ts';
import type { Tables } from '../../state/tables.ts';
import { OBJECT_TYPES } from '../../state/undo/records.ts';

export function factsOf(tables: Tables, enableKeyListPolicy: boolean): PermissionContext {
  const onNode = (node: string, id: string) => {
    requireShortName(tables, node);
    return compoundKey(nameKey(node), nameKey(id));
  };
  // A placement outlives the catalog entries of its node.
  const serviceName = (node: string, id: string): string | undefined =>
    (tables.instances.get(onNode(node, id)) ?? placedPart(tables, node, id))?.service.Service;
  return {
    enableKeyListPolicy,
    nodeName: (node) => tables.nodes.get(nameKey(node))?.node.Node,
    nodeWithId: (id) => tables.nodesById.get(id.toLowerCase())?.node.Node,
    changesNode: (request) => changesNode(tables, request),
    serviceName,
    checkedService(node, id) {
      const check = tables.checks.get(onNode(node, id));
      // A check keeps the old name when its service is renamed.
      return check && (serviceName(node, check.ServiceID) ?? check.ServiceName);
    },
    departedService: (node, item) => departureAt(tables, node, item)?.Service,
    assignedNode(id, generation) {
      const record = tables.floatingByService.get(nameKey(id));
      return record?.generation === generation ? record.node : undefined;
    },
    restatesPlacement: (request) => restatesPlacement(tables, request),
    otherCheckOwner: (checkId, serviceId) => otherCheckOwner(tables, checkId, serviceId),
    placedServices: (id) =>
      tables.floatingByService.get(nameKey(id))?.parts.map(({ service }) => service.Service) ?? [],
    floatingService: (id) => floatingService(tables, id),
    nodeOfSession: (id) => tables.sessions.get(id.toLowerCase())?.Node,
    isForeignSession(id, accessor) {
      const owner = tables.sessions.get(id.toLowerCase())?.owner;
      return owner !== undefined && !actsForOwner(tables, accessor, owner);
    },
    tokenOfQuery: (query) => executedQuery(tables, query)?.Token ?? '',
    query: (id) => tables.preparedQueries.get(id.toLowerCase())?.query,
    deletedQueryName(id) {
      const value = tables.undo.get(OBJECT_TYPES.query + id.toLowerCase())?.at(-1)?.value;
      return value && 'query' in value ? value.query.Name : undefined;
    },
    configEntryName: (kind, name) => configEntry(tables, kind, name).value?.Name,
  };
}

/** Returns undefined if the query is missing or cannot be resolved. The handler reports that error. */
export function executedQuery(tables: Tables, nameOrId: string): PreparedQuery | undefined {
  try {
    return resolveQuery(tables, nameOrId);
  } catch (thrown) {
    if (thrown instanceof Refusal) return undefined;
    throw thrown;
  }
}
