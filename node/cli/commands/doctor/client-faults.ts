/** The findings about faults that clients suffer while the servers are healthy. */

import { awaitedGatewayOf } from '../../../../shared/floating/awaited-gateway.ts';
import type { HealthCheck } from '../../../../shared/model/catalog.ts';
import type { GatewayWarning } from '../../../../shared/model/gateway-warnings.ts';
import type { ApiClient } from '../../api-client.ts';
import { printable } from '../../table.ts';
import { type ClusterFacts, gauge } from './facts.ts';

export const TOKEN_REJECTED = {
  name: 'token-rejected',
  when: "An agent's `agent`, `default` or `dns` token, or one of a gateway's tokens, does not exist, or an agent's DNS token can read no node.",
  remedy:
    'Create a token. Give it to an agent with `proconsul acl set-agent-token` and in its `acl.tokens`, or restart the gateway with it.',
  find: (facts: ClusterFacts): string[] => [
    ...gatewaysWith(facts, 'token-rejected', 'the servers reject its GATEWAY_TOKEN'),
    ...gatewaysWith(facts, 'dns-token-rejected', 'the servers reject its GATEWAY_DNS_TOKEN'),
    ...(facts.rejectedTokens ?? []).map(({ kind, node }) =>
      printable(`${node}: the servers reject its ${kind} token`),
    ),
  ],
};

export const GATEWAY_SILENT = {
  name: 'gateway-silent',
  when: 'Expired TTL checks are still passing, because the gateway that delivered their heartbeats is down or cut off.',
  remedy:
    'Start the gateway, or run `proconsul doctor` through it. If it is gone for good, send the heartbeats to another gateway or deregister the services.',
  find: ({ awaitedGateways = [] }: ClusterFacts): string[] =>
    awaitedGateways.map((name) =>
      printable(`checks wait for heartbeats through ${name === '' ? 'a gateway' : `gateway ${name}`}`),
    ),
};

export const KEYS_NOT_MOVED = {
  name: 'keys-not-moved',
  when: 'In the last minute, a write or lock was refused because its key has not moved from Consul.',
  remedy:
    "Move the prefix that the client's error names with `proconsul move -prefix`, or move the client's machine back. See docs/guides/moving-from-consul.md.",
  find: ({ agents }: ClusterFacts): string[] =>
    agents.some((agent) => gauge(agent, 'migration.refusing_writes') === 1)
      ? ['writes were refused in the last minute, because their keys had not moved from Consul']
      : [],
};

/** @returns the gateways that checks wait for; '' for an unknown one */
export async function readAwaitedGateways(client: ApiClient): Promise<string[]> {
  const checks = await client.get<HealthCheck[]>('/v1/health/state/passing', {
    filter: 'Type == "ttl" and Output contains "not current"',
  });
  return [...new Set(checks.flatMap(({ Output }) => awaitedGatewayOf(Output) ?? []))];
}

export function gatewaysWith(
  { gatewayWarnings = [] }: ClusterFacts,
  kind: GatewayWarning['Kind'],
  problem: string,
): string[] {
  return gatewayWarnings.flatMap(({ Gateway, Kind }) =>
    Kind === kind ? printable(`gateway ${JSON.stringify(Gateway)}: ${problem}`) : [],
  );
}
