/** `acl token read -expanded`: prints a token's effective rules and the agent's default policies. */

import type { TemplatedPolicy } from '../../../../shared/model/acl.ts';
import { printable } from '../../../cli-runtime/table.ts';
import { type Grants, templateLines } from './grants.ts';

interface Policy {
  readonly ID: string;
  readonly Name: string;
  readonly Description: string;
  readonly Rules: string;
}

interface Role extends Grants, Pick<Policy, 'Description' | 'ID' | 'Name'> {}

export interface Expansion extends Grants {
  readonly ExpandedPolicies?: readonly Policy[] | null;
  readonly ExpandedRoles?: readonly Role[] | null;
  readonly AgentACLDefaultPolicy?: string;
  readonly AgentACLDownPolicy?: string;
  readonly ResolvedByAgent?: string;
}

export function expandedText(token: Expansion): string {
  const policies = token.ExpandedPolicies ?? [];
  const roles = (token.ExpandedRoles ?? []).map((role) => {
    const head = `Role Name: ${role.Name}\n\tID: ${role.ID}\n\tDescription: ${printable(role.Description)}\n`;
    return `${head}${grantedText(role, policies).replace(/^(?=.)/gm, '\t')}`;
  });
  return `${grantedText(token, policies)}${section('Roles', roles)}=== End of Authorizer Layer 0: Token ===
=== Start of Authorizer Layer 2: Agent Configuration Defaults (Inherited) ===
Description: Defined at request-time by the agent that resolves the ACL token; other agents may have different configuration defaults
Resolved By Agent: ${JSON.stringify(token.ResolvedByAgent)}

Default Policy: ${token.AgentACLDefaultPolicy}
	Description: Backstop rule used if no preceding layer has a matching rule (refer to default_policy option in agent configuration)

Down Policy: ${token.AgentACLDownPolicy}
	Description: Defines what to do if this Token's information cannot be read from the primary_datacenter (refer to down_policy option in agent configuration)

`;
}

function grantedText(grants: Grants, policies: readonly Policy[]): string {
  const linked = (grants.Policies ?? []).flatMap(
    ({ ID }) => policies.find((policy) => policy.ID === ID) ?? [],
  );
  const identity = (kind: 'node' | 'service', name = '', where = '') => {
    const Description = `synthetic policy for ${kind} identity ${JSON.stringify(name)}`;
    const Rules = policies.find((policy) => policy.Description === Description)?.Rules ?? '';
    return `Name: ${name} (${where})\n\tDescription: ${printable(Description)}\n\tRules:${indented(Rules)}\n\n`;
  };
  return [
    section(
      'Policies',
      linked.map(
        ({ Description, ID, Name, Rules }) =>
          `Policy Name: ${Name}\n\tID: ${ID}\n\tDescription: ${printable(Description)}\n\tRules:\n\t\t${indented(Rules)}\n\n`,
      ),
    ),
    section(
      'Service Identities',
      (grants.ServiceIdentities ?? []).map(({ Datacenters = [], ServiceName }) =>
        identity('service', ServiceName, `Datacenters: ${Datacenters.join(', ') || 'all'}`),
      ),
    ),
    section(
      'Node Identities',
      (grants.NodeIdentities ?? []).map(({ Datacenter, NodeName }) =>
        identity('node', NodeName, `Datacenter: ${Datacenter}`),
      ),
    ),
    section(
      'Templated Policies',
      (grants.TemplatedPolicies ?? []).map(
        (policy) =>
          `${templateLines(policy).join('\n\t')}\n\tRules:${indented(templateRules(policy, policies))}\n\n`,
      ),
    ),
  ].join('');
}

/** The response does not link a template to its policy, whose first writable resource has the variable's name. */
function templateRules(
  { TemplateName, TemplateVariables }: TemplatedPolicy,
  policies: readonly Policy[],
): string {
  const rendered = policies.filter(({ Description }) =>
    Description.endsWith(`templated policy: ${TemplateName}`),
  );
  const named = rendered.find(
    ({ Rules }) => /^(?:service|node) "(.*)"/m.exec(Rules)?.[1] === TemplateVariables?.name,
  );
  return (named ?? rendered[0])?.Rules ?? '';
}

const indented = (rules: string) => rules.replaceAll('\n', '\n\t\t');

/** Prints a title and the items, indented by one tab. */
function section(title: string, items: readonly string[]): string {
  return items.length === 0 ? '' : `${title}:\n${items.join('').replace(/^(?=.)/gm, '\t')}`;
}
