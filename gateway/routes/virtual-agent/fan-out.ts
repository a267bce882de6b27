/** Fans requests out to all agents: merges listings and broadcasts commands. */

import { ConsulError } from '../../../shared/errors.ts';
import { RESTART_HEADER } from '../../../shared/http/restart-header.ts';
import { WARNING_HEADER, warningHeaders } from '../../../shared/http/warning-header.ts';
import type { TokenValidator } from '../../cache/token-validator.ts';
import {
  headerOf,
  isRecord,
  parseJson,
  textOf,
  type UpstreamResponse,
  withoutHeaders,
} from '../../http/message.ts';
import { queryValue, splitTarget } from '../../http/target.ts';
import type { NodePool, PoolNode } from '../../upstream/node-pool.ts';
import { recentRefusal } from '../../upstream/refused-connection.ts';
import type { PoolRequest } from '../../upstream/request.ts';
import { allAgents, FILTERED, isFiltered, liveAgents, nameOf, type SendToAgent } from './agents.ts';
import { gather } from './gather.ts';
import { joinMembers, type Member, splitMembers } from './json-members.ts';

/** Unreachable agents are omitted from results and listed in `X-Proconsul-Missing-Agents`. */
export interface FanOut {
  /** Merges the JSON objects of all live agents. */
  mergeLists(request: PoolRequest): Promise<UpstreamResponse>;
  /** Merges health by service name: all instances, with the worst status. */
  mergeHealth(request: PoolRequest): Promise<UpstreamResponse>;
  /** Sends to every agent and returns the first error response, or else the first response. */
  broadcast(request: PoolRequest): Promise<UpstreamResponse>;
}

/** Maximum permissions in one authorization request. */
const MAX_NAMED = 64;
const NO_AGENT_REACHABLE =
  'No Consul agent could be reached through this gateway. Check that the agents run and that GATEWAY_NODES (-nodes) names at least one of them.';

/** Headers that no longer apply to a merged body. */
const REFRAMED: ReadonlySet<string> = new Set(['content-length', 'content-encoding', 'x-consul-reason']);

/** @param unreachable agents that are not alive, but whose services have not moved to another */
export function createFanOut(
  pool: NodePool,
  sendTo: SendToAgent,
  tokens: Pick<TokenValidator, 'has'>,
  nowMs: () => number,
  width: number,
  unreachable: () => readonly PoolNode[],
): FanOut {
  /** Masks the names of nodes that the caller may not read. */
  const named = async (request: PoolRequest, missing: readonly string[]): Promise<string> => {
    const names = missing.slice(0, MAX_NAMED);
    const wanted = names.map((Segment) => ({ Resource: 'node', Access: 'read', Segment }));
    const mayBeNamed = await tokens.has(request, wanted);
    return names.map((name, i) => (mayBeNamed[i] ? name : '*')).join(',');
  };
  /** @param choose combines the responses, of which there is at least one, in agent name order */
  const sendToAll = async (
    request: PoolRequest,
    choose: (
      responses: readonly UpstreamResponse[],
      superseded: readonly string[],
    ) => UpstreamResponse | undefined,
    nodes = liveAgents(pool, nowMs()),
  ) => {
    const asked = new Set(nodes.map(nameOf));
    const ejected = pool.nodes().filter((node) => node.isAlive && !asked.has(nameOf(node)));
    const down = unreachable().filter((node) => !nodes.includes(node));
    const { responses, behind, superseded } = await gather(sendTo, width, nodes, request);
    const given = responses.filter((response) => response !== undefined);
    const [first] = given;
    if (first === undefined)
      throw new ConsulError('no-servers', 503, recentRefusal(pool, nowMs()) ?? NO_AGENT_REACHABLE);
    const chosen = choose(given, superseded.filter(({ status }) => status !== 404).map(textOf)) ?? first;
    const headers = [...chosen.headers];
    const missing = [
      ...nodes.filter((_, i) => responses[i] === undefined),
      ...behind,
      ...ejected,
      ...down,
    ].map(nameOf);
    if (missing.length > 0) headers.push('X-Proconsul-Missing-Agents', await named(request, missing));
    if (given.some(isFiltered) && !isFiltered(chosen)) headers.push(FILTERED, 'true');
    return { ...chosen, headers };
  };
  const plain = (request: PoolRequest): PoolRequest => {
    return { ...request, headers: withoutHeaders(request.headers, new Set(['accept-encoding'])) };
  };
  return {
    mergeLists: (request) =>
      sendToAll(plain(request), (all, superseded) => {
        // Agents of an older release respond with 404 to a list that they lack.
        const responses = all.filter(({ status }) => status !== 404);
        if (responses.length === 0) return undefined;
        // Forward errors such as an invalid filter or a denied permission.
        const refusal = responses.find(({ status }) => status !== 200);
        const text =
          refusal === undefined ? mergeObjects([...responses.map(textOf), ...superseded]) : undefined;
        return refusal ?? (text === undefined ? undefined : reframed(responses[0], 200, text));
      }),
    mergeHealth: (request) =>
      sendToAll(plain(request), (responses, superseded) => {
        // 429 and 503 encode health states, and 404 means that the agent lacks the service.
        const refusal = responses.find(({ status }) => ![200, 404, 429, 503].includes(status));
        const found = responses.filter(({ status }) => status !== 404);
        const merge = wantsText(request) ? mergeHealthText : mergeHealth;
        const health = refusal === undefined ? merge(found.map(textOf), superseded) : undefined;
        if (health === undefined) return refusal;
        const { status, reason, text } = health;
        return reframed(found[0] ?? responses[0], status, text, ['X-Consul-Reason', reason]);
      }),
    // Include agents that appear to be down, because a missed command is never replayed.
    broadcast: (request) =>
      sendToAll(
        request,
        (responses) => responses.find(({ status }) => status !== 200) ?? mergeSuccesses(responses),
        allAgents(pool),
      ),
  };
}

