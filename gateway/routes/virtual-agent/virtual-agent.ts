/**
 * Presents all agents as one: routes `/v1/agent/*` to the owner of a service or check, or fans out and
 * merges.
 */

import type { Random } from '../../../shared/env.ts';
import { ConsulError } from '../../../shared/errors.ts';
import { CLAIM_HEADER, CLAIM_REFUSED } from '../../../shared/model/floating.ts';
import { isNomadId, unknownNomadId } from '../../../shared/nomad.ts';
import { byRendezvous } from '../../../shared/rendezvous.ts';
import type { TokenValidator } from '../../cache/token-validator.ts';
import { derivedHeaders } from '../../http/headers.ts';
import { EMPTY, errorText, textResponse, type UpstreamResponse } from '../../http/message.ts';
import { splitTarget } from '../../http/target.ts';
import { inParallel } from '../../in-parallel.ts';
import { fanOutWidth } from '../../upstream/connection-limits.ts';
import { canOwn, type PoolNode } from '../../upstream/node-pool.ts';
import type { PoolPoller } from '../../upstream/pool-poller.ts';
import type { Dispatch, Layer, PoolRequest } from '../../upstream/request.ts';
import type { Transport } from '../../upstream/transport.ts';
import { agentHas, internalRequest, nameOf, type OwnedKind, type SendToAgent } from './agents.ts';
import { createFanOut } from './fan-out.ts';
import { bodyValue, goField } from './json-members.ts';
import { type CachedOwner, OwnerCache } from './owner-cache.ts';
import type { FindOwner, OwnerResult } from './owner-lookup.ts';
import { deliverHeartbeat, type RelayOptions, relayed } from './relay.ts';
import { retryOperation } from './retry.ts';
import type { UnlessSilent } from './silent-agents.ts';

export interface VirtualAgentOptions extends RelayOptions {
  readonly transport: Pick<Transport, 'maxConcurrency'>;
  readonly poller: Pick<PoolPoller, 'hasLeader' | 'isDegraded' | 'isPlainConsul' | 'named'>;
  readonly find: FindOwner;
  /** Handles requests that any agent can serve. */
  readonly dispatch: Dispatch;
  /** Gives a write an idempotency key, if it has none and all agents honour them for registrations. */
  readonly withKey: Layer;
  readonly unlessSilent: UnlessSilent;
  readonly tokens: Pick<TokenValidator, 'has'>;
  readonly retryDeadlineMs: number;
  readonly random: Random;
}

/** Directs a request to the named agent, overriding routing. */
export const NODE_HEADER = 'x-proconsul-node';

/** Marks a service or session as owned by the cluster. Only gateways set it; clients' values are stripped. */
export const FLOATING = ['X-Proconsul-Floating', '1'];

const withFloating = derivedHeaders((headers) => [...headers, ...FLOATING]);

const withClaim = derivedHeaders((headers) => [...headers, CLAIM_HEADER, '1']);

const LEAVE_REFUSED =
  'This gateway represents all agents and cannot determine which one should leave. Call the agent directly, or name it in the header X-Proconsul-Node.';

const FORBIDDEN = textResponse(403, 'Permission denied');

/** A streamed body can be neither parsed for its ID nor sent to several agents. */
const TOO_LARGE = textResponse(
  413,
  'The request body is too large for this gateway. Raise GATEWAY_BODY_LIMIT (-body-limit).',
);

