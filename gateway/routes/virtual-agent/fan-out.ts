/** Sends one request to several agents, and combines their responses. */

import { inParallel } from '../../../shared/async/in-parallel.ts';
import { ConsulError } from '../../../shared/errors.ts';
import { RESTART_HEADER } from '../../../shared/http/restart-header.ts';
import { WARNING_HEADER, warningHeaders } from '../../../shared/http/warning-header.ts';
import {
  ambiguityRefusal,
  type Candidate,
  type Explanation,
  NAME_THE_AGENT,
} from '../../../shared/instances/ambiguous-writes.ts';
import { derivedHeaders } from '../../http/headers.ts';
import {
  headerOf,
  isRecord,
  parseJson,
  textOf,
  textResponse,
  type UpstreamResponse,
  withoutHeaders,
} from '../../http/message.ts';
import type { PoolNode } from '../../upstream/node-pool.ts';
import { recentRefusal } from '../../upstream/refused-connection.ts';
import type { PoolRequest } from '../../upstream/request.ts';
import { isLeadershipLost } from '../../upstream/retry-rules.ts';
import { byName, type Context, LOCAL_TIMEOUT_MS, nameOf } from './agents.ts';
import { joinMembers, type Member, splitMembers } from './json-members.ts';
import { outcomeOf, truthfully, withEffects } from './outcome.ts';

/** Combines the responses, of which there is at least one. Undefined keeps the first. */
type Merge = (responses: readonly UpstreamResponse[]) => UpstreamResponse | undefined;

/** Set by an agent when ACLs removed results. */
export const FILTERED = 'X-Consul-Results-Filtered-By-Acls';
/** Maximum permissions in one authorization request. */
export const MAX_PERMISSIONS = 64;

const NO_AGENT_REACHABLE =
  'No Consul agent could be reached through this gateway. Check that the agents run and that GATEWAY_NODES (-nodes) names at least one of them.';
/** Headers that no longer apply to a merged body. */
const REFRAMED: ReadonlySet<string> = new Set(['content-length', 'content-encoding', 'x-consul-reason']);

/** For a response whose body the gateway reads. */
export const uncompressed = derivedHeaders((headers) =>
  withoutHeaders(headers, new Set(['accept-encoding'])),
);

export function isFiltered({ headers }: UpstreamResponse): boolean {
  return headerOf(headers, FILTERED.toLowerCase()) !== undefined;
}

/**
 * @param unasked the names of further agents whose part the response lacks
 * @throws ConsulError 503 if no agent responds
 */
export async function sendToAll(
  context: Context,
  request: PoolRequest,
  nodes: readonly PoolNode[],
  unasked: readonly string[],
  merge: Merge,
): Promise<UpstreamResponse> {
  const { clock, pool, sendTo, width } = context;
  const plain = { ...request, headers: uncompressed(request.headers) };
  // An agent that does not respond is reported as missing.
  const sent = await inParallel(nodes, width, (node) =>
    sendTo(node, plain, LOCAL_TIMEOUT_MS).catch(() => undefined),
  );
  const responses = request.kind.isRead ? await withoutUndecided(sent) : sent;
  const given = responses.filter((response) => response !== undefined);
  const [first] = given;
  if (first === undefined)
    throw new ConsulError('no-servers', 503, recentRefusal(pool, clock.monotonicMs()) ?? NO_AGENT_REACHABLE);
  const chosen = merge(given) ?? first;
  const filtered = given.some(isFiltered) && !isFiltered(chosen) ? [FILTERED, 'true'] : [];
  const missing = [...nodes.filter((_, i) => responses[i] === undefined).map(nameOf), ...unasked];
  return withMissing(context, request, { ...chosen, headers: [...chosen.headers, ...filtered] }, missing);
}

/** Names the agents whose part the response lacks, and masks those that the caller may not read. */
export async function withMissing(
  context: Context,
  request: PoolRequest,
  response: UpstreamResponse,
  missing: readonly string[],
): Promise<UpstreamResponse> {
  if (missing.length === 0) return response;
  const isReadable = await readableNodes(context, request, missing);
  const names = isReadable.map((isShown, i) => (isShown ? missing[i] : '*'));
  return { ...response, headers: [...response.headers, 'X-Proconsul-Missing-Agents', names.join(',')] };
}

