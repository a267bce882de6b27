/**
 * The virtual agent of a Proconsul cluster is its leader. The gateway passes each request on, and sends it to an agent only
 * if the leader names one.
 */

import { ConsulError } from '../../../shared/errors.ts';
import { NO_AGENT } from '../../../shared/http/node-header.ts';
import {
  ASSIGNED_NODE_HEADER,
  agentKey,
  type Direction,
  type GatewayView,
  type NamedAgent,
} from '../../../shared/http/virtual-agent.ts';
import { WARNING_HEADER } from '../../../shared/http/warning-header.ts';
import { NOTHING_CHANGED } from '../../../shared/http/write-outcome.ts';
import { OPERATIONS } from '../../../shared/model/api/operations.ts';
import { textResponse, type UpstreamResponse } from '../../http/message.ts';
import { queryValue, splitTarget } from '../../http/target.ts';
import type { PoolNode } from '../../upstream/node-pool.ts';
import type { PoolRequest } from '../../upstream/request.ts';
import { type AgentBackend, byName, type Context, nameOf, unknownAgent } from './agents.ts';
import { broadcast, guardNodeWrite, mergeLists, sendToAll, uncompressed, withMissing } from './fan-out.ts';
import { Heartbeats } from './heartbeats.ts';
import { type Outcome, outcomeOf, truthfully, unreachable, withEffects } from './outcome.ts';
import {
  directionIn,
  isTrusted,
  leaderCalls,
  nodeNamed,
  poolView,
  type ToLeader,
  VIRTUAL_AGENT_AUDIENCE,
} from './to-leader.ts';
import { orphanKeepers, type Subject, unlessOrphaned, withoutServers } from './unresolved.ts';

interface LeaderProxy extends Context {
  readonly toLeader: ToLeader;
  readonly heartbeats: Heartbeats;
}

/** How a request waits for an agent that has stopped responding. A shutdown hook cannot wait for a timeout. */
type Patience = 'waits' | 'gives-up';

const NO_DEFINITIONS = { ...textResponse(200, '{}'), headers: ['Content-Type', 'application/json'] };

export function leaderProxy(context: Context): AgentBackend {
  const { pool, sendTo } = context;
  const toLeader = leaderCalls(context);
  const proxy = { ...context, toLeader, heartbeats: new Heartbeats(context, toLeader) };
  return {
    async call(request, routing, id) {
      switch (routing) {
        case 'register-service':
          return write(proxy, request, poolView(context), 'waits');
        case 'patch-service':
        case 'register-check':
        case 'remove-service':
        case 'remove-check':
        case 'service-owner': {
          const subject = { kind: routing === 'remove-check' ? 'check' : 'service', id };
          const response = request.kind.isRead
            ? await read(proxy, request, subject)
            : await write(
                proxy,
                request,
                poolView(context, true),
                routing === 'patch-service' ? 'waits' : 'gives-up',
              );
          return response.status === 404 ? unlessOrphaned(context, request, subject, response) : response;
        }
        case 'heartbeat':
        case 'recheck':
          return proxy.heartbeats.send(request, routing === 'recheck' ? 'service' : 'check', id);
        case 'merge-lists':
        case 'merge-health':
          return withMissing(
            context,
            request,
            await toLeader(request, readView(context)),
            orphanKeepers(context).map(nameOf),
          );
        case 'merge-definitions':
          return definitions(proxy, request);
        case 'every-agent':
          return command(context, request);
        case 'node-maintenance':
          return writeToNode(context, request, 'node maintenance');
      }
    },
    async callNamed(request, routing, name) {
      const node = pool.byName(name);
      // Only the agent can compare `cas`.
      const isRemoval =
        routing.startsWith('remove-') && queryValue(splitTarget(request.target).query, 'cas') === undefined;
      const mayBeAbsent = !node?.isAlive && name !== NO_AGENT && !pool.excluded?.has(name.toLowerCase());
      if (isRemoval && mayBeAbsent && request.body.kind !== 'stream') {
        // A live agent outside the pool would otherwise count as one that has stopped responding.
        const isOutside = (node ?? nodeNamed(context, name)) === undefined;
        const view = { named: agentKey(name), ...(isOutside && { pool: [] }) };
        const response = await write(proxy, request, view, 'gives-up');
        if (response.status !== 404) return response;
      }
      return node ? sendTo(node, request) : unknownAgent(pool, name);
    },
  };
}

function write(
  proxy: LeaderProxy,
  given: PoolRequest,
  view: GatewayView,
  patience: Patience,
): Promise<UpstreamResponse> {
  const request = withEffects({ ...given, headers: proxy.poller.named(uncompressed(given.headers)) });
  return truthfully(request, follow(proxy, request, view, patience));
}

async function read(proxy: LeaderProxy, request: PoolRequest, subject: Subject): Promise<UpstreamResponse> {
  const found = proxy.poller.isOutage()
    ? withoutServers(proxy, request, subject)
    : follow(proxy, request, readView(proxy, true), 'waits');
  return (await found).response;
}

