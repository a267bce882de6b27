/** The state and steps that registrations, removals and other calls by ID share. */

import { inParallel } from '../../../shared/async/in-parallel.ts';
import type { Random } from '../../../shared/env.ts';
import { ConsulError } from '../../../shared/errors.ts';
import { byRendezvous } from '../../../shared/floating/rendezvous.ts';
import type { Logger } from '../../../shared/log.ts';
import type { TokenValidator } from '../../cache/token-validator.ts';
import { textResponse, type UpstreamResponse } from '../../http/message.ts';
import { fanOutWidth } from '../../upstream/connection-limits.ts';
import { canOwn, type PoolNode } from '../../upstream/node-pool.ts';
import type { PoolPoller } from '../../upstream/pool-poller.ts';
import type { Dispatch, Layer, PoolRequest } from '../../upstream/request.ts';
import type { Transport } from '../../upstream/transport.ts';
import { internalRequest, nameOf, type OwnedKind, type SendToAgent } from './agents.ts';
import type { ReportAmbiguity } from './ambiguity-reports.ts';
import { limitedToAssigned } from './assigned-node.ts';
import { OwnerCache } from './owner-cache.ts';
import type { FindOwner, OwnerResult } from './owner-lookup.ts';
import type { RelayOptions } from './relay.ts';
import type { UnlessSilent } from './silent-agents.ts';
import { recorded } from './write-effects.ts';

export interface VirtualAgentOptions extends RelayOptions {
  readonly transport: Pick<Transport, 'maxConcurrency'>;
  readonly poller: Pick<PoolPoller, 'backend' | 'hasLeader' | 'isDegraded' | 'isOutage' | 'named'>;
  readonly find: FindOwner;
  /** Handles requests that any agent can serve. */
  readonly dispatch: Dispatch;
  /** Gives a write an idempotency key, if it has none and all agents honour them for registrations. */
  readonly withKey: Layer;
  readonly unlessSilent: UnlessSilent;
  readonly tokens: Pick<TokenValidator, 'aclsEnabled' | 'has'>;
  readonly refusesAmbiguity: boolean;
  readonly reportAmbiguity: ReportAmbiguity;
  readonly logger: Logger;
  readonly retryDeadlineMs: number;
  readonly random: Random;
}

export interface Router extends VirtualAgentOptions {
  /** Adds an idempotency key, with which the agent retries its own write to the servers across an election. */
  readonly sendKeyed: SendToAgent;
  readonly owners: OwnerCache;
  /** The maximum number of concurrent requests per call. */
  readonly width: number;
}

export interface Call {
  readonly request: PoolRequest;
  /** Adds a warning header to the response. */
  readonly warn: (text: string) => void;
}

/** A request about one service or check. */
export interface IdCall extends Call {
  readonly kind: OwnedKind;
  readonly id: string;
  /** Agents below this protocol level cannot serve the request, so they are the last choice. */
  readonly needs?: number | undefined;
}

const FORBIDDEN = textResponse(403, 'Permission denied');

export function createRouter(options: VirtualAgentOptions): Router {
  const { clock, transport, withKey } = options;
  const sendTo: SendToAgent = (node, request, limitMs) =>
    recorded(request, options.sendTo(node, request, limitMs));
  return {
    ...options,
    sendTo,
    dispatch: (request) => recorded(request, options.dispatch(request)),
    find: limitedToAssigned(options.find),
    sendKeyed: (node, request, limitMs) =>
      request.kind.replay === 'if-not-applied' && request.requestId === undefined
        ? withKey((keyed) => sendTo(node, keyed))(request)
        : sendTo(node, request, limitMs),
    owners: new OwnerCache(clock),
    width: fanOutWidth(transport),
  };
}

export function ifUsable({ clock }: Router, node: PoolNode | undefined): PoolNode | undefined {
  return node && canOwn(node, clock.monotonicMs()) ? node : undefined;
}

/** Chooses the agent for a new ID. Undefined if the pool is empty. */
export function chooseOwner({ clock, pool }: Router, id: string): PoolNode | undefined {
  const nodes = pool.owners(clock.monotonicMs());
  return byRendezvous(id, nodes.length > 0 ? nodes : pool.nodes(), nameOf)[0];
}

