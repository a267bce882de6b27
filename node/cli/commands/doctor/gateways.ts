/** Examines the queried gateway directly, and names the gateways that the leader cannot vouch for. */

import { someOf } from '../../../../shared/consumers/describe.ts';
import type { Clock } from '../../../../shared/env.ts';
import { CERTIFICATE_ERROR_HEADER, TIME_HEADER } from '../../../../shared/model/gateway-status.ts';
import type { GatewayWarning } from '../../../../shared/model/gateway-warnings.ts';
import type { ApiClient } from '../../api-client.ts';
import { printable } from '../../table.ts';
import { gatewaysWith } from './client-faults.ts';
import type { ClockFacts, ClusterFacts } from './facts.ts';

const TIMEOUT_MS = 5000;
const UNEXAMINED: Readonly<Partial<Record<GatewayWarning['Kind'], string>>> = {
  lapsed: 'it no longer reports; if it is gone, run `proconsul force-leave -gateway NAME`',
  unreported: 'the leader has no report from it; run `proconsul doctor` through it',
};

export const GATEWAY_MISSING = {
  name: 'gateway-missing',
  when: 'In the last hour, a gateway stopped reporting without a shutdown, and no new one has replaced it. It has crashed or is cut off, or its token or certificate is rejected.',
  remedy:
    'Start the gateway or a replacement, or run `proconsul doctor` through it, which also checks its clock. If it is gone for good, run `proconsul force-leave -gateway NAME`.',
  find: (facts: ClusterFacts): string[] => gatewaysWith(facts, 'missing', 'it has stopped reporting'),
};

export const AGENT_NEVER_REACHED = {
  name: 'agent-never-reached',
  when: "A gateway has not reached a live agent since it started, so its `/v1/agent` lists omit that agent's services.",
  remedy:
    "The gateway's log names the agent. Unless it is closed to gateways on purpose, check the route to its HTTP port.",
  find: (facts: ClusterFacts): string[] =>
    gatewaysWith(facts, 'agent-never-reached', 'a live agent has never responded to it'),
};

export interface QueriedGateway {
  readonly clock: ClockFacts;
  /** Set if a certificate's dates keep it from all agents. It would retry each request until its deadline. */
  readonly serverError: string | undefined;
}

/** Needs no agent. @returns undefined for an agent or an older gateway */
export async function readQueriedGateway(
  client: ApiClient,
  clock: Clock,
): Promise<QueriedGateway | undefined> {
  const sentMs = clock.nowMs();
  const options = { signal: AbortSignal.timeout(TIMEOUT_MS) };
  // The next request reports a target that does not respond.
  const response = await client
    .send({ method: 'GET', path: '/ready', accept: [503], options })
    .catch(() => undefined);
  const timeMs = Number(response?.headers.get(TIME_HEADER) ?? Number.NaN);
  if (!Number.isFinite(timeMs)) return undefined;
  const errorMs = (clock.nowMs() - sentMs) / 2;
  const error = response?.headers.get(CERTIFICATE_ERROR_HEADER);
  return {
    clock: { name: 'the queried gateway', aheadMs: timeMs - sentMs - errorMs, errorMs },
    serverError: error ? printable(`the queried gateway reaches no agent: ${error}`) : undefined,
  };
}

/** @returns texts for the list of skipped checks */
export function unexaminedGateways({ gatewayWarnings = [] }: ClusterFacts): string[] {
  return Object.entries(UNEXAMINED).flatMap(([kind, reason]) => {
    const names = gatewayWarnings.flatMap(({ Gateway, Kind }) =>
      Kind === kind ? JSON.stringify(Gateway) : [],
    );
    return names.length === 0
      ? []
      : printable(`the state and clock of gateway ${someOf(names.sort())} (${reason})`);
  });
}