/** Returns the first error response, or else the first response. */
export function broadcast(
  context: Context,
  given: PoolRequest,
  nodes: readonly PoolNode[],
  unasked: readonly string[] = [],
): Promise<UpstreamResponse> {
  const request = withEffects(given);
  const merge: Merge = (responses) =>
    responses.find(({ status }) => status !== 200) ?? mergeSuccesses(responses);
  const outcome = sendToAll(context, request, byName(nodes), unasked, merge).then((response) =>
    outcomeOf(request, response),
  );
  return truthfully(request, outcome, true);
}

/** The refusal of a write that affects every instance on a node, unless the pool has only one. */
export async function guardNodeWrite(
  context: Context,
  request: PoolRequest,
  subject: string,
): Promise<UpstreamResponse | undefined> {
  // The pool may know one agent under two addresses, and keeps unlisted seeds as dead and nameless.
  const nodes = context.pool.nodes().filter(({ isAlive, name }) => isAlive || name !== '');
  const agents = new Map(nodes.map((node) => [nameOf(node), { node }]));
  if (agents.size < 2) return undefined;
  const problem = `${subject} affects every instance on a node, and this gateway has several nodes`;
  return refuseAmbiguous(context, request, { problem, remedy: NAME_THE_AGENT }, [...agents.values()]);
}

/** Lists the candidates on nodes that the caller may read. */
export async function refuseAmbiguous(
  context: Context,
  request: PoolRequest,
  explanation: Explanation,
  candidates: readonly { readonly node: PoolNode; readonly instance?: Candidate['instance'] }[],
): Promise<UpstreamResponse> {
  const sorted = candidates.toSorted((a, b) => (nameOf(a.node) < nameOf(b.node) ? -1 : 1));
  const isReadable = await readableNodes(
    context,
    request,
    sorted.map(({ node }) => node.name),
  );
  const shown = sorted
    .filter((_, i) => isReadable[i])
    .map(
      ({ instance, node }): Candidate => ({
        node: nameOf(node),
        absence: node.isAlive ? undefined : 'dead',
        instance,
      }),
    );
  return textResponse(400, ambiguityRefusal(explanation, shown, candidates.length));
}

/** Merges JSON objects. An error, such as an invalid filter or a denied permission, is passed on. */
export const mergeLists: Merge = (all) => {
  // Agents respond with 404 to a list that they lack.
  const responses = all.filter(({ status }) => status !== 404);
  if (responses.length === 0) return undefined;
  const refusal = responses.find(({ status }) => status !== 200);
  const text = refusal === undefined ? mergeObjects(responses.map(textOf)) : undefined;
  return refusal ?? (text === undefined ? undefined : reframed(responses[0], 200, text));
};

/**
 * Merges objects keyed by ID. For a duplicate ID the worst `Status` wins, then the first agent.
 *
 * @returns undefined if any text is not a JSON object
 */
export function mergeObjects(texts: readonly string[]): string | undefined {
  const best = new Map<string, Member>();
  const rankOf = ({ raw }: Member) =>
    ['passing', 'warning', 'critical'].indexOf(String(fieldOf(raw, 'Status')));
  let isPretty = false;
  for (const text of texts) {
    const part = splitMembers(text);
    if (part?.shape !== 'object') return undefined;
    isPretty ||= part.isPretty;
    for (const member of part.members) {
      const known = best.get(member.key);
      if (known === undefined || rankOf(member) > rankOf(known)) best.set(member.key, member);
    }
  }
  return joinMembers({ shape: 'object', members: [...best.values()], isPretty });
}

export function fieldOf(json: string, name: string): unknown {
  const entry = parseJson(json);
  return isRecord(entry) ? entry[name] : undefined;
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

export function reframed(
  sample: UpstreamResponse | undefined,
  status: number,
  text: string,
  added: readonly string[] = [],
): UpstreamResponse {
  const headers = [...withoutHeaders(sample?.headers ?? [], REFRAMED), ...added];
  return { status, headers, body: new TextEncoder().encode(text) };
}

/** A new server that reaches no leader cannot resolve the token. It counts as missing, unless that would leave only "not found". */
async function withoutUndecided(
  responses: readonly (UpstreamResponse | undefined)[],
): Promise<readonly (UpstreamResponse | undefined)[]> {
  const decided = await Promise.all(
    responses.map(async (each) => (each && (await isLeadershipLost(each)) ? undefined : each)),
  );
  return decided.some((each) => each !== undefined && each.status !== 404) ? decided : responses;
}

function readableNodes(
  { tokens }: Context,
  request: PoolRequest,
  names: readonly string[],
): Promise<readonly boolean[]> {
  const wanted = names
    .slice(0, MAX_PERMISSIONS)
    .map((Segment) => ({ Resource: 'node', Access: 'read', Segment }));
  return tokens.has(request, wanted);
}
