/** Presents all agents as one: routes each `/v1/agent/*` request as the operation table declares. */

import type { Random } from '../../../shared/env.ts';
import { warningHeaders } from '../../../shared/http/warning-header.ts';
import type { Routing } from '../../../shared/model/api/operation.ts';
import { OPERATIONS } from '../../../shared/model/api/operations.ts';
import { callerOf, derivedHeaders } from '../../http/headers.ts';
import { headerOf, textResponse, type UpstreamResponse } from '../../http/message.ts';
import { scopeOf } from '../../http/scope.ts';
import { queryValue, splitTarget } from '../../http/target.ts';
import type { Upstream } from '../../upstream/attempt.ts';
import { lacksPoolEndpoint } from '../../upstream/backend.ts';
import { fanOutWidth } from '../../upstream/connection-limits.ts';
import { registrationKeys } from '../../upstream/idempotency.ts';
import type { Dispatch, PoolRequest } from '../../upstream/request.ts';
import { type OwnedKind, type SendToAgent, sendingTo, unreachableAgents } from './agents.ts';
import { claimCheckIds, guardNodeWrite } from './ambiguity.ts';
import { assignedNodeOf, type Call, type Context } from './call.ts';
import { drive, removeFromAbsentAgent } from './driver.ts';
import { createFanOut } from './fan-out.ts';
import { bodyValue } from './json-members.ts';
import { outcomeOf, recorded, truthfully, withEffects } from './outcome.ts';
import { OwnerCache } from './owner-cache.ts';
import { checksIn, fieldOf } from './registration-body.ts';
import { detectSilentAgents } from './silent-agents.ts';

export type VirtualAgentOptions = Upstream & Pick<Context, 'live' | 'dispatch' | 'tokens' | 'logger'>;

/** Directs a request to the named agent, overriding routing. */
export const NODE_HEADER = 'x-proconsul-node';

/** Marks a service or session as owned by the cluster. Only gateways set it; clients' values are stripped. */
export const FLOATING = ['X-Proconsul-Floating', '1'];

const withFloating = derivedHeaders((headers) => [...headers, ...FLOATING]);

/** Asked for one check, an agent scans all of its own. This spreads the repeated lookups at agents to about one per second. */
const SPREAD_PER_ENTRY_MS = 2000;

const LEAVE_REFUSED =
  'This gateway represents all agents and cannot determine which one should leave. Call the agent directly, or name it in the header X-Proconsul-Node.';

/** A streamed body can be neither parsed for its ID nor sent to several agents. */
const TOO_LARGE = textResponse(
  413,
  'The request body is too large for this gateway. Raise GATEWAY_BODY_LIMIT (-body-limit).',
);

/** @param id the path's parameter */
type Strategy = (call: Call, id: string) => Promise<UpstreamResponse>;

export function createVirtualAgent(options: VirtualAgentOptions): Dispatch {
  const strategies = strategiesOf(contextOf(options));
  return (request) => {
    const { path = '', query } = splitTarget(request.target);
    const [routing, id] = routingOf(request.method, path);
    if (request.body.kind === 'stream' && routing !== 'any-agent') return Promise.resolve(TOO_LARGE);
    let warnings: Set<string> | undefined;
    const warn = (text: string) => {
      warnings = (warnings ?? new Set<string>()).add(text);
    };
    const scope = scopeOf(query, request.headers);
    return strategies[routing]({ request, scope, warn }, id).then((response) => {
      // An agent cannot tell a wrong ID from that of a service that has moved.
      if (response.status === 404 && id !== '' && request.method !== 'GET' && !isEndOfHold(request))
        options.logger.warn('no agent has this service or check', {
          id,
          client: callerOf(request),
        });
      return warnings
        ? { ...response, headers: [...response.headers, ...warningHeaders(warnings)] }
        : response;
    });
  };
}

function contextOf(options: VirtualAgentOptions): Context {
  const send = sendingTo(options.live);
  const withKey = registrationKeys(options.live, options);
  const sendTo: SendToAgent = (node, request, limitMs) => recorded(request, send(node, request, limitMs));
  return {
    ...options,
    dispatch: (request) => recorded(request, options.dispatch(request)),
    sendTo,
    sendKeyed: (node, request) =>
      request.kind.replay === 'if-not-applied' && request.requestId === undefined
        ? withKey((keyed) => sendTo(node, keyed))(request)
        : sendTo(node, request),
    withKey,
    owners: new OwnerCache(options.clock, (entries) =>
      lacksPoolEndpoint(options.poller.backend()) ? SPREAD_PER_ENTRY_MS * entries * options.random.next() : 0,
    ),
    silence: detectSilentAgents(options),
    width: fanOutWidth(options.transport),
  };
}

/** The gateway's own recheck, which follows the deregistration in an orderly shutdown. */
function isEndOfHold({ target }: PoolRequest): boolean {
  return queryValue(splitTarget(target).query, 'hold') === 'closed';
}

/** Longest first, because a path may lie among the IDs of a shorter one. */
const ROUTES = Object.values(OPERATIONS)
  .flatMap(({ method, route, routing }) =>
    routing === undefined
      ? []
      : { method, routing, start: route.replace('*', ''), hasId: route.endsWith('*') },
  )
  .sort((a, b) => b.start.length - a.start.length);

/**
 * @param path decoded, starting with `/v1/agent/`
 * @returns 'any-agent' for unknown endpoints, wrong methods and empty IDs, which every agent rejects
 */
