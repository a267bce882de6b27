/** All agents as one: `/v1/agent/*` finds the agent that a service or check lives on, or asks all and merges. */

import type { Clock, Random } from '../../../shared/env.ts';
import { ConsulError } from '../../../shared/errors.ts';
import { isNomadId, unknownNomadId } from '../../../shared/nomad.ts';
import { byRendezvous } from '../../../shared/rendezvous.ts';
import type { TokenValidator } from '../../cache/token-validator.ts';
import { EMPTY, errorText, textResponse, type UpstreamResponse } from '../../http/message.ts';
import { splitTarget } from '../../http/target.ts';
import { LruCache } from '../../lru-cache.ts';
import { canOwn, type NodePool, type PoolNode } from '../../upstream/node-pool.ts';
import type { Dispatch, Layer, PoolRequest } from '../../upstream/request.ts';
import { agentHas, nameOf, type OwnedKind, ownRequest, type SendToAgent } from './agents.ts';
import { createFanOut } from './fan-out.ts';
import { firstValue, goField } from './json-members.ts';
import type { FindOwner } from './owner-lookup.ts';
import { retryOperation } from './retry.ts';

export interface VirtualAgentOptions {
  readonly pool: NodePool;
  readonly find: FindOwner;
  readonly sendTo: SendToAgent;
  /** For what any one agent may answer. */
  readonly ask: Dispatch;
  /** Gives a write an idempotency key, if it has none and all agents honour them for registrations. */
  readonly withKey: Layer;
  readonly tokens: Pick<TokenValidator, 'has'>;
  readonly retryDeadlineMs: number;
  readonly clock: Clock;
  readonly random: Random;
}

/** Names one agent for a call that would otherwise find its own. */
export const NODE_HEADER = 'x-proconsul-node';

/** Tells an agent that a service or session belongs to the cluster: only gateways say so, whatever their clients send. */
export const FLOATING = ['X-Proconsul-Floating', '1'];

const MAX_REMEMBERED = 50_000;

const LEAVE_REFUSED =
  'This gateway stands for all agents at once, so it does not know which of them should leave. Ask the agent itself, or name it in the header X-Proconsul-Node.';

const FORBIDDEN = textResponse(403, 'Permission denied');

/** What isn't kept can't be read for its ID, nor be sent to several agents. */
const TOO_LARGE = textResponse(
  413,
  'The request body is larger than this gateway keeps. Raise GATEWAY_BODY_LIMIT (-body-limit).',
);

