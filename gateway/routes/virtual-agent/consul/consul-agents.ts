/** Makes Consul's agents act as one. Consul's servers cannot resolve an ID, so the gateway asks the agents. */

import { NO_AGENT } from '../../../../shared/http/node-header.ts';
import { warningHeaders } from '../../../../shared/http/warning-header.ts';
import { durationRefusal } from '../../../../shared/instances/mistakes.ts';
import type { Routing } from '../../../../shared/model/api/operation.ts';
import { OPERATIONS } from '../../../../shared/model/api/operations.ts';
import { TIMED_UNSUPPORTED } from '../../../../shared/model/timed-maintenance.ts';
import { textResponse, type UpstreamResponse } from '../../../http/message.ts';
import { scopeOf } from '../../../http/scope.ts';
import { queryValue, splitTarget } from '../../../http/target.ts';
import type { PoolRequest } from '../../../upstream/request.ts';
import { type AgentBackend, nameOf, type Context as SharedContext, unknownAgent } from '../agents.ts';
import { broadcast, guardNodeWrite, mergeLists, sendToAll } from '../fan-out.ts';
import { bodyValue } from '../json-members.ts';
import { liveAgents, unreachableAgents } from './agents.ts';
import { guardCheckIds } from './ambiguity.ts';
import type { Call, Context } from './call.ts';
import { drive } from './driver.ts';
import { mergedHealth } from './merged-health.ts';
import { configuredAgentDown } from './messages.ts';
import { OwnerCache } from './owner-cache.ts';
import { checkOutline, checksIn, fieldOf, outlineOf } from './registration-body.ts';

/** Asked for one check, an agent scans all of its own. This spreads the repeated lookups at agents to about one per second. */
const SPREAD_PER_ENTRY_MS = 2000;
/** Consul would ignore `for`, and never end the maintenance. */
const NOT_TIMED = textResponse(400, TIMED_UNSUPPORTED);

export function consulAgents(shared: SharedContext): AgentBackend {
  const { clock, pool, random, sendTo } = shared;
  const owners = new OwnerCache(clock, (entries) => SPREAD_PER_ENTRY_MS * entries * random.next());
  const context = { ...shared, owners };
  return {
    async call(request, routing, id) {
      const refusal = refusalOf(request, routing);
      if (refusal !== undefined) return refusal;
      const warnings = new Set<string>();
      const scope = scopeOf(splitTarget(request.target).query, request.headers);
      const response = await route(
        context,
        { request, scope, warn: (text) => warnings.add(text) },
        routing,
        id,
      );
      return warnings.size === 0
        ? response
        : { ...response, headers: [...response.headers, ...warningHeaders(warnings)] };
    },
    async callNamed(request, routing, name) {
      const refusal = refusalOf(request, routing);
      if (refusal !== undefined) return refusal;
      const node = pool.byName(name);
      // An agent that has been down from the start may be the one.
      if (name !== NO_AGENT && unreachableAgents(pool).some((each) => each.name === (node?.name ?? '')))
        return configuredAgentDown(
          `${node ? 'Agent' : 'An agent that may be'} ${JSON.stringify(name)} does not respond.`,
        );
      return node ? sendTo(node, request) : unknownAgent(pool, name);
    },
  };
}

async function route(
  context: Context,
  call: Call,
  routing: Parameters<AgentBackend['call']>[1],
  id: string,
): Promise<UpstreamResponse> {
  const { pool } = context;
  const { request } = call;
  switch (routing) {
    case 'register-service':
      return registerService(context, call);
    case 'register-check':
      return registerCheck(context, call);
    case 'patch-service':
      return drive(context, { ...call, action: 'patch', kind: 'service', id });
    case 'remove-service':
    case 'remove-check':
      return drive(context, {
        ...call,
        action: 'remove',
        kind: routing === 'remove-check' ? 'check' : 'service',
        id,
      });
    case 'service-owner':
      return drive(context, {
        ...call,
        action: request.kind.isRead ? 'read' : 'change',
        kind: 'service',
        id,
      });
    case 'recheck':
    case 'heartbeat':
      return drive(context, {
        ...call,
        action: 'heartbeat',
        kind: routing === 'recheck' ? 'service' : 'check',
        id,
      });
    case 'merge-lists':
    case 'merge-definitions':
      return list(context, request, mergeLists);
    case 'merge-health':
      return list(context, request, (responses) => mergedHealth(request, responses));
    // Includes agents that appear to be down, because a missed command is never replayed.
    case 'every-agent':
      return broadcast(context, request, pool.nodes());
    case 'node-maintenance':
      return (
        (await guardNodeWrite(context, request, 'node maintenance')) ??
        broadcast(context, request, pool.nodes())
      );
  }
}

