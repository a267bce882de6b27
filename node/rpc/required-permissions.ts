/** Computes the required permissions that depend on a request's arguments or on the state. */

import { permissionDenied, refused } from '../../shared/errors.ts';
import type { RegisterRequest, Service } from '../../shared/model/catalog.ts';
import type { ConfigEntryDefinition } from '../../shared/model/config-entry.ts';
import {
  type FloatingCheckChange,
  type FloatingDeregistration,
  type FloatingRegistration,
  NODE_ID_IN_USE,
  NOT_PLACED,
} from '../../shared/model/floating.ts';
import type { PreparedQuery } from '../../shared/model/prepared-query.ts';
import type { TxnError, TxnOp, TxnOutcome } from '../../shared/model/txn.ts';
import {
  type AclPermission,
  ANY_WRITE_PERMISSION,
  naming,
  type RequiredPermission,
  reading,
  takingId,
  withGenericDenial,
  writing,
} from '../acl/caller.ts';
import { checkIdPermissions, instancePermissions } from '../acl/registration-permissions.ts';

/** The state lookups and ACL settings that required permissions can depend on. */
export interface PermissionContext {
  /** Whether listing keys requires the `list` permission. */
  readonly enableKeyListPolicy: boolean;
  /** The node's stored name, or undefined if it is unknown. */
  nodeName(node: string): string | undefined;
  /** The name of the node that has this ID, if any. */
  nodeWithId(id: string): string | undefined;
  /** Whether the registration changes the node itself. */
  changesNode(request: RegisterRequest): boolean;
  /** The name of a node's service, or undefined if it is unknown. */
  serviceName(node: string, id: string): string | undefined;
  /** The name of a check's service, '' for a node check, or undefined if the check is unknown. */
  checkedService(node: string, id: string): string | undefined;
  /** The same for a service or check that the node's agent had when it left. */
  departedService(node: string, item: string): string | undefined;
  /** The service names in a floating placement, including sidecars. Empty if the ID is unknown. */
  placedServices(id: string): readonly string[];
  floatingService(id: string): Service | undefined;
  /** The node to which a floating service is assigned; undefined unless its placement has this generation. */
  assignedNode(id: string, generation: number): string | undefined;
  /** Whether a fenced registration contains only the service and checks that its placement defines. */
  restatesPlacement(request: RegisterRequest): boolean;
  /** Name of the floating service that has a check ID; undefined if none has, or if `serviceId` already has it too. */
  otherCheckOwner(checkId: string, serviceId: string): string | undefined;
  /** Returns undefined if the session is unknown. */
  nodeOfSession(id: string): string | undefined;
  /** Whether the session has an owner for which this token does not act. */
  isForeignSession(id: string, accessor: string): boolean;
  /** The token stored in a prepared query, by name or ID. '' means that the caller's is used. */
  tokenOfQuery(query: string): string;
  /** Finds a prepared query by ID. */
  query(id: string): PreparedQuery | undefined;
  /** The name of the deleted query that had this ID, for as long as it can be undone. */
  deletedQueryName(id: string): string | undefined;
  /** The entry's stored name, or undefined if it is unknown. */
  configEntryName(kind: string, name: string): string | undefined;
}

/** The catalog ignores case and rules do not, so a node is authorized by its stored name. */
export const writingNode = (node: string, facts: PermissionContext): AclPermission =>
  writing('node', facts.nodeName(node) ?? node);

const NODE_ID_TAKEN = permissionDenied(
  `${NODE_ID_IN_USE}: use a new ID, or a token with 'node:write' on both nodes to rename that one`,
);

/** Storing a node replaces the one with its name, and deletes the one with its ID. */
function nodePermissions(
  { ID, Node }: Pick<RegisterRequest, 'ID' | 'Node'>,
  facts: PermissionContext,
): readonly RequiredPermission[] {
  const holder = ID ? facts.nodeWithId(ID) : undefined;
  return [
    writingNode(Node, facts),
    ...(facts.nodeName(Node) === Node ? [] : [naming('node', Node)]),
    ...(holder === undefined ? [] : [{ ...writing('node', holder), refusal: NODE_ID_TAKEN }]),
  ];
}