/** The first response, with every agent's warning and the settings that any agent could not reload. */
function mergeSuccesses(responses: readonly UpstreamResponse[]): UpstreamResponse | undefined {
  const [first] = responses;
  if (first === undefined) return undefined;
  const valuesOf = (name: string) =>
    responses.flatMap(({ headers }) => headerOf(headers, name.toLowerCase()) ?? []);
  const keys = new Set(valuesOf(RESTART_HEADER).flatMap((list) => list.split(', ')));
  const headers = [
    ...withoutHeaders(first.headers, new Set([RESTART_HEADER.toLowerCase(), WARNING_HEADER.toLowerCase()])),
    ...(keys.size === 0 ? [] : [RESTART_HEADER, [...keys].sort().join(', ')]),
    ...warningHeaders(new Set(valuesOf(WARNING_HEADER))),
  ];
  return { ...first, headers };
}

function reframed(
  sample: UpstreamResponse | undefined,
  status: number,
  text: string,
  added: readonly string[] = [],
): UpstreamResponse {
  const headers = [...withoutHeaders(sample?.headers ?? [], REFRAMED), ...added];
  return { status, headers, body: new TextEncoder().encode(text) };
}

/** Whether the request selects the health endpoints' plain-text format. */
function wantsText({ target, headers }: PoolRequest): boolean {
  if (queryValue(splitTarget(target).query, 'format') === 'text') return true;
  return (headerOf(headers, 'accept') ?? '').startsWith('text/plain');
}

/** Health states from best to worst, with their HTTP status codes. */
const SEVERITY: readonly (readonly [word: string, status: number])[] = [
  ['passing', 200],
  ['warning', 429],
  ['critical', 503],
  ['maintenance', 503],
];

function rankOf(word: unknown): number {
  return SEVERITY.findIndex(([known]) => known === word);
}

function fieldOf(json: string, name: string): unknown {
  const entry = parseJson(json);
  return isRecord(entry) ? entry[name] : undefined;
}

/**
 * Merges objects keyed by ID. For a duplicate ID the worst `Status` wins, then the first agent.
 *
 * @returns undefined if any text is not a JSON object
 */
export function mergeObjects(texts: readonly string[]): string | undefined {
  const best = new Map<string, Member>();
  let isPretty = false;
  for (const text of texts) {
    const part = splitMembers(text);
    if (part?.shape !== 'object') return undefined;
    isPretty ||= part.isPretty;
    for (const member of part.members) {
      const known = best.get(member.key);
      const rank = rankOf(fieldOf(member.raw, 'Status'));
      if (known === undefined || rank > rankOf(fieldOf(known.raw, 'Status'))) best.set(member.key, member);
    }
  }
  return joinMembers({ shape: 'object', members: [...best.values()], isPretty });
}

interface Health {
  readonly status: number;
  readonly reason: string;
  readonly text: string;
}

/**
 * Concatenates the instance lists.
 * @param superseded earlier lists, which add only the IDs that `texts` lack
 * @returns undefined if there are no instances
 */
export function mergeHealth(
  texts: readonly string[],
  superseded: readonly string[] = [],
): Health | undefined {
  const parts = texts.map(splitMembers);
  if (!parts.every((part) => part?.shape === 'array')) return undefined;
  const current = parts.flatMap((part) => part?.members ?? []);
  const omitted = new Map(
    superseded.flatMap((text) => splitMembers(text)?.members ?? []).map((each) => [serviceIdOf(each), each]),
  );
  if (omitted.size > 0) for (const member of current) omitted.delete(serviceIdOf(member));
  const members = [...current, ...omitted.values()];
  const isPretty = parts.some((part) => part?.isPretty);
  const words = members.map(({ raw }) => fieldOf(raw, 'AggregatedStatus'));
  return worstOf(words, joinMembers({ shape: 'array', members, isPretty }));
}

function serviceIdOf({ raw }: Member): unknown {
  const service = fieldOf(raw, 'Service');
  return isRecord(service) ? service.ID : undefined;
}

/** Merges `format=text` responses, each of which is a status name. */
export function mergeHealthText(
  texts: readonly string[],
  superseded: readonly string[] = [],
): Health | undefined {
  return worstOf([...texts, ...superseded].map((text) => text.trim()));
}

/** An unknown status counts as critical. */
function worstOf(words: readonly unknown[], text?: string): Health | undefined {
  if (words.length === 0) return undefined;
  const ranks = words.map((word) => (rankOf(word) === -1 ? rankOf('critical') : rankOf(word)));
  const [reason = '', status = 503] = SEVERITY[Math.max(...ranks)] ?? [];
  return { status, reason, text: text ?? reason };
}
