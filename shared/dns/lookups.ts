/** The DNS resolver's interface to the catalog. Agents implement it directly, gateways over HTTP. */

import type { MaybePromise } from '../async/maybe-promise.ts';
import type { InstanceSummary } from '../catalog/instance-lists.ts';
import type { Node } from '../model/catalog.ts';
import type { RecordSelection } from '../model/prepared-query.ts';

export interface ServiceLookup {
  readonly service: string;
  /** Undefined matches any tag. */
  readonly tag: string | undefined;
  /** 'connect': proxies and native instances for the service. 'ingress': gateways exposing it. */
  readonly kind: 'service' | 'connect' | 'ingress';
  readonly datacenter: string;
}

export interface PreparedQueryAnswer {
  readonly service: string;
  readonly datacenter: string;
  readonly nodes: readonly InstanceSummary[];
  /** A Go duration, or '' if unset. */
  readonly ttl: string;
}

/**
 * Every call may throw a `ConsulError`: `no-path-to-datacenter` and `not-found` become NXDOMAIN, others
 * SERVFAIL. A lookup returns the same object until its data changes, so the resolver can cache rendered
 * records in a WeakMap. Callers must not mutate results.
 */
export interface DnsLookups {
  /** Finds a node by case-insensitive name, or else by a unique ID prefix of at least 2 characters. */
  node(name: string, datacenter: string): MaybePromise<Node | undefined>;
  /** All instances with node and checks, whatever their health, ordered by node then service ID. */
  service(lookup: ServiceLookup): MaybePromise<readonly InstanceSummary[]>;
  /**
   * Returns undefined if the query does not exist. `clientAddress` is used for `near=_ip`. The result may omit the
   * instances that the answer to `selection` has no room or no record for.
   */
  preparedQuery(
    nameOrId: string,
    datacenter: string,
    clientAddress: string,
    selection: RecordSelection,
  ): MaybePromise<PreparedQueryAnswer | undefined>;
  /** First node of the local datacenter with exactly this address. */
  nodeByAddress(address: string): MaybePromise<Node | undefined>;
  /** Name of the first service instance with exactly this service address. */
  serviceByAddress(address: string): MaybePromise<string | undefined>;
  /** Only a gateway has it. Undefined if the agents are known to be Proconsul's. */
  consul?(): MaybePromise<ConsulLookups | undefined>;
}

/** In front of Consul, names exist that Proconsul's own catalog cannot have. */
export interface ConsulLookups {
  /** Finds what was imported from this peer, and nothing local. */
  ofPeer(peer: string): Pick<DnsLookups, 'node' | 'service'>;
  /** Whether the address gets NXDOMAIN if both reverse lookups have found nothing. */
  denies(address: string): boolean;
}

/** The peer from which Consul has imported a node, or undefined for a local one. */
export function peerOf(node: object): string | undefined {
  return 'PeerName' in node && typeof node.PeerName === 'string' && node.PeerName !== ''
    ? node.PeerName
    : undefined;
}