export function createVirtualAgent(options: VirtualAgentOptions): Dispatch {
  const { pool, find, ask, withKey, clock } = options;
  // With a key, the agent retries its own write to the servers across an election.
  const sendTo: SendToAgent = (node, request, limitMs) =>
    request.kind.replay === 'if-not-applied' && request.requestId === undefined
      ? withKey((keyed) => options.sendTo(node, keyed))(request)
      : options.sendTo(node, request, limitMs);
  const everyone = createFanOut(pool, options.sendTo, options.tokens, () => clock.monotonicMs());
  /** Who had it when last asked: a heartbeat costs one request. */
  const owners = new LruCache<string, PoolNode>(MAX_REMEMBERED);

  const remembered = (kind: OwnedKind, id: string): PoolNode | undefined => {
    const node = owners.get(`${kind} ${id}`);
    return node !== undefined && canOwn(node, clock.monotonicMs()) ? node : undefined;
  };
  /** Where something new belongs. undefined: the pool is empty. */
  const chosen = (id: string): PoolNode | undefined => {
    const nodes = pool.owners(clock.monotonicMs());
    return byRendezvous(id, nodes.length > 0 ? nodes : pool.nodes(), nameOf)[0];
  };
  const removeAbandoned = (kind: OwnedKind, id: string, nodes: readonly string[], caller: PoolRequest) =>
    Promise.all(
      nodes.map((node) => {
        const order = { Node: node, [kind === 'service' ? 'ServiceID' : 'CheckID']: id };
        return ask(ownRequest(caller, 'PUT', '/v1/catalog/deregister', order));
      }),
    );

  /** Two teams may use one ID at different agents. Returns the first response that is no denial, or the last. */
  const sendToPermitted = async (
    node: PoolNode,
    [next, ...rest]: readonly PoolNode[],
    request: PoolRequest,
  ): Promise<readonly [PoolNode, UpstreamResponse]> => {
    const response = await sendTo(node, request);
    return response.status === 403 && next !== undefined
      ? sendToPermitted(next, rest, request)
      : [node, response];
  };

  /**
   * To the agent that has it, else to the chosen one; to the next when an agent dies before it got the request. What a
   * dead agent had under the same ID goes: there is one virtual agent, and it has each ID once.
   */
  const register = (kind: OwnedKind, id: string, request: PoolRequest): Promise<UpstreamResponse> =>
    retryOperation(options, request, async (mayBeReplay) => {
      const known = remembered(kind, id);
      const { agents, abandoned } = await find({ kind, id, caller: request, known, isSure: true });
      const first = agents[0] ?? chosen(id);
      if (first === undefined) return ask(request);
      const [node, answer] = await sendToPermitted(first, agents.slice(1), request);
      if (answer.status !== 200) return answer;
      // A replayed registration stays with the agent of the first attempt.
      if (!mayBeReplay) owners.set(`${kind} ${id}`, node);
      // The registration stands whatever becomes of the old entries, which the next one will find again.
      await removeAbandoned(kind, id, abandoned, request).catch(() => undefined);
      return answer;
    });

  /**
   * The remembered owner is believed until its answer shows that it doesn't know the ID; then whoever has it is asked.
   * What is on its way from a dead agent to the next is waited for.
   */
  const askOwner = (kind: OwnedKind, id: string, request: PoolRequest): Promise<UpstreamResponse> =>
    retryOperation(options, request, async () => {
      const known = remembered(kind, id) ?? remembered('service', serviceOfCheck(kind, id));
      if (known !== undefined) {
        const answer = await sendTo(known, request);
        if (await isUnknownThere(answer)) owners.delete(`${kind} ${id}`);
        else if (answer.status !== 403) return answer;
      }
      const { agents, carrier, isForbidden } = await find({ kind, id, caller: request, isSure: false });
      if (isForbidden) return FORBIDDEN;
      if (carrier === 'away') throw onItsWay(kind, id);
      const first = agents[0] ?? known ?? chosen(id);
      if (first === undefined) return ask(request);
      const [node, answer] = await sendToPermitted(first, agents.slice(1), request);
      const isUnknown = await isUnknownThere(answer);
      if (agents.length > 0 && !isUnknown && answer.status !== 403) owners.set(`${kind} ${id}`, node);
      if (!isUnknown || carrier === undefined) return answer;
      // It may not have heard yet what it carries. If it has by now, its answer counts.
      if (!(await agentHas(sendTo, node, kind, id, request))) throw onItsWay(kind, id);
      return sendTo(node, request);
    });

  /**
   * Nothing may be left behind: every agent that has it removes it, one of them the placement wherever it is, and the
   * catalog does so for agents that died. When nobody has it, the chosen one gives its answer.
   */
  const removeEverywhere = (kind: OwnedKind, id: string, request: PoolRequest): Promise<UpstreamResponse> =>
    retryOperation(options, request, async () => {
      const found = await find({ kind, id, caller: request, isSure: true });
      const { carrier } = found;
      if (found.isForbidden) return FORBIDDEN;
      // Agents enforce this too, but not those of 0.2.0, and not for entries of dead nodes.
      if (isNomadId(id) && found.knowsPlacements && carrier === undefined)
        return textResponse(404, unknownNomadId(kind, id).message);
      if (kind === 'check' && carrier === 'away') throw onItsWay(kind, id);
      const other = found.agents.length === 0 ? chosen(id) : undefined;
      const nodes = other === undefined ? found.agents : [other];
      const answers = await Promise.all(nodes.map((node) => sendTo(node, request)));
      // The assigned agent may not have learned of the placement yet.
      if (kind === 'check' && carrier === 'here' && answers[0]?.status === 404) throw onItsWay(kind, id);
      const removed = await removeAbandoned(kind, id, found.abandoned, request);
      owners.delete(`${kind} ${id}`);
      const isOnlyInCatalog = other !== undefined && carrier === undefined && removed.length > 0;
      return (
        removalResponse([...(isOnlyInCatalog ? [] : answers), ...removed.map(asAgentAnswer)]) ?? ask(request)
      );
    });

  const calls: Readonly<Record<AgentCall, (id: string, request: PoolRequest) => Promise<UpstreamResponse>>> =
    {
      'register service': (_, request) => {
        const id = fieldOf(request, 'ID', 'Name');
        return id === ''
          ? ask(request)
          : withKey((keyed) => register('service', id, keyed))(floating(request));
      },
      // A check of a service lives with it; one of its own where it already is, else where the hash of its ID says.
      'register check': (_, request) => {
        const serviceId = fieldOf(request, 'ServiceID', 'service_id');
        if (serviceId !== '') return askOwner('service', serviceId, request);
        const id = fieldOf(request, 'ID', 'Name');
        return id === '' ? ask(request) : register('check', id, request);
      },
      'remove service': (id, request) =>
        withKey((keyed) => removeEverywhere('service', id, keyed))(floating(request)),
      'remove check': (id, request) => removeEverywhere('check', id, floating(request)),
      'ask service': (id, request) => askOwner('service', id, request),
      'ask check': (id, request) => askOwner('check', id, request),
      'merge services': (_, request) => everyone.mergeLists(floating(request)),
      'merge health': (_, request) => everyone.mergeHealth(request),
      every: (_, request) => everyone.tell(request),
      refuse: async () => textResponse(403, LEAVE_REFUSED),
      one: (_, request) => ask(request),
    };
  return (request) => {
    const [call, id] = agentCall(request.method, splitTarget(request.target).path ?? '');
    if (request.body.kind === 'stream' && call !== 'one') return Promise.resolve(TOO_LARGE);
    return calls[call](id, request);
  };
}

