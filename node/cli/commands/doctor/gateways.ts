/** Examines the queried gateway directly, and names the gateways that the leader cannot vouch for. */

import { someOf } from '../../../../shared/consumers/describe.ts';
import type { Clock } from '../../../../shared/env.ts';
import { conditionOf, conditionText } from '../../../../shared/members/conditions.ts';
import { CERTIFICATE_ERROR_HEADER, TIME_HEADER } from '../../../../shared/model/gateway-status.ts';
import { CONDITIONS_PATH, type GatewayCondition } from '../../../../shared/model/member-report.ts';
import type { ApiClient } from '../../../cli-runtime/api-client.ts';
import { printable } from '../../../cli-runtime/table.ts';
import type { ClockFacts, ClusterFacts } from './facts.ts';
import { reported } from './finding.ts';

const TIMEOUT_MS = 5000;
/** A gateway does not tell its name, so the one that is queried may be among those without a report. */
const UNREPORTED =
  'the leader has no report from it, which is normal for a Worker, or follows from a refused token; the clock of the queried gateway was read';

export const GATEWAY_MISSING = reported('gateway-missing');

export const AGENT_NEVER_REACHED = reported('agent-never-reached');

export const HELD_REQUESTS = reported('held-requests');

export const GATEWAY_TOKEN_DENIED = reported('gateway-token-denied');

export interface QueriedGateway {
  readonly clock: ClockFacts;
  /** Set if a certificate's dates keep it from all agents. It would retry each request until its deadline. */
  readonly serverError: string | undefined;
}

/** Needs no agent. @returns undefined for an agent */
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

export function readGatewayConditions(client: ApiClient): Promise<GatewayCondition[]> {
  return client.get<GatewayCondition[]>(CONDITIONS_PATH);
}

/** @returns texts for the list of skipped checks */
export function unexaminedGateways({ gatewayClock, gatewayConditions = [] }: ClusterFacts): string[] {
  const unexamined = gatewayConditions.filter(({ Kind }) => conditionOf(Kind)?.finding === undefined);
  const reasonOf = (condition: GatewayCondition): string =>
    condition.Kind === 'unreported' && gatewayClock !== undefined ? UNREPORTED : conditionText(condition);
  return [...Map.groupBy(unexamined, reasonOf)].map(([reason, conditions]) => {
    const names = conditions.map(({ Gateway }) => JSON.stringify(Gateway));
    return printable(`the state and clock of gateway ${someOf(names.sort())} (${reason})`);
  });
}