/** Even a no-op write grows the log, so it requires at least one write permission. */
const orAnyWrite = (required: readonly RequiredPermission[]): readonly RequiredPermission[] =>
  required.length === 0 ? [withGenericDenial(ANY_WRITE_PERMISSION)] : required;

export function registrationPermissions(
  request: RegisterRequest,
  facts: PermissionContext,
): readonly RequiredPermission[] {
  const required = entryPermissions(request, facts);
  const { Floating: fence } = request;
  if (fence === undefined) return required;
  const assigned = facts.assignedNode(fence.ServiceID, fence.Generation);
  // Tells an agent with an outdated placement to refresh it.
  if (assigned === undefined)
    return required.map((permission) => ({ ...permission, refusal: refused(NOT_PLACED) }));
  return facts.restatesPlacement(request) ? orNode(required, assigned) : required;
}

function orNode(required: readonly RequiredPermission[], node: string): readonly RequiredPermission[] {
  return required.map((permission) => ({ ...permission, or: writing('node', node) }));
}

function entryPermissions(request: RegisterRequest, facts: PermissionContext): readonly RequiredPermission[] {
  const { Check: check, Checks: checks, Node: node, Service: service } = request;
  const ofNode = writingNode(node, facts);
  const required: RequiredPermission[] = [];
  const serviceId = service?.ID || service?.Service;
  if (service) {
    required.push(...instancePermissions(service));
    const before = facts.serviceName(node, serviceId ?? '');
    if (before !== undefined && before !== service.Service)
      required.push(withGenericDenial(writing('service', before)));
  }
  if (facts.changesNode(request)) required.push(...nodePermissions(request, facts));
  for (const { CheckID, Name, ServiceID: id } of [...(checks ?? []), ...(check ? [check] : [])]) {
    if (!id) required.push(ofNode);
    else if (id !== serviceId) {
      const name = facts.serviceName(node, id);
      // An unknown service needs no permission, since the write is rejected later.
      if (name !== undefined) required.push(writing('service', name));
    }
    required.push(...checkPermissions(node, CheckID || Name || '', id ?? '', facts));
  }
  return orAnyWrite(required);
}

/** Write access to the owner of a check ID on a node, whether it is in use or reserved. */
function checkPermissions(
  node: string,
  checkId: string,
  serviceId: string,
  facts: PermissionContext,
): readonly RequiredPermission[] {
  const owner = facts.checkedService(node, checkId);
  const ofNode = writingNode(node, facts);
  return owner === ''
    ? [ofNode]
    : [...replacing([owner]), ...checkIdPermissions(ofNode.name, checkId, serviceId)];
}

/** Write access to the new definition and to everything that it replaces, wherever that is placed. */
export function floatingRegistrationPermissions(
  { node, parts }: FloatingRegistration,
  facts: PermissionContext,
): readonly RequiredPermission[] {
  return parts.flatMap(({ service, checks }) => [
    ...instancePermissions(service),
    ...[facts.serviceName(node.Node, service.ID), ...facts.placedServices(service.ID)].flatMap((name) =>
      name === undefined ? [] : takingId('service', name),
    ),
    ...floatingCheckPermissions({ id: service.ID, node: node.Node, set: checks }, facts),
  ]);
}

export function floatingPatchPermissions(
  { id }: { readonly id: string },
  facts: PermissionContext,
): readonly RequiredPermission[] {
  const service = facts.floatingService(id);
  return orAnyWrite(service ? instancePermissions(service).map(withGenericDenial) : []);
}

