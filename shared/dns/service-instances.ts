/** Renders a service's records once per lookup result and samples them for each query. */

import { isPortInRange } from '../catalog/service-ports.ts';
import { type Random, randomInt } from '../env.ts';
import { parseIp } from '../formats/ip.ts';
import type { HealthEntry } from '../model/catalog.ts';
import { hexOf } from './addresses.ts';
import type { DnsConfig } from './config.ts';
import { srvWeight } from './health.ts';
import { peerOf } from './lookups.ts';
import type { ResourceRecord } from './message.ts';
import { type Name, nameFromText } from './name.ts';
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
  /** The deduplication key: an answer contains at most one instance per ID. */
  readonly id: number;
  /** A, AAAA or SRV; its owner is the question's name. */
  readonly answer: ResourceRecord;
  /** SRV only: the address of the target, then the node's meta. */
  readonly additional: readonly ResourceRecord[];
}

/** An instance whose address is a host name. */
export interface HostInstance {
  readonly kind: 'host';
  readonly id: number;
  readonly host: Name;
  /** SRV only. */
  readonly answer: ResourceRecord | undefined;
  readonly texts: readonly ResourceRecord[];
  /**
   * The node's records, used if the host name is the queried name. Undefined if the address family does not
   * match.
   */
  readonly ownNode: AddressInstance | undefined;
  /** The service has an address and the node's is an IP: the condition for `ownNode`. */
  readonly mayBeOwnName: boolean;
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
}

/**
 * Samples instances without replacement.
 *
 * Invariant: `#order` is a permutation of the instances (any permutation can seed the next shuffle), and
 * `#drawnAt[id]` is the number of the last draw that returned that ID.
 */
export class InstanceSampler {
  /** The number of healthy instances, including those without records of the queried type. */
  readonly given: number;
  readonly hosts: number;
  /** The number of distinct IDs. */
  readonly distinct: number;
  readonly #order: Instance[];
  readonly #drawnAt: Uint32Array;
  #draw = 0;

  constructor(given: number, instances: readonly Instance[], ids: number) {
    this.given = given;
    this.#order = [...instances];
    this.#drawnAt = new Uint32Array(ids);
    this.hosts = instances.filter((instance) => instance.kind === 'host').length;
    this.distinct = new Set(instances.map((instance) => instance.id)).size;
  }