export function createVirtualAgent(options: VirtualAgentOptions): Dispatch {
  const { pool, find, dispatch, withKey, unlessSilent, clock } = options;
  // With a key, the agent retries its own write to the servers across an election.
  const sendTo: SendToAgent = (node, request, limitMs) =>
    request.kind.replay === 'if-not-applied' && request.requestId === undefined
      ? withKey((keyed) => options.sendTo(node, keyed))(request)
      : options.sendTo(node, request, limitMs);
  /** Gives up early on a silent agent if any other can change the service, which an agent-local one rules out. */
  const senderFor =
    (kind: OwnedKind, { agents, assigned, knowsPlacements }: OwnerResult): SendToAgent =>
    (node, request) => {
      const isFloating = kind === 'service' && knowsPlacements && agents.every((each) => each === assigned);
      const pending = sendTo(node, request);
      return isFloating && request.requestId !== undefined ? unlessSilent(node, pending) : pending;
    };
  const width = fanOutWidth(options.transport);
  const fanOut = createFanOut(pool, options.sendTo, options.tokens, () => clock.monotonicMs(), width);
  const owners = new OwnerCache(clock);
  /** Drawn on first use, because Workers have no randomness in their global scope. */
  let heartbeatPrefix: string | undefined;
  let heartbeats = 0;

  /** Only a leader moves a service, and Consul never does. */
  const isOutdated = ({ expiresMs }: CachedOwner) =>
    clock.monotonicMs() >= expiresMs && !options.poller.isDegraded() && !options.poller.isPlainConsul();
  const usable = (node: PoolNode | undefined) =>
    node && canOwn(node, clock.monotonicMs()) ? node : undefined;
  /** Chooses the agent for a new ID. Undefined if the pool is empty. */
  const chooseOwner = (id: string): PoolNode | undefined => {
    const nodes = pool.owners(clock.monotonicMs());
    return byRendezvous(id, nodes.length > 0 ? nodes : pool.nodes(), nameOf)[0];
  };
  const removeAbandoned = (kind: OwnedKind, id: string, nodes: readonly string[], caller: PoolRequest) =>
    inParallel(nodes, width, (node) => {
      const body = { Node: node, [kind === 'service' ? 'ServiceID' : 'CheckID']: id };
      return dispatch(internalRequest(caller, 'PUT', '/v1/catalog/deregister', body));
    });

  /**
   * Two teams may use the same ID on different agents. Returns the first response other than 403, or the
   * last.
   */
  const sendToPermitted = async (
    node: PoolNode,
    [next, ...rest]: readonly PoolNode[],
    request: PoolRequest,
    send = sendTo,
  ): Promise<readonly [PoolNode, UpstreamResponse]> => {
    const response = await send(node, request);
    return response.status === 403 && next !== undefined
      ? sendToPermitted(next, rest, request)
      : [node, response];
  };

  /**
   * Registers a service that is probably new, without looking up its owner. The idempotency key makes it safe
   * to give up on an unresponsive agent.
   *
   * @returns undefined if nothing was changed and the owner has to be looked up
   */
  const claim = async (id: string, request: PoolRequest): Promise<UpstreamResponse | undefined> => {
    const mayBeNew = owners.get('service', id) === undefined && request.requestId !== undefined;
    const node = mayBeNew && !options.poller.isDegraded() ? usable(chooseOwner(id)) : undefined;
    if (!node?.supportsClaims) return undefined;
    const response = await unlessSilent(
      node,
      sendTo(node, { ...request, headers: withClaim(request.headers) }),
    );
    if (response.status === 200) owners.set('service', id, node, true);
    // The owner may allow what this agent denies.
    return response.status === CLAIM_REFUSED.status || response.status === 403 ? undefined : response;
  };

  /**
   * Registers with the current owner or a newly chosen agent, and fails over if the request is not delivered.
   * Entries with the same ID on dead agents are removed, because IDs are unique within the virtual agent.
   */
  const register = (kind: OwnedKind, id: string, request: PoolRequest): Promise<UpstreamResponse> =>
    retryOperation(options, request, async (mayBeReplay, isFirst) => {
      const claimed = kind === 'service' && isFirst ? await claim(id, request) : undefined;
      if (claimed !== undefined) return claimed;
      const known = usable(owners.get(kind, id)?.node);
      const found = await find({ kind, id, caller: request, known, needsLeader: true });
      const { agents, abandoned } = found;
      // Only the leader moves a service: other gateways may reach its agent, and would move it back.
      const isRelayed = found.assignedAgentState === 'away';
      const first = agents[0] ?? chooseOwner(id);
      if (first === undefined) return dispatch(request);
      const [node, response] = await sendToPermitted(
        first,
        agents.slice(1),
        isRelayed ? relayed(request, found.assigned) : request,
        senderFor(kind, found),
      );
      if (response.status !== 200) return response;
      // A replayed registration stays with the agent of the first attempt.
      const isFloating = kind === 'service' && (agents.length === 0 || node === found.assigned);
      if (!mayBeReplay && !isRelayed) owners.set(kind, id, node, isFloating);
      // A failed cleanup does not fail the registration; the next registration retries it.
      if (abandoned.length > 0) await removeAbandoned(kind, id, abandoned, request).catch(() => undefined);
      return response;
    });

  /**
   * Sends to the cached owner, and looks the owner up if that agent does not know the ID. Retries while the
   * service is being reassigned from a dead agent.
   *
   * @param deliver reaches a floating service's agent even over a broken link, or resolves with undefined
   */
  const sendToOwner = (
    kind: OwnedKind,
    id: string,
    request: PoolRequest,
    deliver?: (owner: PoolNode) => Promise<UpstreamResponse | undefined>,
  ): Promise<UpstreamResponse> =>
    retryOperation(options, request, async () => {
      const cached = owners.get(kind, id) ?? owners.get('service', serviceOfCheck(kind, id));
      const known = usable(cached?.node);
      const isTrusted = cached !== undefined && !isOutdated(cached);
      const tried =
        deliver && isTrusted && cached.isFloating && cached.node.canRelay ? cached.node : undefined;
      const early = isTrusted
        ? await (tried ? deliver?.(tried) : known && sendTo(known, request))
        : undefined;
      if (early?.status === 200) return early;
      if (early !== undefined && (await isUnknownId(early))) owners.delete(kind, id);
      else if (early !== undefined && early.status !== 403) return early;
      const placedBy = serviceOfCheck(kind, id) || id;
      const found = await find({ kind, id, placedBy, caller: request, needsLeader: false });
      const { agents, assigned, assignedAgentState } = found;
      if (found.isForbidden) return found.refusal ?? FORBIDDEN;
      if (found.isIncomplete && agents.length === 0) return lookupFailed(kind, id);
      if (deliver && assigned?.isAlive && assigned.canRelay) {
        const response = assigned === tried ? early : await deliver(assigned);
        if (response === undefined) throw reassignmentPending(kind, id);
        if (response.status === 200) owners.set(kind, id, assigned, true);
        if (response.status === 200 || assignedAgentState === 'away') return response;
      }
      if (assignedAgentState === 'away') throw reassignmentPending(kind, id);
      const first = agents[0] ?? known ?? chooseOwner(id);
      if (first === undefined) return dispatch(request);
      const [node, response] = await sendToPermitted(first, agents.slice(1), request);
      const isUnknown = await isUnknownId(response);
      if (agents.length > 0 && !isUnknown && response.status !== 403)
        owners.set(kind, id, node, node === assigned);
      if (!isUnknown || assignedAgentState === undefined) return response;
      // The assigned agent may not have learned of the placement yet. Resend once it has.
      if (!(await agentHas(sendTo, node, kind, id, request))) throw reassignmentPending(kind, id);
      return sendTo(node, request);
    });

  /**
   * Deregisters from every owner, which also removes the placement, and from the catalog for dead agents. If
   * there is no owner, the agent chosen for the ID responds.
   */
  const removeEverywhere = (kind: OwnedKind, id: string, request: PoolRequest): Promise<UpstreamResponse> =>
    retryOperation(options, request, async () => {
      const found = await find({ kind, id, caller: request, needsLeader: true });
      const { assignedAgentState } = found;
      if (found.isForbidden) return found.refusal ?? FORBIDDEN;
      if (found.isIncomplete && found.agents.length === 0) return lookupFailed(kind, id);
      // Agents enforce this too, but not those of 0.2.0, and not for entries of dead nodes.
      if (
        isNomadId(serviceOfCheck(kind, id) || id) &&
        found.knowsPlacements &&
        assignedAgentState === undefined
      )
        return textResponse(404, unknownNomadId(kind, id).message);
      if (kind === 'check' && assignedAgentState === 'away') throw reassignmentPending(kind, id);
      const other = found.agents.length === 0 ? chooseOwner(id) : undefined;
      const nodes = other === undefined ? found.agents : [other];
      const send = senderFor(kind, found);
      const responses = await inParallel(nodes, width, (node) => send(node, request));
      // The assigned agent may not have learned of the placement yet.
      if (kind === 'check' && assignedAgentState === 'here' && responses[0]?.status === 404)
        throw reassignmentPending(kind, id);
      const removed = await removeAbandoned(kind, id, found.abandoned, request);
      owners.delete(kind, id);
      const isOnlyInCatalog = other !== undefined && assignedAgentState === undefined && removed.length > 0;
      return (
        removalResponse([...(isOnlyInCatalog ? [] : responses), ...removed.map(asAgentResponse)]) ??
        dispatch(request)
      );
    });

  const calls: Readonly<Record<AgentCall, (id: string, request: PoolRequest) => Promise<UpstreamResponse>>> =
    {
      'register service': (_, request) => {
        const id = fieldOf(request, 'ID', 'Name');
        return id === ''
          ? dispatch(request)
          : withKey((keyed) => register('service', id, keyed))(
              floating({ ...request, headers: options.poller.named(request.headers) }),
            );
      },
      // A service check goes to its service's agent. A node check goes to its current owner, or is placed by
      // its ID's hash.
      'register check': (_, request) => {
        const serviceId = fieldOf(request, 'ServiceID', 'service_id');
        if (serviceId !== '') return sendToOwner('service', serviceId, request);
        const id = fieldOf(request, 'ID', 'Name');
        return id === '' ? dispatch(request) : register('check', id, request);
      },
      'remove service': (id, request) =>
        withKey((keyed) => removeEverywhere('service', id, keyed))(floating(request)),
      'remove check': (id, request) => removeEverywhere('check', id, floating(request)),
      'service owner': (id, request) => sendToOwner('service', id, request),
      recheck: (id, request) =>
        sendToOwner('service', id, request, (owner) => deliverHeartbeat(options, owner, request)),
      heartbeat: (id, given) => {
        heartbeatPrefix ??= options.random.next().toString(36).slice(2);
        // Lets the agent ignore an abandoned attempt that arrives after the relayed one.
        const requestId = `${heartbeatPrefix}-${++heartbeats}`;
        const request = { ...given, requestId, headers: options.poller.named(given.headers) };
        return sendToOwner('check', id, request, (owner) => deliverHeartbeat(options, owner, request));
      },
      'merge services': (_, request) => fanOut.mergeLists(floating(request)),
      'merge health': (_, request) => fanOut.mergeHealth(request),
      every: (_, request) => fanOut.broadcast(request),
      refuse: async () => textResponse(403, LEAVE_REFUSED),
      one: (_, request) => dispatch(request),
    };
  return (request) => {
    const [call, id] = agentCall(request.method, splitTarget(request.target).path ?? '');
    if (request.body.kind === 'stream' && call !== 'one') return Promise.resolve(TOO_LARGE);
    return calls[call](id, request);
  };
}

