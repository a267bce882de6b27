/** Limits the size of an instance with its checks. Agents apply the same rule as the leader, before they acknowledge a write. */

import { badRequest } from '../../../shared/errors.ts';
import { NO_INDEXES } from '../../../shared/model/catalog.ts';
import { SERVICE_MAINTENANCE_PREFIX } from '../../../shared/model/instance-state.ts';
import { compoundKey, nameKey } from '../collections/byte-text.ts';
import type { Tables } from '../tables.ts';
import { type CheckRegistration, type ServiceRegistration, serviceRecord } from './catalog-records.ts';

export interface SizedInstance {
  readonly service: ServiceRegistration;
  readonly checks: readonly CheckRegistration[];
}

/** With the charges below, an instance always fits the limits of one RPC on bytes and on values. */
const MAX_BYTES = 2 * 1024 * 1024;
const VALUE_BYTES = 24;
/** The fields that every check has. */
const CHECK_BYTES = 768;
/** Four times the longest host name. */
const MAX_NODE_NAME_LENGTH = 1024;

/**
 * An instance that is already too large may stay so.
 *
 * @param written checks that replace those of `before` with the same ID. The others remain, unless `replacesChecks` is set
 * @throws ConsulError 400 if the instance would grow beyond the limit
 */
export function requireInstanceFits(
  before: SizedInstance | undefined,
  written: SizedInstance,
  replacesChecks = false,
): void {
  const all = [...(replacesChecks ? [] : (before?.checks ?? [])), ...written.checks];
  const checks = [...new Map(all.map((check) => [nameKey(check.CheckID), check])).values()];
  const bytes = bytesOf({ service: written.service, checks });
  if (bytes <= MAX_BYTES || (before !== undefined && bytes <= bytesOf(before))) return;
  throw badRequest(
    `Service ${JSON.stringify(written.service.ID.slice(0, 100))} is too large: with ${checks.length} checks it would take ${bytes} bytes in the catalog, and the limit is ${MAX_BYTES}. Every check repeats the service's ID, name and tags, so use fewer checks or tags, or move the tags to Meta.`,
  );
}

/** A write of a node's services and checks. */
export interface NodeWrite {
  readonly node: string;
  readonly service?: ServiceRegistration | null | undefined;
  readonly checks?: readonly CheckRegistration[];
}

/** The key of each of a node's services and checks begins with its name. @throws ConsulError 400 for a new node */
export function requireShortName(tables: Tables, node: string): void {
  if (node.length > MAX_NODE_NAME_LENGTH && tables.nodes.get(nameKey(node)) === undefined)
    throw badRequest(`A node's name may have at most ${MAX_NODE_NAME_LENGTH} characters`);
}

/** Checks every node and instance that these catalog writes change. @throws ConsulError 400 */
export function requireEntriesFit(tables: Tables, writes: readonly NodeWrite[]): void {
  const changes = new Map<string, { service?: ServiceRegistration; checks: CheckRegistration[] }>();
  const changeOf = (node: string, id: string) => {
    const key = compoundKey(nameKey(node), nameKey(id));
    const change = changes.get(key) ?? { checks: [] };
    changes.set(key, change);
    return change;
  };
  for (const { node, service, checks = [] } of writes) {
    requireShortName(tables, node);
    // Applying the command refuses a service without an ID.
    if (service?.ID) changeOf(node, service.ID).service = service;
    for (const check of checks) if (check.ServiceID) changeOf(node, check.ServiceID).checks.push(check);
  }
  for (const [key, change] of changes) {
    const before = tables.instances.get(key);
    const service = change.service ?? before?.service;
    if (service !== undefined) requireInstanceFits(before, { service, checks: change.checks });
  }
}

/** Leaves out a check's status and output, and maintenance, because health is never refused. */
function bytesOf({ service, checks }: SizedInstance): number {
  const record = serviceRecord(service, NO_INDEXES);
  const repeated = CHECK_BYTES + weightOf([record.ID, record.Service, record.Tags]);
  let bytes = weightOf(record);
  for (const { CheckID, Name, Notes, Definition = {} } of checks)
    if (CheckID !== SERVICE_MAINTENANCE_PREFIX + record.ID)
      bytes += repeated + weightOf([CheckID, Name, Notes, Definition]);
  return bytes;
}

function weightOf(value: unknown): number {
  if (typeof value === 'string') return VALUE_BYTES + Buffer.byteLength(value);
  let bytes = VALUE_BYTES;
  if (Array.isArray(value)) for (const item of value) bytes += weightOf(item);
  else if (typeof value === 'object' && value !== null)
    for (const name in value) bytes += weightOf(name) + weightOf(Reflect.get(value, name));
  return bytes;
}
