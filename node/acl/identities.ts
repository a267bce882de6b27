/** Synthetic policies for service identities, node identities and templated policies. */

import type { AclToken, NodeIdentity, ServiceIdentity, TemplatedPolicy } from '../../shared/model/acl.ts';
import { nodeRules, serviceRules, TEMPLATES } from './templates.ts';

/** The synthetic policy of an identity, as shown by `?expanded`. */
export interface IdentityPolicy {
  readonly ID: string;
  readonly Name: string;
  readonly Description: string;
  readonly Rules: string;
  /** Empty means all datacenters. */
  readonly Datacenters: readonly string[];
}

export type GrantHolder = Pick<AclToken, 'NodeIdentities' | 'ServiceIdentities' | 'TemplatedPolicies'>;

/** @param holders a token and its roles */
export function syntheticPolicies(holders: readonly GrantHolder[]): readonly IdentityPolicy[] {
  return [
    ...identityPolicies(
      holders.flatMap((holder) => holder.ServiceIdentities ?? []),
      holders.flatMap((holder) => holder.NodeIdentities ?? []),
    ),
    ...holders.flatMap((holder) => holder.TemplatedPolicies ?? []).map(renderTemplate),
  ];
}

/** An unknown template, which a newer primary datacenter may replicate, grants nothing. */
export function renderTemplate({
  Datacenters = [],
  TemplateName,
  TemplateVariables,
}: TemplatedPolicy): IdentityPolicy {
  const rules = TEMPLATES.get(TemplateName)?.rules(TemplateVariables?.name ?? '') ?? '';
  return identityPolicy(`generated from templated policy: ${TemplateName}`, rules, Datacenters);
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
  return identityPolicy(`for service identity "${service}"`, serviceRules(service), datacenters);
}

/** Allows registering the node and reading all services. */
export function nodeIdentityPolicy(node: string, datacenter: string): IdentityPolicy {
  return identityPolicy(`for node identity "${node}"`, nodeRules(node), [datacenter]);
}

/** The name of a policy. A synthetic one is named after its origin, because its own name is hundreds of digits. */
export function readableName({ Name, Rules }: Pick<IdentityPolicy, 'Name' | 'Rules'>): string {
  if (!Name.startsWith(SYNTHETIC)) return Name;
  const name = /^(?:service|node) "([^"]*)"/m.exec(Rules)?.[1] ?? '';
  if (Rules === serviceRules(name)) return `service identity "${name}"`;
  if (Rules === nodeRules(name)) return `node identity "${name}"`;
  const [template] = [...TEMPLATES].find(([, { rules }]) => rules(name) === Rules) ?? [];
  return template === undefined ? Name : `template ${template} ${name}`.trim();
}

const SYNTHETIC = 'synthetic-policy-';
/** The 128-bit FNV-1a hash of empty input, which Consul appends to the rules to form the ID. */
const EMPTY_SUM = '6c62272e07bb014262b821756295c58d';

function identityPolicy(origin: string, Rules: string, Datacenters: readonly string[]): IdentityPolicy {
  const ID = Buffer.from(Rules).toString('hex') + EMPTY_SUM;
  return {
    ID,
    Name: SYNTHETIC + ID,
    Description: `synthetic policy ${origin}`,
    Rules,
    Datacenters,
  };
}
