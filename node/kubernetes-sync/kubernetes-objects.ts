/** The fields of Services, EndpointSlices and Nodes that the syncer uses. */

import { at, listAt, textAt } from '../agent/cloud-join/cloud-api.ts';
import type { Resource } from './kubernetes-api.ts';

export const ANNOTATION_PREFIX = 'consul.hashicorp.com/service-';

export interface KubernetesPort {
  /** May be empty if there is only one port. */
  readonly name: string;
  readonly port: number;
}

export interface KubernetesService {
  readonly namespace: string;
  readonly name: string;
  readonly createdAt: string;
  /** Without `ANNOTATION_PREFIX`. */
  readonly annotations: Readonly<Record<string, string>>;
  readonly type: string;
  readonly ports: readonly KubernetesPort[];
  readonly nodePorts: readonly KubernetesPort[];
  readonly externalIps: readonly string[];
  readonly ingress: readonly string[];
}

export interface EndpointSlice {
  /** `namespace/name` of its Service. */
  readonly service: string;
  readonly ports: readonly KubernetesPort[];
  readonly endpoints: readonly Endpoint[];
}

export interface Endpoint {
  readonly address: string;
  readonly state: 'ready' | 'not ready' | 'terminating';
  readonly refKind: string;
  readonly refName: string;
  readonly node: string;
  readonly zone: string;
}

export interface KubernetesNode {
  readonly name: string;
  readonly address: string;
  readonly region: string;
}

export const SERVICES: Resource<KubernetesService> = {
  path: '/api/v1/services',
  parse: (object) => ({
    namespace: textAt(object, 'metadata', 'namespace'),
    name: textAt(object, 'metadata', 'name'),
    createdAt: textAt(object, 'metadata', 'creationTimestamp'),
    annotations: Object.fromEntries(
      Object.entries(at(object, 'metadata', 'annotations') ?? {})
        .filter(([key]) => key.startsWith(ANNOTATION_PREFIX))
        .map(([key, value]) => [key.slice(ANNOTATION_PREFIX.length), String(value)]),
    ),
    type: textAt(object, 'spec', 'type'),
    ports: portsOf(listAt(object, 'spec', 'ports'), 'port'),
    nodePorts: portsOf(listAt(object, 'spec', 'ports'), 'nodePort'),
    externalIps: listAt(object, 'spec', 'externalIPs').map(String),
    ingress: listAt(object, 'status', 'loadBalancer', 'ingress')
      .map((ingress) => textAt(ingress, 'ip') || textAt(ingress, 'hostname'))
      .filter(Boolean),
  }),
};

export const ENDPOINT_SLICES: Resource<EndpointSlice> = {
  path: '/apis/discovery.k8s.io/v1/endpointslices',
  parse: (object) => ({
    service: `${textAt(object, 'metadata', 'namespace')}/${textAt(object, 'metadata', 'labels', 'kubernetes.io/service-name')}`,
    ports: portsOf(listAt(object, 'ports'), 'port'),
    endpoints: listAt(object, 'endpoints').flatMap((endpoint) =>
      listAt(endpoint, 'addresses').map((address) => ({
        address: String(address),
        state: stateOf(at(endpoint, 'conditions')),
        refKind: textAt(endpoint, 'targetRef', 'kind'),
        refName: textAt(endpoint, 'targetRef', 'name'),
        node: textAt(endpoint, 'nodeName'),
        zone: textAt(endpoint, 'zone'),
      })),
    ),
  }),
};

export const NODES: Resource<KubernetesNode> = {
  path: '/api/v1/nodes',
  parse(object) {
    const addresses = listAt(object, 'status', 'addresses');
    const first = (type: string) =>
      textAt(
        addresses.find((each) => at(each, 'type') === type),
        'address',
      );
    return {
      name: textAt(object, 'metadata', 'name'),
      address: first('ExternalIP') || first('InternalIP'),
      region: textAt(object, 'metadata', 'labels', 'topology.kubernetes.io/region'),
    };
  },
};

function portsOf(ports: readonly unknown[], field: string): KubernetesPort[] {
  return ports
    .map((port) => ({ name: textAt(port, 'name'), port: Number(at(port, field) ?? 0) }))
    .filter(({ port }) => port > 0);
}

/** With `publishNotReadyAddresses`, `ready` is always true, and only `serving` follows the pod. Both may be absent. */
function stateOf(conditions: unknown): Endpoint['state'] {
  if (at(conditions, 'terminating') === true) return 'terminating';
  return at(conditions, 'ready') === false || at(conditions, 'serving') === false ? 'not ready' : 'ready';
}