/** Routing strategy per `/v1/agent/*` endpoint. After a trailing slash, the rest of the path is the ID. */
const CALLS = {
  'PUT service/register': 'register service',
  'PUT service/deregister/': 'remove service',
  'PUT service/maintenance/': 'service owner',
  'PUT service/recheck/': 'recheck',
  'GET service/': 'service owner',
  'GET health/service/id/': 'service owner',
  'PUT check/register': 'register check',
  'PUT check/deregister/': 'remove check',
  'PUT check/pass/': 'heartbeat',
  'PUT check/warn/': 'heartbeat',
  'PUT check/fail/': 'heartbeat',
  'PUT check/update/': 'heartbeat',
  'GET services': 'merge services',
  'GET checks': 'merge services',
  'GET definitions': 'merge services',
  'GET health/service/name/': 'merge health',
  'PUT maintenance': 'every',
  'PUT reload': 'every',
  'PUT token/': 'every',
  // The call would shut down an arbitrary agent.
  'PUT leave': 'refuse',
} as const;

const CALL_ENTRIES = Object.entries(CALLS).map(([endpoint, call]) => {
  const [method, rest = ''] = endpoint.split(' ');
  return { method, start: `/v1/agent/${rest}`, hasId: rest.endsWith('/'), call };
});

type AgentCall = (typeof CALLS)[keyof typeof CALLS] | 'one';

