/** The leader's checks of a write to a floating service, before it is logged. */

import { ANY_KEY, extendedKeys } from '../../shared/catalog/meta-keys.ts';
import { instanceMetaProblem } from '../../shared/catalog/metadata.ts';
import { badRequest, refused } from '../../shared/errors.ts';
import type { RegisterRequest } from '../../shared/model/catalog.ts';
import {
  CLAIM_REFUSED,
  type FloatingCheckChange,
  type FloatingPart,
  type FloatingRegistration,
  NODE_RESERVED,
} from '../../shared/model/floating.ts';
import { SERVICE_MAINTENANCE_PREFIX } from '../../shared/model/instance-state.ts';
import type { ServiceUpdate } from '../../shared/model/service-patch.ts';
import { floatingService, placedPart } from '../state/catalog/floating-records.ts';
import { requireInstanceFits, requireShortName, type SizedInstance } from '../state/catalog/instance-size.ts';
import { requireValidUpdate, updatedService } from '../state/catalog/service-update.ts';
import { nameKey } from '../state/collections/byte-text.ts';
import { isOrphanOffer } from '../state/floating/floating.ts';
import type { Tables } from '../state/tables.ts';
import { checkNodeId, namedService } from './endpoints/catalog.ts';
import { mayHost } from './floating-hosts.ts';
import type { HandlerContext } from './handlers.ts';
import { floatingAdmission } from './meta-key-admission.ts';
import { requireNoCopy } from './own-service-copies.ts';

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
