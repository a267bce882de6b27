/**
 * The endpoints whose arguments or results need special treatment under an idempotency key.
 * Each endpoint has one argument type, so comparing `name` justifies the casts of `args`.
 */

import type { AuthMethod } from '../../../shared/model/acl.ts';
import type {
  FloatingCheck,
  FloatingCheckChange,
  FloatingRegistration,
  PlacedService,
} from '../../../shared/model/floating.ts';
import type { TxnOp } from '../../../shared/model/txn.ts';
import type { Authorizer } from '../../acl/authorizer.ts';
import {
  aclAuthMethodSet,
  floatingChecks,
  floatingRegister,
  txnApply,
  virtualAgentWrite,
} from '../../rpc/endpoints.ts';
import type { VirtualWrite } from '../../rpc/virtual-agent-messages.ts';
import { placedHere, placedService } from '../../state/catalog/floating-records.ts';
import { nameKey } from '../../state/collections/byte-text.ts';
import type { Tables } from '../../state/tables.ts';

/**
 * The arguments that a key is bound to. An agent adds its node, the current check statuses and a sidecar's port to a
 * floating service, and these differ when a gateway retries at another agent.
 */
export function boundArguments(name: string, args: unknown): unknown {
  if (name === floatingRegister.name) {
    const { cas, parts, replaceChecks } = args as FloatingRegistration;
    const given = parts.map(({ checks, isSidecar, service }) =>
      isSidecar ? { ...service, Port: 0, TaggedAddresses: null } : [service, checks.map(definitionOf)],
    );
    return [given, replaceChecks, cas];
  }
  if (name === virtualAgentWrite.name) {
    const { change, selection } = args as VirtualWrite;
    return [change, selection.assignedNode, selection.named];
  }
  if (name !== floatingChecks.name) return args;
  const { id, maintenanceMs, remove, set } = args as FloatingCheckChange;
  return [id, remove, set.map(definitionOf), ...(maintenanceMs ? [maintenanceMs] : [])];
}

function definitionOf({ check, definition }: FloatingCheck): unknown {
  return [check.CheckID, check.Notes, definition];
}

/** Whether the ACL filter may remove part of the result, which must then not be stored. */
export function mayBeFiltered(name: string, args: unknown, authorizer: Authorizer): boolean {
  return name === txnApply.name && !(args as { ops: TxnOp[] }).ops.every((op) => isReadable(op, authorizer));
}

/** Whether everything that an authorized operation can return is readable. */
function isReadable(op: TxnOp, authorizer: Authorizer): boolean {
  if (op.kind === 'kv')
    return op.verb === 'get-tree'
      ? authorizer.allowsTree(op.key) || authorizer.visibilityKey('key') === 'all'
      : authorizer.allows('key', 'read', op.key);
  if (op.kind === 'node') return authorizer.allows('node', 'read', op.node.Node);
  if (op.kind === 'check' && !authorizer.allows('node', 'read', op.check.Node)) return false;
  return op.verb !== 'get' || authorizer.visibilityKey('service') === 'all';
}

/** Stands in for a placement, which holds tokens and check credentials. Agents ignore generation 0. */
interface PlacementReceipt extends PlacedService {
  readonly written: number;
}

/** The part of a command's result to store. Must be the same on every server. */
export function storedPart(commandType: string, result: unknown): unknown {
  // The client secret must not outlast the method. A retry carries the same configuration.
  if (commandType === 'acl-set' && isOidcMethod(result)) return { ...result, Config: {} };
  const isPlacement = commandType === 'floating-register' || commandType === 'floating-checks';
  if (!isPlacement || !hasField(result, 'generation')) return result;
  const { id, generation } = result as PlacedService;
  return { id, node: '', generation: 0, since: 0, parts: [], written: generation } satisfies PlacementReceipt;
}

/** Reverses `storedPart`. A placement is restored only if it is unchanged and on the agent that retries. */
export function replayedResult(name: string, args: unknown, stored: unknown, tables: Tables): unknown {
  if (name === aclAuthMethodSet.name && isOidcMethod(stored))
    return { ...stored, Config: (args as { method: AuthMethod }).method.Config };
  if ((name !== floatingRegister.name && name !== floatingChecks.name) || !hasField(stored, 'written'))
    return stored;
  const { written, ...receipt } = stored as PlacementReceipt;
  const { node } = args as FloatingRegistration | FloatingCheckChange;
  const record = placedHere(tables, nameKey(typeof node === 'string' ? node : node.Node), receipt.id);
  return record?.generation === written ? placedService(tables, record) : receipt;
}

function isOidcMethod(value: unknown): value is AuthMethod {
  return hasField(value, 'Config') && (value as AuthMethod).Type === 'oidc';
}

function hasField(value: unknown, name: string): boolean {
  return typeof value === 'object' && value !== null && name in value;
}
