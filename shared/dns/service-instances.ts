/** Renders the records of one service instance. */

import type { InstanceSummary } from '../catalog/instance-lists.ts';
import { isPortInRange } from '../catalog/service-ports.ts';
import { parseIp } from '../formats/ip.ts';
import { hexOf } from './addresses.ts';
import type { DnsConfig } from './config.ts';
import { srvWeight } from './health.ts';
import { peerOf } from './lookups.ts';
import type { ResourceRecord } from './message.ts';
import { binaryText, type Name, nameFromText } from './name.ts';
import { TYPE_SRV } from './record-types.ts';
import {
  addressRecord,
  nameInZone,
  nodeMetaRecords,
  srvRecord,
  takesServiceAddress,
  type ZoneNames,
} from './records.ts';
import { nodeAddress, serviceAddress, servicePort } from './translation.ts';

/** An instance with an IP address of the queried family. */
export interface AddressInstance {
  readonly kind: 'address';
  /** An answer contains at most one instance per key. */
  readonly key: string;
  /** A, AAAA or SRV; its owner is the question's name. */
  readonly answer: ResourceRecord;
  /** SRV only: the address of the target, then the node's meta. */
  readonly additional: readonly ResourceRecord[];
}

/** An instance whose address is a host name. */
export interface HostInstance {
  readonly kind: 'host';
  readonly key: string;
  readonly host: Name;
  /** SRV only. */
  readonly answer: ResourceRecord | undefined;
  readonly texts: readonly ResourceRecord[];
}

export type Instance = AddressInstance | HostInstance;

/** How a lookup result is to be rendered. */
export interface Rendering {
  readonly type: number;
  /** The queried datacenter, or that of a prepared query's result. It appears in SRV target names. */
  readonly datacenter: string;
  readonly ttl: number;
  readonly config: DnsConfig;
  readonly zone: ZoneNames;
  /** The queried name in the primary zone, case-folded. */
  readonly ownName: string;
}

/**
 * Chooses between the service and node address. Returns undefined if there is no record of the queried type.
 */
export function renderInstance(entry: InstanceSummary, rendering: Rendering): Instance | undefined {
  const { type, datacenter, config } = rendering;
  // An SRV record has 16 bits, and would name another port.
  if (type === TYPE_SRV && !isPortInRange(servicePort(entry.Service, datacenter, config))) return undefined;
  const ofService = serviceAddress(entry.Service, datacenter, type, config);
  if (ofService === '' && entry.HasNoAddress) return undefined;
  const ofNode = nodeAddress(entry.Node, type, config);
  const serviceIp = parseIp(ofService);
  const nodeIp = parseIp(ofNode);
  if (serviceIp !== undefined) return addressInstance(entry, serviceIp, 'addr', rendering);
  if (ofService === '' && nodeIp !== undefined) {
    const target = ofNode === entry.Node.Address ? 'node' : 'addr';
    return addressInstance(entry, nodeIp, target, rendering);
  }
  const host = nameFromText(ofService === '' ? ofNode : ofService);
  if (host === undefined || host.suffixes.length === 0) return undefined;
  // A CNAME to the queried name itself would be a loop.
  if (host.folded === rendering.ownName && ofService !== '' && nodeIp !== undefined)
    return addressInstance(entry, nodeIp, 'node', rendering);
  return {
    kind: 'host',
    key: type === TYPE_SRV ? srvKey(entry, rendering) : host.folded,
    host,
    answer: type === TYPE_SRV ? srvAnswer(entry, host, rendering) : undefined,
    texts: type === TYPE_SRV ? metaTexts(entry, rendering) : [],
  };
}

function addressInstance(
  entry: InstanceSummary,
  ip: Uint8Array,
  targetKind: 'node' | 'addr',
  rendering: Rendering,
): AddressInstance | undefined {
  const { type, ttl } = rendering;
  if (!takesServiceAddress(type, ip)) return undefined;
  if (type !== TYPE_SRV) {
    const answer = addressRecord(undefined, ttl, ip);
    return { kind: 'address', key: binaryText(ip, 0, ip.length), answer, additional: [] };
  }
  const target = srvTarget(entry, ip, targetKind, rendering);
  if (target === undefined) return undefined;
  return {
    kind: 'address',
    key: srvKey(entry, rendering),
    answer: srvAnswer(entry, target, rendering),
    additional: [addressRecord(target, ttl, ip), ...metaTexts(entry, rendering)],
  };
}

/**
 * Falls back to an `.addr.` name if the node name is not valid in DNS, so that the instance stays reachable.
 */
function srvTarget(
  entry: InstanceSummary,
  ip: Uint8Array,
  kind: 'node' | 'addr',
  rendering: Rendering,
): Name | undefined {
  const named = kind === 'node' ? nodeName(entry, rendering) : undefined;
  return named ?? nameInZone(rendering.zone, hexOf(ip), 'addr', rendering.datacenter);
}

/** A prepared query can also return a peer's nodes, whose names local ones may have too. */
function nodeName({ Node: node }: InstanceSummary, { datacenter, zone }: Rendering): Name | undefined {
  const peer = peerOf(node);
  return nameInZone(zone, node.Node, 'node', peer === undefined ? datacenter : `${peer}.peer`);
}

function srvAnswer(
  entry: InstanceSummary,
  target: Name,
  { ttl, datacenter, config }: Rendering,
): ResourceRecord {
  return srvRecord(ttl, srvWeight(entry), servicePort(entry.Service, datacenter, config), target);
}

function srvKey(entry: InstanceSummary, { type, datacenter, config }: Rendering): string {
  const address = serviceAddress(entry.Service, datacenter, type, config);
  return JSON.stringify([entry.Node.Node, address, servicePort(entry.Service, datacenter, config)]);
}

function metaTexts(entry: InstanceSummary, rendering: Rendering): ResourceRecord[] {
  if (!rendering.config.enableAdditionalNodeMetaTxt) return [];
  const owner = nodeName(entry, rendering);
  return owner === undefined ? [] : nodeMetaRecords(owner, rendering.ttl, entry.Node.Meta);
}