  /**
   * Returns up to `count` instances with distinct IDs.
   *
   * @param random undefined preserves the lookup order
   */
  draw(count: number, random: Random | undefined): Instance[] {
    this.#draw = (this.#draw + 1) >>> 0;
    if (this.#draw === 0) this.#drawnAt.fill(0);
    const order = this.#order;
    const drawn: Instance[] = [];
    for (let i = 0; i < order.length && drawn.length < count; i++) {
      if (random !== undefined) swap(order, i, i + randomInt(random, order.length - i));
      const instance = order[i] as Instance;
      if (this.#drawnAt[instance.id] === this.#draw) continue;
      this.#drawnAt[instance.id] = this.#draw;
      drawn.push(instance);
    }
    return drawn;
  }

  /** Returns all instances, including duplicates. */
  all(random: Random | undefined): readonly Instance[] {
    const order = this.#order;
    if (random !== undefined)
      for (let i = order.length - 1; i > 0; i--) swap(order, i, randomInt(random, i + 1));
    return [...order];
  }
}

/** @param entries healthy, in the order of the result */
export function renderInstances(entries: readonly HealthEntry[], rendering: Rendering): InstanceSampler {
  const ids = new Map<string, number>();
  const idOf = (key: string) => {
    const id = ids.get(key) ?? ids.size;
    ids.set(key, id);
    return id;
  };
  const instances: Instance[] = [];
  for (const entry of entries) {
    const instance = renderInstance(entry, rendering, idOf);
    if (instance !== undefined) instances.push(instance);
  }
  return new InstanceSampler(entries.length, instances, ids.size);
}

/**
 * Chooses between the service and node address. Returns undefined if there is no record of the queried type.
 */
function renderInstance(
  entry: HealthEntry,
  rendering: Rendering,
  idOf: (key: string) => number,
): Instance | undefined {
  const { type, datacenter, config } = rendering;
  // An SRV record has 16 bits, and would name another port.
  if (type === TYPE_SRV && !isPortInRange(servicePort(entry.Service, datacenter, config))) return undefined;
  const ofService = serviceAddress(entry.Service, datacenter, type, config);
  const ofNode = nodeAddress(entry.Node, type, config);
  const serviceIp = parseIp(ofService);
  const nodeIp = parseIp(ofNode);
  if (serviceIp !== undefined) return addressInstance(entry, serviceIp, 'addr', rendering, idOf);
  if (ofService === '' && nodeIp !== undefined) {
    const target = ofNode === entry.Node.Address ? 'node' : 'addr';
    return addressInstance(entry, nodeIp, target, rendering, idOf);
  }
  const host = nameFromText(ofService === '' ? ofNode : ofService);
  if (host === undefined || host.suffixes.length === 0) return undefined;
  const mayBeOwnName = ofService !== '' && nodeIp !== undefined;
  return {
    kind: 'host',
    id: idOf(type === TYPE_SRV ? srvKey(entry, rendering) : `host ${host.folded}`),
    host,
    answer: type === TYPE_SRV ? srvAnswer(entry, host, rendering) : undefined,
    texts: type === TYPE_SRV ? metaTexts(entry, rendering) : [],
    mayBeOwnName,
    ownNode: mayBeOwnName ? addressInstance(entry, nodeIp, 'node', rendering, idOf) : undefined,
  };
}

function addressInstance(
  entry: HealthEntry,
  ip: Uint8Array,
  targetKind: 'node' | 'addr',
  rendering: Rendering,
  idOf: (key: string) => number,
): AddressInstance | undefined {
  const { type, ttl } = rendering;
  if (!takesServiceAddress(type, ip)) return undefined;
  if (type !== TYPE_SRV) {
    const answer = addressRecord(undefined, ttl, ip);
    return { kind: 'address', id: idOf(hexOf(ip)), answer, additional: [] };
  }
  const target = srvTarget(entry, ip, targetKind, rendering);
  if (target === undefined) return undefined;
  return {
    kind: 'address',
    id: idOf(srvKey(entry, rendering)),
    answer: srvAnswer(entry, target, rendering),
    additional: [addressRecord(target, ttl, ip), ...metaTexts(entry, rendering)],
  };
}

/**
 * Falls back to an `.addr.` name if the node name is not valid in DNS, so that the instance stays reachable.
 */
function srvTarget(
  entry: HealthEntry,
  ip: Uint8Array,
  kind: 'node' | 'addr',
  rendering: Rendering,
): Name | undefined {
  const named = kind === 'node' ? nodeName(entry, rendering) : undefined;
  return named ?? nameInZone(rendering.zone, hexOf(ip), 'addr', rendering.datacenter);
}

/** A prepared query can also return a peer's nodes, whose names local ones may have too. */
function nodeName({ Node: node }: HealthEntry, { datacenter, zone }: Rendering): Name | undefined {
  const peer = peerOf(node);
  return nameInZone(zone, node.Node, 'node', peer === undefined ? datacenter : `${peer}.peer`);
}

function srvAnswer(entry: HealthEntry, target: Name, { ttl, datacenter, config }: Rendering): ResourceRecord {
  return srvRecord(ttl, srvWeight(entry), servicePort(entry.Service, datacenter, config), target);
}

function srvKey(entry: HealthEntry, { type, datacenter, config }: Rendering): string {
  const address = serviceAddress(entry.Service, datacenter, type, config);
  return JSON.stringify([entry.Node.Node, address, servicePort(entry.Service, datacenter, config)]);
}

function metaTexts(entry: HealthEntry, rendering: Rendering): ResourceRecord[] {
  if (!rendering.config.enableAdditionalNodeMetaTxt) return [];
  const owner = nodeName(entry, rendering);
  return owner === undefined ? [] : nodeMetaRecords(owner, rendering.ttl, entry.Node.Meta);
}

function swap(items: Instance[], i: number, j: number): void {
  const held = items[i] as Instance;
  items[i] = items[j] as Instance;
  items[j] = held;
}