export function floatingCheckChangePermissions(
  change: FloatingCheckChange,
  facts: PermissionContext,
): readonly RequiredPermission[] {
  const { id, remove, set } = change;
  const checkIds = [...remove, ...set.map(({ check }) => check.CheckID)];
  // Any other check ID could be the sidecar's.
  const isMaintenance = checkIds.every((checkId) => checkId === `_service_maintenance:${id}`);
  return orAnyWrite([
    ...replacing(isMaintenance ? withoutOwnSidecar(id, facts) : facts.placedServices(id)),
    ...floatingCheckPermissions(change, facts),
  ]);
}

/** Check IDs of floating services are cluster-wide: the gateway routes by them and sessions depend on them. */
function floatingCheckPermissions(
  { id, node, set }: Omit<FloatingCheckChange, 'remove'>,
  facts: PermissionContext,
): readonly RequiredPermission[] {
  return set.flatMap(({ check: { CheckID } }) => [
    ...checkPermissions(node, CheckID, id, facts),
    ...replacing([facts.otherCheckOwner(CheckID, id)]),
  ]);
}

export function floatingHeartbeatPermissions(
  { check }: { readonly check: string },
  facts: PermissionContext,
): readonly RequiredPermission[] {
  return orAnyWrite(replacing([facts.otherCheckOwner(check, '')]));
}

export function floatingRecheckPermissions(
  { service }: { readonly service: string },
  facts: PermissionContext,
): readonly RequiredPermission[] {
  return orAnyWrite(replacing(facts.placedServices(service)));
}

/** The assigned agent may remove a service too, by naming the generation of its placement. */
export function floatingRemovalPermissions(
  { generation, id }: FloatingDeregistration,
  facts: PermissionContext,
): readonly RequiredPermission[] {
  const required = replacing(withoutOwnSidecar(id, facts));
  const assigned = facts.assignedNode(id, generation);
  return assigned === undefined ? required : orNode(required, assigned);
}

/** The names of a placement's main service, and of its sidecar only if `id` may mean that one. */
function withoutOwnSidecar(id: string, facts: PermissionContext): readonly string[] {
  const names = facts.placedServices(id);
  return facts.floatingService(id)?.Service === names[0] ? names.slice(0, 1) : names;
}

/** The denial omits the service's name, which the caller may have no permission to read. */
function replacing(services: readonly (string | undefined)[]): readonly RequiredPermission[] {
  return services.flatMap((name) => (name === undefined ? [] : withGenericDenial(writing('service', name))));
}

export const writingTree = (prefix: string): AclPermission => ({
  resource: 'key',
  access: 'tree',
  name: prefix,
});

export function listing(
  prefix: string,
  { enableKeyListPolicy }: Pick<PermissionContext, 'enableKeyListPolicy'>,
): readonly RequiredPermission[] {
  return enableKeyListPolicy ? [{ resource: 'key', access: 'list', name: prefix }] : [];
}

export function sessionDestroyPermissions(
  { id }: { readonly id: string },
  facts: PermissionContext,
  accessor: string,
): readonly RequiredPermission[] {
  const required = sessionPermissions(id, facts);
  if (!facts.isForeignSession(id, accessor)) return required;
  const refusal = permissionDenied(
    "destroying a session created by a token with other policies requires 'operator:write'",
  );
  return [...required, { ...writing('operator'), refusal }];
}

export function sessionPermissions(id: string, facts: PermissionContext): readonly RequiredPermission[] {
  const node = facts.nodeOfSession(id);
  return node === undefined ? [] : [writing('session', facts.nodeName(node) ?? node)];
}

/** The config entry kinds governed by service rules. Most others are governed by `mesh`. */
const OF_SERVICES = ['service-defaults', 'service-resolver', 'service-router', 'service-splitter'];

export function configEntryPermissions(
  access: 'read' | 'write',
  { kind, name }: { kind: string; name: string },
): readonly AclPermission[] {
  if (kind === 'service-intentions') return [{ resource: 'intention', access, name }];
  if (OF_SERVICES.includes(kind)) return [{ resource: 'service', access, name }];
  if (access === 'write') return [writing('mesh')];
  return kind.endsWith('-gateway') ? [reading('service', name)] : [];
}