function list(
  context: Context,
  request: PoolRequest,
  merge: Parameters<typeof sendToAll>[4],
): Promise<UpstreamResponse> {
  const { clock, pool } = context;
  const nodes = liveAgents(pool, clock.monotonicMs());
  const asked = new Set(nodes.map(nameOf));
  const ejected = pool.nodes().filter((node) => node.isAlive && !asked.has(nameOf(node)));
  const down = unreachableAgents(pool).filter((node) => !nodes.includes(node));
  return sendToAll(context, request, nodes, [...ejected, ...down].map(nameOf), merge);
}

async function registerService(context: Context, given: Call): Promise<UpstreamResponse> {
  const body = bodyOf(given.request);
  const call = withScopeOf(body, given);
  const id = fieldOf(body, 'ID', 'Name');
  if (id === '') return context.dispatch(call.request);
  const claims = checksIn(body, id)
    .map(({ check, serviceId }) => ({ id: fieldOf(check, 'CheckID'), serviceId }))
    .filter((claim) => claim.id !== '');
  return (
    (await guardCheckIds(context, call, claims)) ??
    drive(context, { ...call, action: 'register', kind: 'service', id, body })
  );
}

/** A service's check goes to that service's agent. A node check goes to its current owner, or is placed by its ID. */
async function registerCheck(context: Context, given: Call): Promise<UpstreamResponse> {
  const body = bodyOf(given.request);
  const call = withScopeOf(body, given);
  const serviceId = fieldOf(body, 'ServiceID', 'service_id');
  const id = fieldOf(body, 'ID', 'Name');
  if (id === '' && serviceId === '') return context.dispatch(call.request);
  const refusal =
    (serviceId === ''
      ? await guardNodeWrite(context, call.request, 'a check without ServiceID')
      : undefined) ?? (await guardCheckIds(context, call, id === '' ? [] : [{ id, serviceId }]));
  if (refusal !== undefined) return refusal;
  return serviceId === ''
    ? drive(context, { ...call, action: 'register', kind: 'check', id })
    : drive(context, { ...call, action: 'change', kind: 'service', id: serviceId, addedCheck: body });
}

/** A registration's body overrides the query and the headers. */
function withScopeOf(body: unknown, call: Call): Call {
  const namespace = fieldOf(body, 'Namespace') || call.scope.namespace;
  return {
    ...call,
    scope: { ...call.scope, namespace, partition: fieldOf(body, 'Partition') || call.scope.partition },
  };
}

function bodyOf({ body }: PoolRequest): unknown {
  return body.kind === 'bytes' ? bodyValue(body.bytes) : undefined;
}

/** What Consul would accept, and then not do. */
function refusalOf(request: PoolRequest, routing: Routing): UpstreamResponse | undefined {
  if (isTimed(request)) return NOT_TIMED;
  if (!routing.startsWith('register-')) return undefined;
  const body = bodyOf(request);
  const text = durationRefusal(
    routing === 'register-check' ? { Check: checkOutline(body) } : outlineOf(body),
  );
  return text === undefined ? undefined : textResponse(400, text);
}

function isTimed({ kind: { operation }, target }: PoolRequest): boolean {
  const isMaintenance =
    operation === OPERATIONS.agentMaintenance || operation === OPERATIONS.agentServiceMaintenance;
  return isMaintenance && queryValue(splitTarget(target).query, 'for') !== undefined;
}
