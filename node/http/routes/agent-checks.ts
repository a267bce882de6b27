/** `/v1/agent/checks`, `/v1/agent/check/*`: the checks of this agent, or of the virtual agent. */

import { unknownNomadId } from '../../../shared/catalog/nomad.ts';
import { badRequest } from '../../../shared/errors.ts';
import { requireAddressable } from '../../../shared/http/id-paths.ts';
import { GENERATION_HEADER, ISOLATED_HEADER, NEW_OUTPUT_HEADER } from '../../../shared/http/virtual-agent.ts';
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
  awaitPlacement,
  decodeBody,
  done,
  gatewayOf,
  sourceAddress,
  unreachableAgentOf,
  withoutNamespaces,
} from './parts.ts';
import { refuseOtherHosts, refuseOthersHeartbeat } from './searches.ts';
import { isVirtual, locate, replyOf, writeAtLeader, writeFloating } from './virtual-agent.ts';
import { allChecks } from './virtual-agent-reads.ts';

/** These make a gateway relay the heartbeat too. */
const ISOLATED: Reply = { ...EMPTY_OK, headers: [ISOLATED_HEADER, '1'] };
const NEW_OUTPUT: Reply = { ...EMPTY_OK, headers: [NEW_OUTPUT_HEADER, '1'] };

export const agentCheckHandlers = withoutNamespaces({
  agentChecks: (request) => agentOf(request).previousRelease.list(request, () => list(request)),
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
  const own = () =>
    [...agentOf(request).checks().values()].filter(
      ({ ServiceID }) => !isHiddenFromGateway(request, ServiceID),
    );
  const { headers, items } = await (isVirtual(request)
    ? allChecks(request)
    : filterByAcl(request, 'agentChecks', own()));
  const matching = await runInTurns(matchingItems(filter, items));
  const shown = matching.map((check): [string, unknown] => [check.CheckID, agentCheck(check)]);
  return jsonReply(inKeyOrder(shown), request.isPretty, headers);
}

async function register(request: HttpRequest): Promise<Reply> {
  const { ID: CheckID, ...definition } = await decodeBody(request, CheckRegistration);
  requireAddressable(CheckID ?? definition.Name);
  const check = withToken({ ...(CheckID !== undefined && { CheckID }), ...definition }, request);
  const { ServiceID: serviceId = '' } = definition;
  const agent = agentOf(request);
  const mayFloat = isVirtual(request) || agent.isFloating(serviceId);
  const refusal = (mayFloat || request.isFromGateway) && durationRefusal({ Check: check });
  if (refusal) throw badRequest(refusal);
  if (isVirtual(request)) return writeAtLeader(request, { kind: 'add-check', check });
  const caller = await permitWrite(request, 'agentCheckRegister', () =>
    serviceId === '' ? [''] : namesOf(request, serviceId),
  );
  refuseOtherHosts(request, 'service', serviceId);
  if (agent.isFloating(serviceId))
    return writeFloating(request, { kind: 'add-check', check }, (previous) =>
      previous.addCheck(request, caller, check),
    );
  return done(agent.registerCheck(caller, check), checkMistakes(check));
}

async function deregister(request: HttpRequest): Promise<Reply> {
  if (isVirtual(request)) return writeAtLeader(request, { kind: 'remove-check', id: request.rest });
  const caller = await permitWrite(request, 'agentCheckDeregister', () => ownersOf(request, request.rest));
  refuseOtherHosts(request, 'check', request.rest);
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
  const id = request.rest;
  if (isVirtual(request)) return replyOf(await locate(request, { action: 'heartbeat', kind: 'check', id }));
  const agent = agentOf(request);
  const unreachable = unreachableAgentOf(request);
  const source = {
    gateway: gatewayOf(request),
    address: sourceAddress(request),
    watchesPort: request.query.has('watch-port'),
  };
  if (unreachable !== undefined)
    return done(agent.relayTtl(await agentCaller(request), id, status, output, unreachable, source));
  await awaitPlacement(request, 'check', id);
  const caller = await permitWrite(request, 'agentCheckUpdate', () => ownersOf(request, id));
  refuseOthersHeartbeat(request, id);
  const before = agent.checks().get(id);
  await agent.updateTtl(caller, id, status, output, source);
  if (agent.isIsolated(id)) return ISOLATED;
  const after = agent.checks().get(id);
  if (after === before || after === undefined || request.header(GENERATION_HEADER) === undefined)
    return EMPTY_OK;
  // The gateway's lists come from the servers, and its caller may read them next.
  if (after.Status !== before?.Status) await agent.awaitSync(id);
  else if (after.Output !== before.Output && agent.isFloating(after.ServiceID)) return NEW_OUTPUT;
  return EMPTY_OK;
}

async function update(request: HttpRequest): Promise<Reply> {
  const body = await decodeBody(request, CheckUpdate);
  if (!isCheckStatus(body.Status)) throw badRequest(`Invalid check status: '${body.Status}'`);
  return report(request, body.Status, body.Output);
}

function isCheckStatus(status: string): status is CheckStatus {
  return status === 'passing' || status === 'warning' || status === 'critical';
}