export function routingOf(method: string, path: string): readonly [routing: Routing, id: string] {
  for (const entry of ROUTES) {
    const { length } = entry.start;
    const fits = entry.hasId ? path.length > length && path[length - 1] === '/' : path.length === length;
    if (fits && entry.method === method && path.startsWith(entry.start))
      return [entry.routing, path.slice(length)];
  }
  return ['any-agent', ''];
}

function strategiesOf(context: Context): Readonly<Record<Routing, Strategy>> {
  const { clock, dispatch, poller, pool, sendTo, tokens, width } = context;
  const fanOut = createFanOut(
    pool,
    sendTo,
    tokens,
    () => clock.monotonicMs(),
    width,
    () => (poller.backend().kind === 'consul' ? unreachableAgents(pool) : []),
  );
  const nextHeartbeatId = heartbeatIds(context.random);
  const broadcast = (given: PoolRequest) => {
    const request = withEffects(given);
    const outcome = fanOut.broadcast(request).then((response) => outcomeOf(request, response));
    return truthfully(request, outcome, true);
  };
  const remove =
    (kind: OwnedKind): Strategy =>
    (call, id) => {
      const removal = { ...call, action: 'remove', kind, id } as const;
      const name = headerOf(call.request.headers, NODE_HEADER);
      return name !== undefined && assignedNodeOf(call.request) === undefined
        ? removeFromAbsentAgent(context, removal, name)
        : drive(context, { ...removal, request: floating(call.request) });
    };
  return {
    'register-service': (call) => registerService(context, call),
    'register-check': (call) => registerCheck(context, call),
    'patch-service': (call, id) => drive(context, { ...call, action: 'patch', kind: 'service', id }),
    'remove-service': remove('service'),
    'remove-check': remove('check'),
    'service-owner': (call, id) => {
      const { isRead, idempotency } = call.request.kind;
      const isRepeatable = idempotency === 'floating-key' && poller.backend().kind === 'proconsul';
      return drive(context, {
        ...call,
        action: isRead ? 'read' : 'change',
        kind: 'service',
        id,
        isRepeatable,
      });
    },
    recheck: (call, id) => drive(context, { ...call, action: 'heartbeat', kind: 'service', id }),
    heartbeat: ({ request: given, scope, warn }, id) => {
      const request = { ...given, requestId: nextHeartbeatId(), headers: poller.named(given.headers) };
      return drive(context, { action: 'heartbeat', kind: 'check', id, request, scope, warn });
    },
    'merge-lists': ({ request }) => fanOut.mergeLists(floating(request)),
    'merge-health': ({ request }) => fanOut.mergeHealth(request),
    'every-agent': ({ request }) => broadcast(request),
    'node-maintenance': async (call) =>
      (await guardNodeWrite(context, call, 'node maintenance')) ?? broadcast(call.request),
    'named-agent': async () => textResponse(403, LEAVE_REFUSED),
    'any-agent': ({ request }) => dispatch(request),
  };
}

/** The IDs let an agent ignore an abandoned attempt that arrives after the relayed one. */
function heartbeatIds(random: Random): () => string {
  /** Drawn on first use, because Workers have no randomness in their global scope. */
  let prefix: string | undefined;
  let count = 0;
  return () => {
    prefix ??= random.next().toString(36).slice(2);
    return `${prefix}-${++count}`;
  };
}

function registerService(context: Context, given: Call): Promise<UpstreamResponse> {
  const body = bodyOf(given.request);
  const call = withScopeOf(body, given);
  const id = fieldOf(body, 'ID', 'Name');
  if (id === '') return context.dispatch(call.request);
  const checks = checksIn(body, id);
  const claims = checks
    .map(({ check, serviceId }) => ({ id: fieldOf(check, 'CheckID'), serviceId }))
    .filter((claim) => claim.id !== '');
  return claimCheckIds(context, call, claims, (claimed) => {
    const request = floating({ ...claimed, headers: context.poller.named(claimed.headers) });
    return drive(context, { ...call, action: 'register', kind: 'service', id, request, body });
  });
}

/** A service's check goes to that service's agent. A node check goes to its current owner, or is placed by its ID. */
async function registerCheck(context: Context, given: Call): Promise<UpstreamResponse> {
  const body = bodyOf(given.request);
  const call = withScopeOf(body, given);
  const serviceId = fieldOf(body, 'ServiceID', 'service_id');
  const id = fieldOf(body, 'ID', 'Name');
  if (id === '' && serviceId === '') return context.dispatch(call.request);
  const refusal =
    serviceId === '' ? await guardNodeWrite(context, call, 'a check without ServiceID') : undefined;
  if (refusal !== undefined) return refusal;
  return claimCheckIds(context, call, id === '' ? [] : [{ id, serviceId }], (request) =>
    serviceId === ''
      ? drive(context, { ...call, action: 'register', kind: 'check', id, request })
      : drive(context, {
          ...call,
          action: 'change',
          kind: 'service',
          id: serviceId,
          request,
          addedCheck: body,
        }),
  );
}

/** A registration's body overrides the query and the headers. */
function withScopeOf(body: unknown, call: Call): Call {
  const namespace = fieldOf(body, 'Namespace') || call.scope.namespace;
  return {
    ...call,
    scope: { ...call.scope, namespace, partition: fieldOf(body, 'Partition') || call.scope.partition },
  };
}

function floating(request: PoolRequest): PoolRequest {
  return { ...request, headers: withFloating(request.headers) };
}

function bodyOf({ body }: PoolRequest): unknown {
  return body.kind === 'bytes' ? bodyValue(body.bytes) : undefined;
}
