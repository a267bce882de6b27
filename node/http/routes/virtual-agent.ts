/** Passes requests to the virtual agent on to the leader, and turns its outcomes into responses. */

import { unescape as unescapeQuery } from 'node:querystring';
import { badRequest, ConsulError } from '../../../shared/errors.ts';
import { STORED_ID_HEADER } from '../../../shared/http/stored-id-header.ts';
import {
  AGENT_HEADER,
  ASSIGNED_NODE_HEADER,
  agentKey,
  DIRECTION_STATUS,
  type Direction,
  GatewayView,
  PLACED_HEADER,
  RETRY_AFTER,
  UPGRADE_SERVERS,
  VIRTUAL_HEADER,
} from '../../../shared/http/virtual-agent.ts';
import { warningHeaders } from '../../../shared/http/warning-header.ts';
import { NOTHING_CHANGED } from '../../../shared/http/write-outcome.ts';
import { validationError } from '../../../shared/model/schema.ts';
import type { ReadOptions, ReadReply } from '../../rpc/backend.ts';
import { isBelowLevel } from '../../rpc/call-level.ts';
import type { ReadEndpoint } from '../../rpc/endpoint.ts';
import { virtualAgentLocate, virtualAgentWrite } from '../../rpc/endpoints.ts';
import type {
  InstanceChange,
  Selection,
  VirtualLookup,
  VirtualOutcome,
} from '../../rpc/virtual-agent-messages.ts';
import type { PreviousRelease } from '../agent-api.ts';
import { metaKeyHint } from '../meta-key-hint.ts';
import { EMPTY_OK, errorReply, jsonReply, type Reply } from '../reply.ts';
import type { HttpRequest } from '../request.ts';
import { agentOf, callOptions, gatewayOf } from './parts.ts';

/** Whether a gateway has sent the request for the virtual agent, rather than for this one. */
export function isVirtual(request: HttpRequest): boolean {
  return request.header(VIRTUAL_HEADER) !== undefined;
}

export function writeAtLeader(request: HttpRequest, change: InstanceChange): Promise<Reply> {
  return write(request, change, selectionOf(request)).catch(explainLevel);
}

/**
 * For a write to a floating service that its caller has sent to this agent itself.
 *
 * @param formerly makes the write as in 0.11.0, for its gateways and while one of its servers remains
 */
export function writeFloating(
  request: HttpRequest,
  change: InstanceChange,
  formerly: (previous: PreviousRelease) => Promise<Reply>,
): Promise<Reply> {
  const { previousRelease } = agentOf(request);
  if (previousRelease.isItsGateway(request)) return formerly(previousRelease);
  return write(request, change, { isDirect: true }).catch((error: unknown) =>
    isBelowLevel(error) ? formerly(previousRelease) : Promise.reject(error),
  );
}

/** Without a leader, any server can name an agent, which then confirms it, or ignore a predecessor's heartbeat. Only a leader can deny the ID. */
export async function locate(
  request: HttpRequest,
  subject: Omit<VirtualLookup, 'caller' | 'selection'>,
): Promise<VirtualOutcome> {
  const lookup = { ...subject, caller: request.callerAddress, selection: selectionOf(request) };
  const { value } = await readAtServers(request, virtualAgentLocate, lookup);
  if (value.refusal === undefined || !lookup.selection.isLeaderless) return value;
  return (await readAtServers(request, virtualAgentLocate, lookup, { consistency: 'default' })).value;
}

/** Agents ignore `?dc` and the consistency modes on these endpoints. */
export function readAtServers<Args, Result>(
  request: HttpRequest,
  endpoint: ReadEndpoint<Args, Result>,
  args: Args,
  options: Partial<ReadOptions> = {},
): Promise<ReadReply<Result>> {
  const consistency = viewOf(request).isLeaderless ? 'stale' : 'default';
  const call = {
    datacenter: '',
    token: request.token(),
    consistency,
    requester: request,
    ...options,
  } as const;
  return request.context.dependencies.backend.read(endpoint, args, call).catch(explainLevel);
}

export function replyOf({ direction, placed, refusal, storedId, warnings }: VirtualOutcome): Reply {
  const stored = storedId === undefined ? [] : [STORED_ID_HEADER, encodeURI(storedId.toWellFormed())];
  const headers = [...warningHeaders(warnings), ...stored];
  if (refusal !== undefined) {
    const error = new ConsulError(refusal.code, refusal.status, refusal.text);
    return errorReply(error, [
      ...headers,
      ...metaKeyHint([refusal.text]),
      ...(refusal.isBrief ? RETRY_AFTER : []),
    ]);
  }
  if (direction !== undefined) return directionReply(direction, headers);
  if (placed === undefined && headers.length === 0) return EMPTY_OK;
  const route = placed ? [PLACED_HEADER, encodeURIComponent(JSON.stringify(placed))] : [];
  return { ...EMPTY_OK, headers: [...headers, ...route] };
}

export function directionReply(direction: Direction, headers: readonly string[] = []): Reply {
  return jsonReply(direction, false, headers, DIRECTION_STATUS);
}

export function identityHeader(request: HttpRequest): string[] {
  return [AGENT_HEADER, `${agentKey(request.context.config.nodeName)} ${agentOf(request).clusterLevel()}`];
}

/** @throws ConsulError 400 */
export function viewOf(request: HttpRequest): GatewayView {
  const text = request.header(VIRTUAL_HEADER) ?? '{}';
  if (text === '{}') return {};
  try {
    const view: unknown = JSON.parse(text);
    // The schema has just been checked.
    if (validationError(GatewayView, view) === undefined) return view as GatewayView;
  } catch {
    // Reported below, like a value of the wrong shape.
  }
  throw badRequest(`Invalid header: "${VIRTUAL_HEADER}"`);
}

async function write(request: HttpRequest, change: InstanceChange, selection: Selection): Promise<Reply> {
  const { config, dependencies } = request.context;
  const args = { change, selection, agent: config.nodeName, gateway: gatewayOf(request) };
  const { own, placed, ...outcome } = await dependencies.backend.write(virtualAgentWrite, args, {
    ...callOptions(request),
    datacenter: '',
  });
  if (own !== undefined) await dependencies.agent.placementChanged(own);
  // Only a gateway has a use for the route of heartbeats.
  return replyOf({
    ...outcome,
    ...(placed && (placed.Checks.length > 0 || placed.Shared) && !selection.isDirect && { placed }),
  });
}

function selectionOf(request: HttpRequest): Selection {
  const assigned = request.header(ASSIGNED_NODE_HEADER);
  return assigned === undefined
    ? viewOf(request)
    : { ...viewOf(request), assignedNode: unescapeQuery(assigned) };
}

function explainLevel(error: unknown): never {
  throw isBelowLevel(error)
    ? new ConsulError('refused', 503, `${UPGRADE_SERVERS} ${NOTHING_CHANGED}`)
    : error;
}