/**
 * @param path decoded, starting with `/v1/agent/`
 * @returns 'one' for unlisted endpoints, wrong methods and empty IDs, which any agent can handle
 */
export function agentCall(method: string, path: string): readonly [call: AgentCall, id: string] {
  for (const entry of CALL_ENTRIES) {
    const { length } = entry.start;
    const fits = entry.hasId ? path.length > length && path[length - 1] === '/' : path.length === length;
    if (fits && entry.method === method && path.startsWith(entry.start))
      return [entry.call, path.slice(length)];
  }
  return ['one', ''];
}

function floating(request: PoolRequest): PoolRequest {
  return { ...request, headers: withFloating(request.headers) };
}

/** A failure outweighs success, and success outweighs agents that lack the ID or have it for another team. */
function removalResponse(responses: readonly UpstreamResponse[]): UpstreamResponse | undefined {
  const rank = ({ status }: UpstreamResponse): number => [200, 403, 404].indexOf(status);
  return responses.toSorted((a, b) => rank(a) - rank(b))[0];
}

function reassignmentPending(kind: OwnedKind, id: string): ConsulError {
  const text = `The agent of ${kind} ${JSON.stringify(id)} is unavailable, and no other has taken it over yet.`;
  return new ConsulError('timeout', 503, text, { applied: 'no' });
}