/** Chooses the agent that acts if no owner is usable. One that has a namesake of a named instance would change that instead. */
export function chooseSubstitute(
  router: Router,
  call: IdCall,
  { holders, isLimited }: OwnerResult,
): PoolNode | undefined {
  const hasNamesakes = isLimited && holders.length > 1;
  const usual = chooseOwner(router, call.id);
  if (!hasNamesakes && (!call.needs || (usual?.level ?? 0) >= call.needs)) return usual;
  const others = router.pool
    .nodes()
    .filter((node) => ifUsable(router, node) && !holders.some((each) => each.node === node));
  if (hasNamesakes && others.length === 0) throw reassignmentPending(call);
  const ranked = byRendezvous(call.id, others, nameOf);
  const capable = ranked.filter((node) => call.needs && node.level >= call.needs);
  return capable.find(({ isDraining }) => !isDraining) ?? capable[0] ?? (hasNamesakes ? ranked[0] : usual);
}

/** Gives up early on a silent agent if any other can change the service, which an agent-local one rules out. */
export function senderFor(
  { sendKeyed, unlessSilent }: Router,
  kind: OwnedKind,
  { agents, assigned, knowsPlacements }: OwnerResult,
): SendToAgent {
  const isFloating = kind === 'service' && knowsPlacements && agents.every((each) => each === assigned);
  return (node, request) => {
    const pending = sendKeyed(node, request);
    return isFloating && request.requestId !== undefined ? unlessSilent(node, pending) : pending;
  };
}

/** Two teams may use the same ID on different agents. Returns the first response other than 403, or the last. */
export async function sendToPermitted(
  send: SendToAgent,
  node: PoolNode,
  [next, ...rest]: readonly PoolNode[],
  request: PoolRequest,
): Promise<readonly [PoolNode, UpstreamResponse]> {
  const response = await send(node, request);
  return response.status === 403 && next !== undefined
    ? sendToPermitted(send, next, rest, request)
    : [node, response];
}

/** Removes the ID's catalog entries from dead nodes. */
export function removeFromDeadNodes(
  { dispatch, width }: Router,
  { kind, id, request }: IdCall,
  nodes: readonly string[],
): Promise<UpstreamResponse[]> {
  return inParallel(nodes, width, (node) => {
    const body = { Node: node, [kind === 'service' ? 'ServiceID' : 'CheckID']: id };
    return dispatch(internalRequest(request, 'PUT', '/v1/catalog/deregister', body));
  });
}

/** The response if the lookup was denied, or could not tell whether the ID exists. Warns of an ID outside the pool. */
export function lookupFailure(call: IdCall, found: OwnerResult): UpstreamResponse | undefined {
  if (found.isForbidden) return found.refusal ?? FORBIDDEN;
  if (found.agentOutsidePool !== undefined && found.agents.length === 0)
    call.warn(`Agent ${JSON.stringify(found.agentOutsidePool)}, outside the gateway's pool, has this ID.`);
  return found.isIncomplete && found.agents.length === 0 ? lookupFailed(call, found) : undefined;
}

export function reassignmentPending({ kind, id }: IdCall): ConsulError {
  const text = `The agent of ${kind} ${JSON.stringify(id)} is unavailable, and no other has taken it over yet.`;
  return new ConsulError('timeout', 503, text, { applied: 'no' });
}

/** A response rather than an error, because the lookup has already retried where that can help. */
function lookupFailed({ kind, id }: IdCall, { limitError }: OwnerResult): UpstreamResponse {
  if (limitError !== undefined) return textResponse(503, `${limitError} Nothing was changed.`);
  const text = `Could not determine the agent of ${kind} ${JSON.stringify(id)}, because servers or agents are unavailable. Nothing was changed.`;
  return textResponse(503, text);
}

/** A check registered with its service has the ID `service:<service ID>[:<n>]` and the same owner. */
export function serviceOfCheck({ kind, id }: IdCall): string {
  return kind === 'check' ? (/^service:(.*?)(?::\d+)?$/s.exec(id)?.[1] ?? '') : '';
}