/** Asks the leader, and then each agent that it names. If the first does not get the request, the leader decides again. */
async function follow(
  proxy: LeaderProxy,
  request: PoolRequest,
  view: GatewayView,
  patience: Patience,
): Promise<Outcome> {
  const reply = await proxy.toLeader(request, view);
  const direction = directionIn(reply);
  if (direction === undefined) return outcomeOf(request, proxy.heartbeats.learnFrom(request, reply));
  if (direction.Agents.length === 0)
    return outcomeOf(request, await writeToNode(proxy, request, 'a check without ServiceID'));

  const without = (name: string): Promise<Outcome> | Outcome =>
    request.effects?.isPartial || view.unreachable?.includes(agentKey(name))
      ? unreachable(request, direction.Subject, name, false)
      : follow(
          proxy,
          request,
          { ...view, unreachable: [...(view.unreachable ?? []), agentKey(name)] },
          patience,
        );
  const nodes: (PoolNode | undefined)[] = [];
  for (const agent of direction.Agents) {
    const node = await reachable(proxy, agent);
    if (node === undefined && (agent.Generation === undefined || direction.Agents.length === 1))
      return without(agent.Name);
    nodes.push(node);
  }
  let response = reply;
  for (const [i, agent] of direction.Agents.entries()) {
    try {
      response = await deliver(proxy, request, direction, agent, nodes[i], patience);
    } catch (error) {
      if (!(error instanceof ConsulError) || error.code === 'rate-limited') throw error;
      if (i > 0 && request.kind.operation?.routing?.startsWith('remove-')) {
        // The instance is gone from another agent, so this one's copy must not stay.
        const key = agentKey(agent.Name);
        response = await proxy.toLeader(request, { named: key, unreachable: [key] });
        if (response.status < 400) continue;
      }
      // A registration replaces whatever the agent has made of it.
      const isRepeatable = request.kind.isRead || request.kind.operation === OPERATIONS.agentServiceRegister;
      if (error.applied === 'no' || (isRepeatable && error.code !== 'timeout')) return without(agent.Name);
      if (patience === 'waits') throw error;
      return unreachable(request, direction.Subject, agent.Name, true);
    }
    if (response.status >= 400) return outcomeOf(request, response);
  }
  const warnings = reply.headers.filter(
    (_, i) => reply.headers[i - (i % 2)]?.toLowerCase() === WARNING_HEADER.toLowerCase(),
  );
  return outcomeOf(request, { ...response, headers: [...response.headers, ...warnings] });
}

/** The gateway's own record of an agent, unless it may not or cannot send it the request. */
async function reachable(
  proxy: LeaderProxy,
  { Generation, Name }: NamedAgent,
): Promise<PoolNode | undefined> {
  // The leader may have heard of the agent first.
  if (nodeNamed(proxy, Name) === undefined) await proxy.poller.refresh();
  const node = nodeNamed(proxy, Name);
  if (node === undefined) return undefined;
  if (Generation !== undefined && !proxy.pool.isIn(VIRTUAL_AGENT_AUDIENCE, node)) return undefined;
  // An ejected agent may only be slow, or be back. Unlike the write, a lost ping leaves nothing in doubt.
  return node.circuit.state === 'closed' || (await proxy.silence.responds(node)) ? node : undefined;
}

/** An agent changes its own copy. The leader changes a floating one, and the assigned agent may be needed to pass that on. */
async function deliver(
  proxy: LeaderProxy,
  request: PoolRequest,
  { Agents }: Direction,
  { Generation, Name }: NamedAgent,
  node: PoolNode | undefined,
  patience: Patience,
): Promise<UpstreamResponse> {
  if (Generation === undefined && node !== undefined) {
    const pending = proxy.sendTo(node, request);
    return patience === 'waits' ? pending : proxy.silence.unlessSilent(node, pending);
  }
  const selecting =
    Agents.length === 1 ? [] : [ASSIGNED_NODE_HEADER, encodeURIComponent(Name.toWellFormed())];
  const view = { ...poolView(proxy), unreachable: [agentKey(Name)] };
  const response = await proxy.toLeader(
    { ...request, headers: [...selecting, ...request.headers] },
    view,
    node,
  );
  return proxy.heartbeats.learnFrom(request, response);
}

function readView(context: Context, needsAll = false): GatewayView {
  return { ...poolView(context, needsAll), ...(context.poller.isDegraded() && { isLeaderless: true }) };
}

/** Only an agent knows the definitions of its own services. */
async function definitions(proxy: LeaderProxy, request: PoolRequest): Promise<UpstreamResponse> {
  const reply = await proxy.toLeader({ ...request, headers: uncompressed(request.headers) }, readView(proxy));
  const names = directionIn(reply)?.Agents.map(({ Name }) => Name);
  if (names === undefined) return reply;
  const nodes = names.flatMap((name) => nodeNamed(proxy, name) ?? []);
  const unknown = names.filter((name) => nodeNamed(proxy, name) === undefined);
  // The other agents have no service of their own, so the list is incomplete rather than unavailable.
  return sendToAll(proxy, request, byName(nodes), unknown, mergeLists).catch(() =>
    withMissing(proxy, request, NO_DEFINITIONS, names),
  );
}

/** Includes agents that appear to be down, because a missed command is never replayed. */
function command(context: Context, request: PoolRequest): Promise<UpstreamResponse> | UpstreamResponse {
  const nodes = context.pool.nodes().filter((node) => isTrusted(context, node, request));
  const concerned =
    request.kind.operation === OPERATIONS.agentReclaim ? orphanKeepers(context) : context.pool.nodes();
  const omitted = concerned.filter((node) => node.isAlive && !nodes.includes(node));
  if (omitted.length === 0) return broadcast(context, request, nodes);
  return textResponse(
    400,
    `This gateway sends a token only to servers and to the agents in GATEWAY_NODES, which would omit ${omitted.length} of the agents. Name each agent in the header X-Proconsul-Node, or call it directly. ${NOTHING_CHANGED}`,
  );
}

async function writeToNode(
  context: Context,
  request: PoolRequest,
  subject: string,
): Promise<UpstreamResponse> {
  const nodes = context.pool.nodes().filter((node) => isTrusted(context, node, request));
  return (await guardNodeWrite(context, request, subject)) ?? broadcast(context, request, nodes);
}
