/** Delivers TTL updates and rechecks to this agent's checks, or through the leader to a floating service's agent. */

import { refused, unknownId } from '../../../shared/errors.ts';
import type { CheckStatus } from '../../../shared/model/catalog.ts';
import type { AgentCaller } from '../../http/agent-api.ts';
import { floatingRecheck } from '../../rpc/endpoints.ts';
import type { HeartbeatSource, HoldEvent } from '../../rpc/floating-messages.ts';
import type { FloatingHealth } from '../floating/floating-health.ts';
import { isPlaceholder } from '../local/damaged-checks.ts';
import { isShared } from '../local/local-state.ts';
import type { Registry } from '../local/registry.ts';
import type { LocalAgentOptions } from '../local/types.ts';
import type { LocalAgent } from './types.ts';

export function createHeartbeats(
  registry: Registry,
  health: FloatingHealth,
  { backend, datacenter }: Pick<LocalAgentOptions, 'backend' | 'datacenter'>,
): Pick<LocalAgent, 'updateTtl' | 'relayTtl' | 'recheck' | 'relayRecheck'> {
  return { updateTtl, relayTtl, recheck, relayRecheck };

  async function updateTtl(
    caller: AgentCaller,
    checkId: string,
    status: CheckStatus,
    output: string,
    source?: HeartbeatSource,
  ): Promise<void> {
    const record = registry.state.check(checkId);
    // Clients register again after a 404, which replaces a placeholder.
    if (record === undefined || isPlaceholder(record)) throw unknownId('check', checkId);
    if (record.definition === undefined || !registry.runner.hasTtl(checkId))
      throw refused(`CheckID ${JSON.stringify(checkId)} does not have associated TTL`);
    if (health.heartbeats.wasRelayed(checkId, caller.requestId)) return;
    if (health.heartbeats.isReleased(checkId)) return relayTtl(caller, checkId, status, output, '', source);
    registry.state.setUpdateToken(checkId, caller.token);
    const placement = registry.state.service(record.check.ServiceID)?.floating;
    if (placement === undefined || isShared(placement, 'check', checkId))
      registry.state.recentCallers.add(checkId, caller.address);
    health.heartbeats.apply(checkId, { status, output }, source);
  }

  async function relayTtl(
    caller: AgentCaller,
    check: string,
    status: CheckStatus,
    output: string,
    unreachable: string,
    source?: HeartbeatSource,
  ): Promise<void> {
    const heartbeat = { check, result: { status, output }, id: caller.requestId ?? '', unreachable };
    if (!(await health.heartbeats.relay(heartbeat, source, caller.token))) throw unknownId('check', check);
  }

  function recheck(serviceId: string, hold?: HoldEvent): void {
    if (!health.recheck(serviceId, hold)) throw unknownId('service', serviceId);
  }

  async function relayRecheck({ token }: AgentCaller, service: string, hold?: HoldEvent): Promise<void> {
    const request = { service, ...(hold && { hold }) };
    if (!(await backend.write(floatingRecheck, request, { datacenter, token })))
      throw unknownId('service', service);
  }
}
