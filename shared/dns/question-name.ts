/** Parses a query name into a lookup, using its zone, keyword label and datacenter suffix. */

import { addressOfReverseName } from './addresses.ts';
import type { ServiceLookup } from './lookups.ts';
import { foldCase, labelTexts, type Name, nameFromWire } from './name.ts';
import { TYPE_SRV } from './record-types.ts';

/** The lookup that a query name denotes. */
export type QueryTarget =
  /** `port` selects a named port. Undefined selects the service's default port. */
  | { readonly kind: 'service'; readonly lookup: ServiceLookup; readonly port?: string }
  /** A name, or an ID prefix. */
  | { readonly kind: 'node'; readonly node: string; readonly datacenter: string }
  | { readonly kind: 'query'; readonly query: string; readonly datacenter: string }
  /** An `.addr.` name. The label has not been validated as an address. */
  | { readonly kind: 'address'; readonly label: string }
  /** A `.virtual.` name. It never resolves, because only Consul's service mesh has virtual IPs. */
  | { readonly kind: 'virtual' }
  /** A lookup among the imports from a peered cluster. Only Consul has peers. */
  | { readonly kind: 'peered'; readonly peer: string; readonly target: QueryTarget }
  /** It names a namespace, partition or sameness group of Consul Enterprise. */
  | { readonly kind: 'enterprise' }
  /** `address` is undefined unless the name is a complete reverse name. */
  | { readonly kind: 'reverse'; readonly address: string | undefined }
  /** The name is in a served zone but matches no known pattern. */
  | { readonly kind: 'invalid' }
  /** The name is outside the served zones. */
  | { readonly kind: 'foreign' };

export interface ParsedName {
  readonly name: Name;
  readonly target: QueryTarget;
  /** The zone apex in the name's letter case, or undefined outside the served zones. */
  readonly apex: Name | undefined;
}

/** The configuration needed to parse names. */
export interface Zones {
  /** Labels, lower case. */
  readonly domain: readonly string[];
  /** Empty if there is no alternative domain. */
  readonly altDomain: readonly string[];
  readonly datacenter: string;
}

const INVALID: QueryTarget = { kind: 'invalid' };
const FOREIGN: QueryTarget = { kind: 'foreign' };
const VIRTUAL: QueryTarget = { kind: 'virtual' };
const ENTERPRISE: QueryTarget = { kind: 'enterprise' };
/** Each follows a name, as in `web.service.team.ns.dc1.dc`. */
const MARKS: ReadonlySet<string> = new Set(['dc', 'peer', 'ns', 'ap', 'sg']);
const KEYWORDS: ReadonlySet<string> = new Set([
  'service',
  'connect',
  'virtual',
  'ingress',
  'node',
  'query',
  'addr',
]);

export function zoneLabels(domain: string): string[] {
  return foldCase(domain)
    .split('.')
    .filter((label) => label !== '');
}

/** @param wire a valid, uncompressed name; retained without copying */
export function parseQueryName(wire: Uint8Array, type: number, zones: Zones): ParsedName {
  const name = nameFromWire(wire);
  const labels = labelTexts(wire).map((label) => label.toLowerCase());
  const inside = [zones.domain, zones.altDomain]
    .filter((zone) => zone.length > 0 && endsWith(labels, zone))
    .map((zone) => zone.length);
  if (inside.length > 0) {
    const apexAt = labels.length - Math.max(...inside);
    const apex = nameFromWire(wire.subarray(name.starts[apexAt]));
    const own = labels.slice(0, apexAt);
    const target = parseZoneLabels(own, type, zones.datacenter);
    return {
      name,
      target: target.kind === 'enterprise' && hasSearchDomain(own, zones) ? INVALID : target,
      apex,
    };
  }
  return { name, target: readOutside(labels, type, zones), apex: undefined };
}

/** Whether the name lies strictly inside one of the zones, so that it is resolved here. */
export function isInsideZones(wire: Uint8Array, zones: Zones): boolean {
  const labels = labelTexts(wire).map((label) => label.toLowerCase());
  return [zones.domain, zones.altDomain].some(
    (zone) => zone.length > 0 && labels.length > zone.length && endsWith(labels, zone),
  );
}

/** A search list makes `web.service.consul.dc1.consul` of a full name. Some resolvers stop searching at a SERVFAIL. */
function hasSearchDomain(labels: readonly string[], { domain, altDomain, datacenter }: Zones): boolean {
  return [domain, altDomain].some((zone) => zone.length > 0 && endsWith(labels, [...zone, datacenter]));
}

function readOutside(labels: readonly string[], type: number, zones: Zones): QueryTarget {
  if (labels.at(-1) === 'arpa') return { kind: 'reverse', address: addressOfReverseName(labels) };
  return zones.domain.length === 0 ? parseZoneLabels(labels, type, zones.datacenter) : FOREIGN;
}