/** A response rather than an error, because each retry would query every agent. */
function lookupFailed(kind: OwnedKind, id: string): UpstreamResponse {
  const text = `Could not determine the agent of ${kind} ${JSON.stringify(id)}, because servers or agents are unavailable. Nothing was changed.`;
  return textResponse(503, text);
}

/** Converts the catalog's `true` to the empty body that an agent returns after deregistration. */
function asAgentResponse(response: UpstreamResponse): UpstreamResponse {
  return response.status === 200
    ? { status: 200, headers: ['Vary', 'Accept-Encoding'], body: EMPTY }
    : response;
}

/** A check registered with its service has the ID `service:<service ID>[:<n>]` and the same owner. */
function serviceOfCheck(kind: OwnedKind, id: string): string {
  return kind === 'check' ? (/^service:(.*?)(?::\d+)?$/s.exec(id)?.[1] ?? '') : '';
}

/** Whether the response reports an unknown service or check. */
async function isUnknownId(response: UpstreamResponse): Promise<boolean> {
  if (response.status === 404) return true;
  if (response.status !== 500) return false;
  return /does not have associated TTL|Unknown (service|check)|^ServiceID .* does not exist/.test(
    await errorText(response),
  );
}

/** Returns the first non-empty field of `names`, decoded as an agent would, or ''. */
function fieldOf({ body }: PoolRequest, ...names: readonly string[]): string {
  const parsed = body.kind === 'bytes' ? bodyValue(body.bytes) : undefined;
  const values = names.map((name) => goField(parsed, name));
  return values.find((value) => typeof value === 'string' && value !== '')?.toString() ?? '';
}
