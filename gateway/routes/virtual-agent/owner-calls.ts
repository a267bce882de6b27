/** Sends a request about an existing service or check to the agent that has it. */

import { errorText, type UpstreamResponse } from '../../http/message.ts';
import { lacksPoolEndpoint } from '../../upstream/backend.ts';
import { hostsFloating, type PoolNode } from '../../upstream/node-pool.ts';
import { withWait } from '../../upstream/request.ts';
import { agentHas, unreachableAgents } from './agents.ts';
import { guardSharedId } from './ambiguity.ts';
import { assignedNodeOf } from './assigned-node.ts';
import { warnOfUnasked } from './before-consul.ts';
import type { CachedOwner } from './owner-cache.ts';
import type { OwnerResult } from './owner-lookup.ts';
import { deliverHeartbeat } from './relay.ts';
import { retryOperation } from './retry.ts';
import {
  chooseOwner,
  type IdCall,
  ifUsable,
  lookupFailure,
  type Router,
  reassignmentPending,
  sendToPermitted,
  serviceOfCheck,
} from './router.ts';

export interface OwnerCall extends IdCall {
  /** The request can reach a floating service's agent through the leader. */
  readonly isRelayable?: boolean;
  /** The request may be sent again after an attempt whose outcome is unknown. */
  readonly isRepeatable?: boolean;
}

/** The outcome of sending to the cached owner. */
interface FirstTry {
  readonly known: PoolNode | undefined;
  /** The agent for which relaying has been tried too. */
  readonly relayedTo: PoolNode | undefined;
  readonly response: UpstreamResponse | undefined;
}

/**
 * Sends to the cached owner, and looks the owner up if that agent does not know the ID. Retries while the
 * service is being reassigned from a dead agent.
 */
export function sendToOwner(router: Router, call: OwnerCall): Promise<UpstreamResponse> {
  const { kind, id, request } = call;
  const { blocking } = request.kind;
  const endMs = blocking && router.clock.monotonicMs() + blocking.waitMs;
  // A blocking query that follows its service to another agent still ends on time.
  const remaining = () =>
    endMs === undefined ? call : { ...call, request: withWait(request, endMs - router.clock.monotonicMs()) };
  // Unlike heartbeats, these can afford to look for other holders.
  const isRareWrite = !request.kind.isRead && !call.isRelayable;
  const attempt = async (deadlineMs: number): Promise<UpstreamResponse> => {
    const first = await sendToCached(router, remaining());
    const { response } = first;
    if (response?.status === 200) {
      if (isRareWrite && router.poller.backend().kind === 'consul')
        await warnOfUnasked(router, call, { unasked: unreachableAgents(router.pool) });
      return response;
    }
    if (response !== undefined && (await isUnknownId(response))) router.owners.delete(kind, id);
    else if (response !== undefined && response.status !== 403) return response;
    const placedBy = serviceOfCheck(call) || id;
    const isExhaustive = router.refusesAmbiguity && isRareWrite;
    const found = await router.find({
      kind,
      id,
      placedBy,
      caller: request,
      needsLeader: false,
      isExhaustive,
      deadlineMs,
    });
    const outcome =
      lookupFailure(call, found) ??
      (await guardSharedId(router, call, found)) ??
      (await relayToAssigned(router, call, found, first)) ??
      (await sendToFound(router, remaining(), found, first));
    if (isRareWrite) await warnOfUnasked(router, call, found);
    return outcome;
  };
  return retryOperation(router, request, ({ deadlineMs }) => attempt(deadlineMs), call.isRepeatable);
}

async function sendToCached(router: Router, call: OwnerCall): Promise<FirstTry> {
  const { owners, sendKeyed } = router;
  const { kind, id, request, isRelayable } = call;
  const cached = owners.get(kind, id) ?? owners.get('service', serviceOfCheck(call));
  const known = ifUsable(router, cached?.node);
  if (cached === undefined || isOutdated(router, cached) || mayBeAmbiguous(router, call, cached))
    return { known, relayedTo: undefined, response: undefined };
  const relayedTo = isRelayable && cached.isFloating && hostsFloating(cached.node) ? cached.node : undefined;
  const response = await (relayedTo
    ? deliverHeartbeat(router, relayedTo, request)
    : known && sendKeyed(known, request));
  return { known, relayedTo, response };
}

/** Only a leader moves a service, and Consul never does. */
function isOutdated({ clock, poller }: Router, { expiresMs }: CachedOwner): boolean {
  return clock.monotonicMs() >= expiresMs && !poller.isDegraded() && !lacksPoolEndpoint(poller.backend());
}

/** Another agent may have got the ID since it was cached. Heartbeats are too frequent to look that up each time. */
function mayBeAmbiguous(
  { poller }: Router,
  { request, isRelayable }: OwnerCall,
  { isShared }: CachedOwner,
): boolean {
  if (!isRelayable && assignedNodeOf(request) !== undefined) return true;
  return !request.kind.isRead && (isShared || !(isRelayable || poller.isDegraded()));
}

/** @returns undefined if the request cannot be relayed, or if another agent may accept it */
async function relayToAssigned(
  router: Router,
  call: OwnerCall,
  { assigned, assignedAgentState, holders }: OwnerResult,
  first: FirstTry,
): Promise<UpstreamResponse | undefined> {
  if (!call.isRelayable || !assigned?.isAlive || !hostsFloating(assigned)) return undefined;
  const response =
    assigned === first.relayedTo ? first.response : await deliverHeartbeat(router, assigned, call.request);
  if (response === undefined) throw reassignmentPending(call);
  if (response.status === 200)
    router.owners.set(call.kind, call.id, { node: assigned, isFloating: true, isShared: holders.length > 1 });
  return response.status === 200 || assignedAgentState === 'unusable' ? response : undefined;
}

async function sendToFound(
  router: Router,
  call: OwnerCall,
  { agents, assigned, assignedAgentState, holders, isOtherCase }: OwnerResult,
  { known }: FirstTry,
): Promise<UpstreamResponse> {
  const { dispatch, owners, sendKeyed } = router;
  const { kind, id, request } = call;
  if (assignedAgentState === 'unusable') throw reassignmentPending(call);
  const first = agents[0] ?? known ?? chooseOwner(router, id);
  if (first === undefined) return dispatch(request);
  const [node, response] = await sendToPermitted(sendKeyed, first, agents.slice(1), request);
  const isUnknown = await isUnknownId(response);
  if (agents.length > 0 && !isUnknown && response.status !== 403)
    owners.set(kind, id, { node, isFloating: node === assigned, isShared: holders.length > 1 });
  if (!isUnknown || isOtherCase || assignedAgentState === undefined) return response;
  // The assigned agent may not have learned of the placement yet. Resend once it has, but not with a used-up wait.
  if (request.kind.blocking || !(await agentHas(sendKeyed, node, kind, id, request)))
    throw reassignmentPending(call);
  return sendKeyed(node, request);
}

/** Whether the response reports an unknown service or check. */
async function isUnknownId(response: UpstreamResponse): Promise<boolean> {
  if (response.status === 404) return true;
  if (response.status !== 500) return false;
  return /does not have associated TTL|Unknown (service|check)|^ServiceID .* does not exist/.test(
    await errorText(response),
  );
}
