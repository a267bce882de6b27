/** Deregisters a service or check wherever it is. */

import { inParallel } from '../../../shared/async/in-parallel.ts';
import { isNomadId, unknownNomadId } from '../../../shared/catalog/nomad.ts';
import { EMPTY, textResponse, type UpstreamResponse } from '../../http/message.ts';
import type { PoolNode } from '../../upstream/node-pool.ts';
import { guardSharedId } from './ambiguity.ts';
import { ONLY_LISTED, removalUndecided, warnOfUnasked } from './before-consul.ts';
import type { OwnerResult } from './owner-lookup.ts';
import { retryOperation } from './retry.ts';
import {
  chooseSubstitute,
  type IdCall,
  lookupFailure,
  type Router,
  reassignmentPending,
  removeFromDeadNodes,
  senderFor,
  serviceOfCheck,
} from './router.ts';

/**
 * Deregisters from every owner, which also removes the placement, and from the catalog for dead agents. If
 * there is no owner, the agent chosen for the ID responds.
 */
export function remove(router: Router, call: IdCall): Promise<UpstreamResponse> {
  const { dispatch, find, owners, width } = router;
  const { kind, id, request } = call;
  return retryOperation(router, request, async ({ deadlineMs }) => {
    const found = await find({
      kind,
      id,
      caller: request,
      needsLeader: true,
      isExhaustive: router.refusesAmbiguity,
      deadlineMs,
    });
    const { assignedAgentState } = found;
    const failure = (await unprovenAbsence(router, call, found)) ?? lookupFailure(call, found);
    if (failure !== undefined) return failure;
    // Agents enforce this too, but not for entries of dead nodes.
    if (isNomadId(serviceOfCheck(call) || id) && found.knowsPlacements && assignedAgentState === undefined)
      return textResponse(404, unknownNomadId(kind, id).message);
    const refusal = await guardSharedId(router, call, found);
    if (refusal !== undefined) return refusal;
    if (kind === 'check' && assignedAgentState === 'unusable') throw reassignmentPending(call);
    const other = found.agents.length === 0 ? likeliestOwner(router, call, found) : undefined;
    const nodes = other === undefined ? found.agents : [other];
    const send = senderFor(router, kind, found);
    const responses = await inParallel(nodes, width, (node) => send(node, request));
    // The assigned agent may not have learned of the placement yet.
    if (
      kind === 'check' &&
      assignedAgentState === 'usable' &&
      !found.isOtherCase &&
      responses[0]?.status === 404
    )
      throw reassignmentPending(call);
    const removed = await removeFromDeadNodes(router, call, found.deadNodes);
    owners.delete(kind, id);
    if (found.unasked && other !== undefined && other !== found.denying) call.warn(ONLY_LISTED);
    await warnOfUnasked(router, call, found);
    const isOnlyInCatalog = other !== undefined && assignedAgentState === undefined && removed.length > 0;
    return (
      removalResponse([...(isOnlyInCatalog ? [] : responses), ...removed.map(asAgentResponse)]) ??
      dispatch(request)
    );
  });
}

/** The agent to respond if none has shown the ID to the caller. */
function likeliestOwner(router: Router, call: IdCall, found: OwnerResult): PoolNode | undefined {
  const { denying, hiding = [] } = found;
  if (denying !== undefined) return denying;
  const usual = chooseSubstitute(router, call, found);
  return hiding.find((node) => node === usual) ?? hiding[0] ?? usual;
}

/** In front of Consul, the response if no agent has reported the ID, but one may have it. */
async function unprovenAbsence(
  router: Router,
  call: IdCall,
  found: OwnerResult,
): Promise<UpstreamResponse | undefined> {
  const { agents, hasHitLimit, unasked } = found;
  if (unasked === undefined || agents.length > 0) return undefined;
  if (unasked.length > 0 && !hasHitLimit) return removalUndecided(router, call, found);
  // Without servers, a client agent hides its checks from a token that it has not cached.
  const mayBeHidden =
    call.kind === 'check' && router.poller.isOutage() && router.tokens.aclsEnabled() !== false;
  return lookupFailure(call, { ...found, isIncomplete: hasHitLimit || mayBeHidden });
}

/** A failure outweighs success, and success outweighs agents that lack the ID or have it for another team. */
function removalResponse(responses: readonly UpstreamResponse[]): UpstreamResponse | undefined {
  const rank = ({ status }: UpstreamResponse): number => [200, 403, 404].indexOf(status);
  return responses.toSorted((a, b) => rank(a) - rank(b))[0];
}

/** Converts the catalog's `true` to the empty body that an agent returns after deregistration. */
function asAgentResponse(response: UpstreamResponse): UpstreamResponse {
  return response.status === 200
    ? { status: 200, headers: ['Vary', 'Accept-Encoding'], body: EMPTY }
    : response;
}