/** What a call to `/v1/agent/*` is about. A path that ends in a slash takes the rest as an ID. */
const CALLS = {
  'PUT service/register': 'register service',
  'PUT service/deregister/': 'remove service',
  'PUT service/maintenance/': 'ask service',
  'GET service/': 'ask service',
  'GET health/service/id/': 'ask service',
  'PUT check/register': 'register check',
  'PUT check/deregister/': 'remove check',
  'PUT check/pass/': 'ask check',
  'PUT check/warn/': 'ask check',
  'PUT check/fail/': 'ask check',
  'PUT check/update/': 'ask check',
  'GET services': 'merge services',
  'GET checks': 'merge services',
  'GET health/service/name/': 'merge health',
  'PUT maintenance': 'every',
  'PUT reload': 'every',
  'PUT token/': 'every',
  // Would take an agent away that the caller can't have chosen.
  'PUT leave': 'refuse',
} as const;

type AgentCall = (typeof CALLS)[keyof typeof CALLS] | 'one';

/**
 * @param path decoded, starting with `/v1/agent/`
 * @returns 'one' for everything that isn't listed, wrong methods and empty IDs included: any agent has the right error
 */
export function agentCall(method: string, path: string): readonly [call: AgentCall, id: string] {
  const asked = `${method} ${path.slice('/v1/agent/'.length)}`;
  for (const [known, call] of Object.entries(CALLS))
    if (known.endsWith('/') ? asked.startsWith(known) && asked !== known : asked === known)
      return [call, asked.slice(known.length)];
  return ['one', ''];
}

function floating(request: PoolRequest): PoolRequest {
  return { ...request, headers: [...request.headers, ...FLOATING] };
}

/** A failure outweighs success, and success outweighs agents that lack the ID or have it for another team. */
function removalResponse(responses: readonly UpstreamResponse[]): UpstreamResponse | undefined {
  const rank = ({ status }: UpstreamResponse): number => [200, 403, 404].indexOf(status);
  return responses.toSorted((a, b) => rank(a) - rank(b))[0];
}

function onItsWay(kind: OwnedKind, id: string): ConsulError {
  const text = `The agent of ${kind} ${JSON.stringify(id)} is gone, and no other has taken it over yet.`;
  return new ConsulError('timeout', 503, text, { applied: 'no' });
}

/** An agent says nothing when it has deregistered something; the catalog says `true`. */
function asAgentAnswer(answer: UpstreamResponse): UpstreamResponse {
  return answer.status === 200 ? { status: 200, headers: ['Vary', 'Accept-Encoding'], body: EMPTY } : answer;
}

/** A check that a service brought along is named after it (reference §4.9) and lives where the service does. */
function serviceOfCheck(kind: OwnedKind, id: string): string {
  return kind === 'check' ? (/^service:(.*?)(?::\d+)?$/s.exec(id)?.[1] ?? '') : '';
}

/** What an agent says about a service or check that it doesn't have. */
async function isUnknownThere(answer: UpstreamResponse): Promise<boolean> {
  if (answer.status === 404) return true;
  if (answer.status !== 500) return false;
  return /does not have associated TTL|Unknown (service|check)|^ServiceID .* does not exist/.test(
    await errorText(answer),
  );
}

/** The first of these fields that the body has, as an agent reads it; '' when it has none. */
function fieldOf({ body }: PoolRequest, ...names: readonly string[]): string {
  const parsed = body.kind === 'bytes' ? firstValue(new TextDecoder().decode(body.bytes)) : undefined;
  const values = names.map((name) => goField(parsed, name));
  return values.find((value) => typeof value === 'string' && value !== '')?.toString() ?? '';
}
