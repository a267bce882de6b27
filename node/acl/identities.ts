/** Synthetic policies for service and node identities. */

import type { NodeIdentity, ServiceIdentity } from '../../shared/model/acl.ts';

/** The synthetic policy of an identity, as shown by `?expanded`. */
export interface IdentityPolicy {
  readonly ID: string;
  readonly Name: string;
  readonly Description: string;
  readonly Rules: string;
  /** Empty means all datacenters. */
  readonly Datacenters: readonly string[];
}

/**
 * Returns the policies for the identities of a token and its roles. A service listed twice gets the union of
 * its datacenters.
 */
export function identityPolicies(
  services: readonly ServiceIdentity[],
  nodes: readonly NodeIdentity[],
): readonly IdentityPolicy[] {
  const ofServices = [...Map.groupBy(services, ({ ServiceName }) => ServiceName)].map(([name, same]) => {
    const lists = same.map(({ Datacenters }) => Datacenters ?? []);
    const isEverywhere = lists.some((list) => list.length === 0);
    return serviceIdentityPolicy(name, isEverywhere ? [] : [...new Set(lists.flat())].sort());
  });
  const ofNodes = nodes.map(({ Datacenter, NodeName }) => nodeIdentityPolicy(NodeName, Datacenter));
  return [...ofServices, ...ofNodes];
}

/** Allows registering the service and its sidecar, and reading all services and nodes. */
export function serviceIdentityPolicy(service: string, datacenters: readonly string[] = []): IdentityPolicy {
  const rules =
    rule('service', service, 'write') +
    rule('service', `${service}-sidecar-proxy`, 'write') +
    rule('service_prefix', '', 'read') +
    rule('node_prefix', '', 'read');
  return identityPolicy(`service identity "${service}"`, rules, datacenters);
}

/** Allows registering the node and reading all services. */
export function nodeIdentityPolicy(node: string, datacenter: string): IdentityPolicy {
  const rules = rule('node', node, 'write') + rule('service_prefix', '', 'read');
  return identityPolicy(`node identity "${node}"`, rules, [datacenter]);
}

/** The 128-bit FNV-1a hash of empty input, which Consul appends to the rules to form the ID. */
const EMPTY_SUM = '6c62272e07bb014262b821756295c58d';

function identityPolicy(whose: string, Rules: string, Datacenters: readonly string[]): IdentityPolicy {
  const ID = Buffer.from(Rules).toString('hex') + EMPTY_SUM;
  return {
    ID,
    Name: `synthetic-policy-${ID}`,
    Description: `synthetic policy for ${whose}`,
    Rules,
    Datacenters,
  };
}

function rule(word: string, name: string, level: string): string {
  return `\n${word} "${name}" {\n\tpolicy = "${level}"\n}`;
}
