/** Registers a service or node check with the agent that has its ID, or with a newly chosen one. */

import { floatingMistakes } from '../../../shared/instances/mistakes.ts';
import { CLAIM_HEADER, CLAIM_REFUSED } from '../../../shared/model/floating.ts';
import { derivedHeaders } from '../../http/headers.ts';
import type { UpstreamResponse } from '../../http/message.ts';
import { hostsFloating } from '../../upstream/node-pool.ts';
import { guardSharedId } from './ambiguity.ts';
import { warnOfUnasked } from './before-consul.ts';
import type { OwnerResult } from './owner-lookup.ts';
import { relayed } from './relay.ts';
import { retryOperation } from './retry.ts';
import {
  chooseOwner,
  chooseSubstitute,
  type IdCall,
  ifUsable,
  type Router,
  removeFromDeadNodes,
  senderFor,
  sendToPermitted,
} from './router.ts';

const withClaim = derivedHeaders((headers) => [...headers, CLAIM_HEADER, '1']);

/**
 * Fails over if the request is not delivered. Entries with the same ID on dead agents are removed, because IDs are
 * unique within the virtual agent.
 *
 * @param Address the service's address, or '' if it has none. Undefined for a check
 */
export function register(router: Router, call: IdCall, Address?: string): Promise<UpstreamResponse> {
  const { kind, id, request } = call;
  return retryOperation(router, request, async ({ isFirst, mayBeReplay }) => {
    const claimed = kind === 'service' && isFirst && !call.needs ? await claim(router, call) : undefined;
    if (claimed !== undefined) return claimed;
    const known = ifUsable(router, router.owners.get(kind, id)?.node);
    const query = { kind, id, caller: request, needsLeader: true, isExhaustive: router.refusesAmbiguity };
    const found = await router.find({ ...query, known });
    const response = await registerWith(router, call, found, Address, mayBeReplay);
    if (response.status !== 403 || known === undefined || router.poller.backend().kind !== 'consul')
      return response;
    const hasAskedAll = query.isExhaustive || found.isLimited || found.agents[0] !== known;
    if (hasAskedAll) return response;
    // The cached agent may have another team's instance with this ID.
    const all = await router.find(query);
    const agents = all.agents.filter((node) => node !== known);
    return agents.length === 0
      ? response
      : registerWith(router, call, { ...all, agents }, Address, mayBeReplay);
  });
}

async function registerWith(
  router: Router,
  call: IdCall,
  found: OwnerResult,
  Address: string | undefined,
  mayBeReplay: boolean,
): Promise<UpstreamResponse> {
  const { dispatch, owners } = router;
  const { kind, id, request } = call;
  const refusal = await guardSharedId(router, call, found);
  if (refusal !== undefined) return refusal;
  const { agents, deadNodes } = found;
  // Only the leader moves a service: other gateways may reach its agent, and would move it back.
  const isRelayed = found.assignedAgentState === 'unusable';
  const first = agents[0] ?? chooseSubstitute(router, call, found);
  if (first === undefined) return dispatch(request);
  const [node, response] = await sendToPermitted(
    senderFor(router, kind, found),
    first,
    agents.slice(1),
    isRelayed ? relayed(request, found.assigned) : request,
  );
  if (response.status !== 200) return response;
  if (found.agentOutsidePool !== undefined)
    call.warn(
      `This is a second instance: agent ${JSON.stringify(found.agentOutsidePool)}, outside the gateway's pool, has the same ID.`,
    );
  // Proconsul's agents add this warning themselves. An update in place means its agent's address.
  if (found.unasked && agents.length === 0 && Address !== undefined)
    for (const { Text } of floatingMistakes({ Name: id, Address }, node.address)) call.warn(Text);
  await warnOfUnasked(router, call, found);
  // A replayed registration stays with the agent of the first attempt.
  const isFloating = kind === 'service' && (agents.length === 0 || node === found.assigned);
  const isShared = found.holders.length > 1;
  if (!mayBeReplay && !isRelayed) owners.set(kind, id, { node, isFloating, isShared });
  // A failed cleanup does not fail the registration; the next registration retries it.
  if (deadNodes.length > 0) await removeFromDeadNodes(router, call, deadNodes).catch(() => undefined);
  return response;
}

/**
 * Registers a service that is probably new, without looking up its owner. The idempotency key makes it safe
 * to give up on an unresponsive agent.
 *
 * @returns undefined if nothing was changed and the owner has to be looked up
 */
async function claim(router: Router, { id, request }: IdCall): Promise<UpstreamResponse | undefined> {
  const { owners, poller, sendKeyed, unlessSilent } = router;
  const mayBeNew = owners.get('service', id) === undefined && request.requestId !== undefined;
  const node = mayBeNew && !poller.isDegraded() ? ifUsable(router, chooseOwner(router, id)) : undefined;
  if (node === undefined || !hostsFloating(node)) return undefined;
  const response = await unlessSilent(
    node,
    sendKeyed(node, { ...request, headers: withClaim(request.headers) }),
  );
  if (response.status === 200) owners.set('service', id, { node, isFloating: true, isShared: false });
  // The owner may allow what this agent denies.
  return response.status === CLAIM_REFUSED.status || response.status === 403 ? undefined : response;
}
