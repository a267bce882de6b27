/** `/v1/agent/checks`, `/v1/agent/check/*`: the agent's own checks. */

import { unknownNomadId } from '../../../shared/catalog/nomad.ts';
import { badRequest } from '../../../shared/errors.ts';
import { requireAddressable } from '../../../shared/http/id-paths.ts';
import { checkMistakes, durationRefusal } from '../../../shared/instances/mistakes.ts';
import { type CheckStatus, HealthCheck } from '../../../shared/model/catalog.ts';
import { CheckRegistration, CheckUpdate } from '../../../shared/model/definitions.ts';
import { compileFilter, matchingItems } from '../../lib/filter/apply.ts';
import { runInTurns } from '../../lib/steps.ts';
import { agentCheck, inKeyOrder } from '../agent-json.ts';
import { agentCaller, filterByAcl, permitWrite } from '../authorize.ts';
import { EMPTY_OK, jsonReply, type Reply } from '../reply.ts';
import type { HttpRequest } from '../request.ts';
import { isHiddenFromGateway, namesOf, withToken } from './agent-services.ts';
import {
  agentOf,
  decodeBody,
  done,
  gatewayOf,
  mergeable,
  sourceAddress,
  unreachableAgentOf,
  withoutNamespaces,
} from './parts.ts';
import { admittedCheck } from './right-machine.ts';

/** Makes a gateway relay the heartbeat too. */
const ISOLATED: Reply = { ...EMPTY_OK, headers: ['X-Proconsul-Isolated', '1'] };

export const agentCheckHandlers = withoutNamespaces({
  agentChecks: mergeable(list),
  agentCheckRegister: register,
  agentCheckDeregister: deregister,
  agentCheckPass: (request) => report(request, 'passing'),
  agentCheckWarn: (request) => report(request, 'warning'),
  agentCheckFail: (request) => report(request, 'critical'),
  agentCheckUpdate: update,
});

async function list(request: HttpRequest): Promise<Reply> {
  // Here, and only here, Consul reports a bad selector without the usual prefix.
  const filter = compileFilter(HealthCheck, request.query.text('filter'), '');
  const listed = [...agentOf(request).checks().values()].filter(
    (check) => !isHiddenFromGateway(request, check.ServiceID),
  );
  const { headers, items } = await filterByAcl(request, 'agentChecks', listed);
  const matching = await runInTurns(matchingItems(filter, items));
  const shown = matching.map((check): [string, unknown] => [check.CheckID, agentCheck(check)]);
  return jsonReply(inKeyOrder(shown), request.isPretty, headers);
}

async function register(request: HttpRequest): Promise<Reply> {
  const { ID: CheckID, ...definition } = await decodeBody(request, CheckRegistration);
  requireAddressable(CheckID ?? definition.Name);
  const check = { ...(CheckID !== undefined && { CheckID }), ...definition };
  const { ServiceID: serviceId = '' } = definition;
  const caller = await permitWrite(request, 'agentCheckRegister', () =>
    serviceId === '' ? [''] : namesOf(request, serviceId),
  );
  const agent = agentOf(request);
  const service = agent.services().get(serviceId);
  const floats = service !== undefined && agent.isFloating(service.ID);
  const refusal = (floats || request.isFromGateway) && durationRefusal({ Check: check });
  if (refusal) throw badRequest(refusal);
  const placed = floats ? await admittedCheck(request, service, check) : check;
  return done(agent.registerCheck(caller, withToken(placed, request)), checkMistakes(check));
}

async function deregister(request: HttpRequest): Promise<Reply> {
  const caller = await permitWrite(request, 'agentCheckDeregister', () => ownersOf(request, request.rest));
  const serviceId = agentOf(request).checks().get(request.rest)?.ServiceID ?? '';
  if (isHiddenFromGateway(request, serviceId)) throw unknownNomadId('check', request.rest);
  return done(agentOf(request).deregisterCheck(caller, request.rest));
}

/**
 * Returns the check's service name, or '' for a node check. An unknown check needs no permission and gets a
 * 404.
 */
function ownersOf(request: HttpRequest, checkId: string): readonly string[] {
  const check = agentOf(request).checks().get(checkId);
  return check === undefined ? [] : [check.ServiceName];
}

async function report(
  request: HttpRequest,
  status: CheckStatus,
  output = request.query.text('note'),
): Promise<Reply> {
  const agent = agentOf(request);
  const unreachable = unreachableAgentOf(request);
  const source = {
    gateway: gatewayOf(request),
    address: sourceAddress(request),
    watchesPort: request.query.has('watch-port'),
  };
  if (unreachable !== undefined)
    return done(
      agent.relayTtl(await agentCaller(request), request.rest, status, output, unreachable, source),
    );
  const caller = await permitWrite(request, 'agentCheckUpdate', () => ownersOf(request, request.rest));
  await agent.updateTtl(caller, request.rest, status, output, source);
  return agent.isIsolated(request.rest) ? ISOLATED : EMPTY_OK;
}

async function update(request: HttpRequest): Promise<Reply> {
  const body = await decodeBody(request, CheckUpdate);
  if (!isCheckStatus(body.Status)) throw badRequest(`Invalid check status: '${body.Status}'`);
  return report(request, body.Status, body.Output);
}

function isCheckStatus(status: string): status is CheckStatus {
  return status === 'passing' || status === 'warning' || status === 'critical';
}
