/** Compares local services, checks and node data with their catalog entries. */

import { HealthCheck, INDEXES, type Locality, type Node, Service } from '../../../shared/model/catalog.ts';

const SERVICE_FIELDS = compared(Service.fields, 'PeerName');
const CHECK_FIELDS = compared(HealthCheck.fields, 'Node', 'Output', 'MaintenanceEnd', 'ServiceTags');

/** Compares all fields except indexes. Null, absent and empty are equal, and tag order matters. */
export function isSameService(a: Service, b: Service): boolean {
  return a === b || SERVICE_FIELDS.every((name) => isSameValue(a[name], b[name]));
}

export interface CheckComparison {
  /** False when output is synced on its own, slower schedule. */
  readonly compareOutput: boolean;
  /** False for services whose tags may be changed in the catalog. */
  readonly compareTags: boolean;
}

export function isSameCheck(a: HealthCheck, b: HealthCheck, comparison: CheckComparison): boolean {
  if (a === b) return true;
  return (
    CHECK_FIELDS.every((name) => isSameValue(a[name], b[name])) &&
    // A maintenance check's output names its end, also on servers that do not store `MaintenanceEnd`.
    (!(comparison.compareOutput || a.Type === 'maintenance') || a.Output === b.Output) &&
    (!comparison.compareTags || isSameValue(a.ServiceTags, b.ServiceTags))
  );
}

function compared<Name extends string>(fields: Readonly<Record<Name, unknown>>, ...excluded: Name[]): Name[] {
  const names = Object.keys(fields) as Name[];
  return names.filter((name) => !(name in INDEXES) && !excluded.includes(name));
}

export interface DesiredNode {
  readonly id: string;
  readonly taggedAddresses: Readonly<Record<string, string>>;
  readonly meta: Readonly<Record<string, string>>;
  readonly locality?: Locality | undefined;
}

/** Compares ID, tagged addresses, metadata and locality. The leader maintains the address. */
export function isSameNode(desired: DesiredNode, node: Node): boolean {
  return (
    desired.id === node.ID &&
    isSameValue(desired.taggedAddresses, node.TaggedAddresses) &&
    isSameValue(desired.meta, node.Meta) &&
    isSameValue(desired.locality, node.Locality)
  );
}

/** Deep equality that treats null, undefined, '', 0, false, `[]` and `{}` as equal. */
function isSameValue(a: unknown, b: unknown): boolean {
  if (a === b) return true;
  if (isEmptyValue(a) || isEmptyValue(b)) return isEmptyValue(a) && isEmptyValue(b);
  if (Array.isArray(a) || Array.isArray(b)) {
    if (!Array.isArray(a) || !Array.isArray(b) || a.length !== b.length) return false;
    return a.every((item, at) => isSameValue(item, b[at]));
  }
  if (!isObject(a) || !isObject(b)) return false;
  for (const key of Object.keys(a)) if (!isSameField(a, b, key)) return false;
  for (const key of Object.keys(b)) if (!Object.hasOwn(a, key) && !isSameField(a, b, key)) return false;
  return true;
}

/** A string field differs from an absent one even if it is empty: `{a: ''}` is not `{}`. */
function isSameField(a: Record<string, unknown>, b: Record<string, unknown>, key: string): boolean {
  const left = a[key];
  const right = b[key];
  if (typeof left === 'string' || typeof right === 'string') return left === right;
  return isSameValue(left, right);
}

function isEmptyValue(value: unknown): boolean {
  if (value === null || value === undefined || value === 0 || value === false || value === '') return true;
  if (Array.isArray(value)) return value.length === 0;
  return isObject(value) && Object.keys(value).length === 0;
}

function isObject(value: unknown): value is Record<string, unknown> {
  return typeof value === 'object' && value !== null;
}
