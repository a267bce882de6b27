/** Sends a patch to the agent that has the service. Any agent can patch a floating one, which does not move. */

import { AGENT_OPERATIONS } from '../../../shared/model/api/agent-operations.ts';
import { absenceText } from '../../../shared/model/api/support.ts';
import { upgradeAgentText } from '../../../shared/model/floating.ts';
import { errorText, textResponse, type UpstreamResponse } from '../../http/message.ts';
import { queryValue, splitTarget } from '../../http/target.ts';
import type { SendToAgent } from './agents.ts';
import { guardSharedId } from './ambiguity.ts';
import { retryOperation } from './retry.ts';
import {
  chooseSubstitute,
  type IdCall,
  lookupFailure,
  type Router,
  senderFor,
  sendToPermitted,
} from './router.ts';

const { origin } = AGENT_OPERATIONS.agentServicePatch;
const CANNOT_MOVE = textResponse(400, upgradeAgentText('move-checks', '0.8.0'));

export function patch(router: Router, call: IdCall): Promise<UpstreamResponse> {
  const { kind, id, request } = call;
  const movesChecks = !/^(?:0|f|false)$/i.test(
    queryValue(splitTarget(request.target).query, 'move-checks') ?? '0',
  );
  const needs = (movesChecks && origin.parameters?.['move-checks']) || origin.level;
  return retryOperation(router, request, async ({ deadlineMs }) => {
    const found = await router.find({
      kind,
      id,
      caller: request,
      needsLeader: true,
      isExhaustive: router.refusesAmbiguity,
      deadlineMs,
    });
    const refusal = lookupFailure(call, found) ?? (await guardSharedId(router, call, found));
    if (refusal !== undefined) return refusal;
    const [owner, ...others] = found.agents;
    if (owner === undefined && found.assignedAgentState === undefined && found.holders.length > 0)
      return textResponse(
        503,
        `The agent of service ${JSON.stringify(id)} is unavailable. Nothing was changed.`,
      );
    const needsSubstitute = owner === undefined || (owner === found.assigned && owner.level < needs);
    const first = needsSubstitute ? chooseSubstitute(router, { ...call, needs }, found) : owner;
    if (first === undefined) return router.dispatch(request);
    // A 0.7.0 agent would apply the patch and ignore the parameter.
    const send: SendToAgent = async (to, sent) =>
      to.level >= origin.level && to.level < needs ? CANNOT_MOVE : senderFor(router, kind, found)(to, sent);
    const [node, response] = await sendToPermitted(send, first, others, request);
    if (response.status !== 405 || node.level >= origin.level) return response;
    const backend = router.poller.backend();
    const reason =
      backend.product === 'consul'
        ? `${absenceText(backend, origin)}. Nothing was changed.`
        : upgradeAgentText('it');
    return textResponse(405, `${await errorText(response)}: ${reason}`);
  });
}
