/** The tokens that servers create from `acl.tokens.initial_*`. */

import type { AgentTokens } from './agent-tokens.ts';

export interface InitialToken {
  /** The key in `acl.tokens`. */
  readonly setting: string;
  readonly secret: string;
  /** Created with the token. The management token has a built-in one. */
  readonly policy?: { readonly Name: string; readonly Rules: string };
}

const READS_NODES = 'node_prefix "" { policy = "read" }';
const READS_SERVICES = 'service_prefix "" { policy = "read" }';

/** Omits the tokens that are not configured. */
export function initialTokens(secrets: AgentTokens['initial']): InitialToken[] {
  const policy = (Name: string, ...rules: string[]) => ({ Name, Rules: rules.join('\n') });
  return [
    {
      setting: 'initial_agent',
      secret: secrets.initialAgent,
      policy: policy('agents', 'node_prefix "" { policy = "write" }', READS_SERVICES),
    },
    {
      setting: 'initial_gateway',
      secret: secrets.initialGateway,
      policy: policy('gateways', READS_NODES, 'session "gateway" { policy = "write" }'),
    },
    {
      setting: 'initial_discovery',
      secret: secrets.initialDiscovery,
      // Prometheus asks an agent for its datacenter.
      policy: policy('discovery', READS_NODES, READS_SERVICES, 'agent_prefix "" { policy = "read" }'),
    },
    { setting: 'initial_management', secret: secrets.initialManagement },
  ].filter(({ secret }) => secret !== '');
}
