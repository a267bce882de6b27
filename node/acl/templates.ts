/** The built-in policy templates, which also define the rules of service and node identities. */

import type { PolicyTemplate, TemplatedPolicy } from '../../shared/model/acl.ts';

/** Valid service and node names in identities. */
export const IDENTITY_NAME = /^[a-z0-9]([a-z0-9_-]{0,254}[a-z0-9])?$/;

interface Template {
  /** Consul's ID of the template, which is part of content hashes. */
  readonly id: string;
  readonly description: string;
  /** Valid values of the `name` variable, none of which needs escaping in HCL. Absent if there is no variable. */
  readonly names?: RegExp;
  readonly rules: (name: string) => string;
}

const rule = (resource: string, name: string, access: string): string =>
  `\n${resource} "${name}" {\n\tpolicy = "${access}"\n}`;
const readAll = (...resources: string[]): string =>
  resources.map((resource) => rule(`${resource}_prefix`, '', 'read')).join('');
const reservedId = (digit: number): string => `00000000-0000-0000-0000-00000000000${digit}`;

export const serviceRules = (name: string): string =>
  rule('service', name, 'write') +
  rule('service', `${name}-sidecar-proxy`, 'write') +
  readAll('service', 'node');
export const nodeRules = (name: string): string => rule('node', name, 'write') + readAll('service');
const teamRules = (name: string): string =>
  rule('service', name, 'write') +
  rule('service_prefix', `${name}-`, 'write') +
  rule('key_prefix', `${name}/`, 'write') +
  // The markers in which `apply` records the owners of keys.
  rule('key_prefix', `proconsul/owners/${name}/`, 'write') +
  rule('key_prefix', `proconsul/owners/${name}-`, 'write') +
  // Only sessions that are created through a gateway belong to a token.
  rule('session', '', 'write') +
  readAll('service', 'node', 'query');
const NOMAD_RULES = readAll('agent', 'node') + rule('service_prefix', '', 'write');

export const TEMPLATES: ReadonlyMap<string, Template> = new Map(
  Object.entries<Template>({
    'builtin/api-gateway': {
      id: reservedId(8),
      description: 'Register an API gateway, and read the catalog and the mesh configuration.',
      names: /^[\w.-]{1,256}$/,
      rules: (name) => `mesh = "read"${readAll('node', 'service')}${rule('service', name, 'write')}`,
    },
    'builtin/dns': {
      id: reservedId(5),
      description: 'Read all nodes, services and prepared queries, as DNS lookups do.',
      rules: () => readAll('node', 'service', 'query'),
    },
    'builtin/node': {
      id: reservedId(4),
      description: 'Register a node and read all services.',
      names: IDENTITY_NAME,
      rules: nodeRules,
    },
    'builtin/nomad-client': {
      id: reservedId(9),
      description: 'Register any service, and read all agents, nodes and keys.',
      rules: () => NOMAD_RULES + readAll('key'),
    },
    'builtin/nomad-server': {
      id: reservedId(6),
      description: 'Manage ACLs, register any service, and read all agents and nodes.',
      rules: () => `\nacl = "write"${NOMAD_RULES}`,
    },
    'builtin/service': {
      id: reservedId(3),
      description: 'Register a service and its sidecar, and read all services and nodes.',
      names: IDENTITY_NAME,
      rules: serviceRules,
    },
    'builtin/team': {
      // Consul has no such template.
      id: '00000000-0000-0000-0000-000000000100',
      description:
        "Manage a team's services, keys and sessions, and read all services, nodes and prepared queries.",
      // With a dash, one team's prefix could cover another team. The other two names would cover the cluster's own entries.
      names: /^(?!(?:pro)?consul$)[a-z0-9][a-z0-9_]{0,62}$/,
      rules: teamRules,
    },
  }),
);

/** @returns why the templated policy is invalid, or undefined if it is valid */
export function templateProblem({ TemplateName, TemplateVariables }: TemplatedPolicy): string | undefined {
  const template = TEMPLATES.get(TemplateName);
  if (template === undefined) return `no such ACL templated policy with Name ${JSON.stringify(TemplateName)}`;
  const name = TemplateVariables?.name ?? '';
  if (template.names === undefined || template.names.test(name)) return undefined;
  const reason =
    name === '' ? 'name is required' : `name ${JSON.stringify(name)} must match ${template.names.source}`;
  return `validation error for templated policy "${TemplateName}": ${reason}`;
}

/** The templates in the API's format. */
export function describeTemplates(): readonly PolicyTemplate[] {
  const schemaOf = ({ source: pattern }: RegExp): string =>
    JSON.stringify({ type: 'object', properties: { name: { type: 'string', pattern } }, required: ['name'] });
  return [...TEMPLATES].map(([TemplateName, { description, names, rules }]) => ({
    TemplateName,
    Schema: names === undefined ? '' : schemaOf(names),
    Template: rules('{{.Name}}'),
    Description: description,
  }));
}