/** Write access to the entry that a name finds, in whatever case it is stored. */
export function storedEntryPermissions(
  { kind, name }: { kind: string; name: string },
  facts: PermissionContext,
): readonly AclPermission[] {
  return configEntryPermissions('write', { kind, name: facts.configEntryName(kind, name) ?? name });
}

/** An entry that routes to other services also requires read access to them. */
export function configEntryWritePermissions(
  entry: ConfigEntryDefinition,
  facts: PermissionContext,
): readonly AclPermission[] {
  const { Kind: kind, Name: name } = entry;
  const targets = OF_SERVICES.includes(kind) ? servicesIn(entry) : [];
  return [
    ...configEntryPermissions('write', { kind, name }).map((each) => naming(each.resource, each.name)),
    ...storedEntryPermissions({ kind, name }, facts),
    ...targets.map((target) => reading('service', target)),
  ];
}

/** Collects the values of all `Service` keys, at any depth. */
function servicesIn(value: unknown): readonly string[] {
  if (typeof value !== 'object' || value === null) return [];
  return Object.entries(value).flatMap(([key, item]) =>
    key === 'Service' && typeof item === 'string' && item !== '' ? [item] : servicesIn(item),
  );
}

/** Reports every denied operation of a transaction, in which case none is applied. */
export function refusedOperations(
  { ops }: { readonly ops: readonly TxnOp[] },
  refusal: (required: readonly RequiredPermission[]) => string | undefined,
  facts: PermissionContext,
): TxnOutcome | undefined {
  const errors = ops.flatMap((op, i): TxnError[] => {
    const problem = refusal(operationPermissions(op, facts));
    return problem === undefined ? [] : [{ OpIndex: i, What: problem }];
  });
  return errors.length === 0 ? undefined : { Results: null, Errors: errors };
}

/** The individual operations are authorized by `refusedOperations`. */
export function transactionPermissions(
  { ops }: { readonly ops: readonly TxnOp[] },
  facts: PermissionContext,
): readonly RequiredPermission[] {
  return ops.some((op) => operationPermissions(op, facts).length > 0) ? [] : orAnyWrite([]);
}

const KEY_READS = ['get', 'get-or-empty', 'get-tree'];
const KEY_CHECKS = ['check-index', 'check-session'];

/** Reads require no permission, because their results are filtered instead. */
function operationPermissions(op: TxnOp, facts: PermissionContext): readonly RequiredPermission[] {
  if (op.kind === 'kv') {
    if (KEY_READS.includes(op.verb)) return [];
    if (KEY_CHECKS.includes(op.verb)) return [reading('key', op.key)];
    return [op.verb === 'delete-tree' ? writingTree(op.key) : writing('key', op.key)];
  }
  if (op.verb === 'get') return [];
  const isRemoval = op.verb.startsWith('delete');
  if (op.kind === 'node')
    return isRemoval ? [writingNode(op.node.Node, facts)] : nodePermissions(op.node, facts);
  if (op.kind === 'service') {
    const { ID, Service } = op.service;
    return [
      ...(isRemoval ? [writing('service', Service)] : instancePermissions(op.service)),
      writing('service', facts.serviceName(op.node, ID || Service) ?? Service),
    ];
  }
  const { CheckID, Name, Node, ServiceID, ServiceName } = op.check;
  const ofNode = writingNode(Node, facts);
  // As in a deregistration, a node's token may remove any of its checks.
  if (!ServiceID && isRemoval) return [ofNode];
  return [
    ServiceID ? writing('service', facts.serviceName(Node, ServiceID) ?? ServiceName) : ofNode,
    ...checkPermissions(Node, CheckID || Name, ServiceID, facts),
  ];
}