/** @param labels lower case, without the zone */
export function parseZoneLabels(labels: readonly string[], type: number, ownDatacenter: string): QueryTarget {
  // `web.service.admin.port`. The port is taken out first, because its name may be a keyword.
  const at = labels.findLastIndex((label, i) => label === 'service' && labels[i + 2] === 'port');
  const [port, , ...suffix] = labels.slice(at + 1);
  if (at < 1 || port === undefined || suffix.some((label) => KEYWORDS.has(label)))
    return parseLookup(labels, type, ownDatacenter);
  const target = parseLookup([...labels.slice(0, at + 1), ...suffix], type, ownDatacenter);
  return withPort(target, port);
}

function withPort(target: QueryTarget, port: string): QueryTarget {
  if (target.kind === 'peered') return { ...target, target: withPort(target.target, port) };
  if (target.kind === 'enterprise') return target;
  return target.kind === 'service' && target.port === undefined ? { ...target, port } : INVALID;
}

function parseLookup(labels: readonly string[], type: number, ownDatacenter: string): QueryTarget {
  const at = labels.findLastIndex((label) => KEYWORDS.has(label) || isShortForm(label, type));
  const keyword = labels[at];
  if (keyword === undefined) return INVALID;
  const isShort = !KEYWORDS.has(keyword);
  const parts = labels.slice(0, isShort ? at + 1 : at);
  if (parts.length === 0) return INVALID;
  const read = (datacenter: string) => readParts(isShort ? 'service' : keyword, parts, datacenter);
  const suffix = labels.slice(at + 1);
  // The datacenter can be followed by a `dc` label: `web.service.dc1.dc`.
  const [name = ownDatacenter, mark = 'dc'] = suffix;
  if (suffix.length <= 2 && mark === 'dc') return read(name);
  if (suffix.length === 2 && mark === 'peer') {
    if (keyword === 'virtual') return VIRTUAL;
    return keyword === 'query' ? INVALID : { kind: 'peered', peer: name, target: read('') };
  }
  return isEnterpriseSuffix(suffix, ownDatacenter) ? ENTERPRISE : INVALID;
}

/** Pairs of a name and a mark, or the older form `NAMESPACE.DATACENTER`. */
function isEnterpriseSuffix(suffix: readonly string[], ownDatacenter: string): boolean {
  if (suffix.length === 2 && suffix[1] === ownDatacenter) return true;
  const marks = suffix.filter((_, i) => i % 2 === 1);
  const isPaired = suffix.length === 2 * marks.length && marks.every((mark) => MARKS.has(mark));
  return isPaired && marks.some((mark) => mark !== 'dc' && mark !== 'peer');
}

/** In SRV questions `_web._tcp.consul` is `_web._tcp.service.consul`. */
function isShortForm(label: string, type: number): boolean {
  return type === TYPE_SRV && label.startsWith('_');
}

function readParts(keyword: string, parts: readonly string[], datacenter: string): QueryTarget {
  const last = parts.at(-1) ?? '';
  switch (keyword) {
    case 'service': {
      const [port = '', mark] = parts;
      if (parts.length !== 3 || mark !== 'port')
        return { kind: 'service', lookup: serviceLookup(parts, datacenter) };
      return { kind: 'service', lookup: serviceLookup([last], datacenter), port };
    }
    case 'connect':
    case 'ingress':
      return { kind: 'service', lookup: { service: last, tag: undefined, kind: keyword, datacenter } };
    case 'node':
      return { kind: 'node', node: parts.join('.'), datacenter };
    case 'query':
      return { kind: 'query', query: queryName(parts), datacenter };
    case 'virtual':
      return VIRTUAL;
    default:
      return parts.length === 1 ? { kind: 'address', label: last } : INVALID;
  }
}

function serviceLookup(parts: readonly string[], datacenter: string): ServiceLookup {
  const [first = '', second = ''] = parts;
  if (parts.length === 2 && first.startsWith('_') && second.startsWith('_')) {
    const tag = second.slice(1);
    const isAny = tag === 'tcp' || tag === '';
    return { service: first.slice(1), tag: isAny ? undefined : tag, kind: 'service', datacenter };
  }
  const tag = parts.slice(0, -1).join('.');
  return { service: parts.at(-1) ?? '', tag: tag === '' ? undefined : tag, kind: 'service', datacenter };
}

/** `_db._tcp.query` asks for the query `db`. */
function queryName(parts: readonly string[]): string {
  const [first = ''] = parts;
  const isUnderscored = parts.length > 1 && first.startsWith('_') && parts.at(-1)?.startsWith('_') === true;
  return isUnderscored ? parts.slice(0, -1).join('.').slice(1) : parts.join('.');
}

function endsWith(labels: readonly string[], zone: readonly string[]): boolean {
  const from = labels.length - zone.length;
  return from >= 0 && zone.every((label, i) => labels[from + i] === label);
}
