/** Builds anti-entropy requests and classifies their errors. */

import { type ConsulError, toConsulError } from '../../../shared/errors.ts';
import type {
  DeregisterRequest,
  FloatingFence,
  HealthCheck,
  Locality,
  RegisterRequest,
  Service,
} from '../../../shared/model/catalog.ts';
import type { CheckReport } from '../../../shared/model/check-report.ts';
import { NODE_ID_IN_USE, NOT_PLACED } from '../../../shared/model/floating.ts';
import type { Outcome } from './core.ts';

/** The node's own catalog entry. */
export interface NodeEntry {
  readonly nodeName: string;
  readonly nodeId: string;
  readonly nodeAddress: string;
  readonly taggedAddresses: Readonly<Record<string, string>>;
  readonly nodeMeta: Readonly<Record<string, string>>;
  readonly datacenter: string;
  readonly locality?: Locality | undefined;
}

/**
 * @param withNode false leaves the node's catalog entry unchanged
 * @param fence for a floating service, the placement generation that this agent holds
 */
export function registerRequest(
  node: NodeEntry,
  service: Service | undefined,
  checks: readonly HealthCheck[],
  withNode: boolean,
  fence?: FloatingFence,
): RegisterRequest {
  const [only] = checks;
  return {
    Datacenter: node.datacenter,
    ID: node.nodeId,
    Node: node.nodeName,
    Address: node.nodeAddress,
    TaggedAddresses: { ...node.taggedAddresses },
    NodeMeta: { ...node.nodeMeta },
    Service: service === undefined ? null : withoutIndexes(service),
    Check: checks.length === 1 && only !== undefined ? withoutIndexes(only) : null,
    Checks: checks.length > 1 ? checks.map(withoutIndexes) : null,
    ...(node.locality !== undefined && { Locality: node.locality }),
    SkipNodeUpdate: !withNode,
    ...(fence !== undefined && { Floating: fence }),
  };
}

export function checkReport(
  node: string,
  service: Service | undefined,
  checks: readonly HealthCheck[],
): CheckReport {
  return {
    Node: node,
    Service: service === undefined ? null : withoutIndexes(service),
    Checks: checks.map(withoutIndexes),
  };
}

export function deregisterRequest(node: NodeEntry, serviceId: string, checkId: string): DeregisterRequest {
  return {
    Datacenter: node.datacenter,
    Node: node.nodeName,
    ServiceID: serviceId,
    CheckID: checkId,
    // Keep floating services that were placed on this node but that the agent has not seen yet.
    KeepFloating: true,
  };
}

/** Classifies a failed operation. */
export function outcomeOf(thrown: unknown): Exclude<Outcome, 'done'> {
  const error = toConsulError(thrown);
  switch (error.code) {
    case 'permission-denied':
      return isNameReserved(error) ? 'refused' : 'given-up';
    case 'refused':
    case 'bad-request':
    case 'too-large':
    case 'not-found':
    case 'conflict':
      return 'refused';
    default:
      return isAclNotFound(error) ? 'given-up' : 'failed';
  }
}

/** The catalog rejected a check because its service is not registered. */
export function isMissingService(thrown: unknown): boolean {
  return /Unknown service ID '.*' for check ID/s.test(toConsulError(thrown).message);
}

/** The floating service is placed on another agent or under another generation. */
export function isNotPlaced(thrown: unknown): boolean {
  return toConsulError(thrown).message.includes(NOT_PLACED);
}

/** The token lacks a permission or no longer exists. */
export function isDenied(thrown: unknown): boolean {
  const error = toConsulError(thrown);
  return (error.code === 'permission-denied' && !isNameReserved(error)) || isAclNotFound(error);
}

/** The catalog has this node's name under another ID or its ID under another name, until the leader hands it to the live member. */
export function isNameReserved(thrown: unknown): boolean {
  const { message } = toConsulError(thrown);
  return message.includes('is reserved by node') || message.includes(NODE_ID_IN_USE);
}

/** Sends with one token after the other until the servers accept one. @throws the last denial, or any other error */
export async function withAnyToken<T>(
  tokens: readonly string[],
  send: (token: string) => Promise<T>,
): Promise<T> {
  let denial: unknown;
  for (const token of new Set(tokens)) {
    try {
      return await send(token);
    } catch (error) {
      if (!isDenied(error)) throw error;
      denial = error;
    }
  }
  throw denial;
}

function isAclNotFound(error: ConsulError): boolean {
  return error.message.includes('ACL not found');
}

function withoutIndexes<T extends { CreateIndex: number; ModifyIndex: number }>(
  object: T,
): Omit<T, 'CreateIndex' | 'ModifyIndex'> {
  const { CreateIndex: _created, ModifyIndex: _modified, ...rest } = object;
  return rest;
}
