/**
 * Detects writes that could be meant for several hosts. Each guard returns the response that refuses the write, or
 * undefined to let it proceed.
 */

import { inParallel } from '../../../shared/async/in-parallel.ts';
import { joinHostPort } from '../../../shared/formats/go-errors.ts';
import { ASSIGNED_NODE_HEADER } from '../../../shared/http/placement-headers.ts';
import { NOTHING_CHANGED } from '../../../shared/http/write-outcome.ts';
import {
  ambiguityText,
  type Explanation,
  takenCheckId,
  UNIQUE_CHECKS_HEADER,
} from '../../../shared/model/ambiguous-writes.ts';
import { callerOf, derivedHeaders } from '../../http/headers.ts';
import { textResponse, type UpstreamResponse, withoutHeaders } from '../../http/message.ts';
import type { PoolNode } from '../../upstream/node-pool.ts';
import type { Dispatch } from '../../upstream/request.ts';
import { nameOf } from './agents.ts';
import { type Call, type Context, changesInstance, type IdCall } from './call.ts';
import { type Described, described, visibleHolders } from './holder-descriptions.ts';
import { hasOnlyRivalCopies, rivalDeparted } from './left-copies.ts';
import { departedOf, type Location, locate } from './lookup.ts';

type Refusal = Promise<UpstreamResponse | undefined>;

/** A `shared` ID belongs to the claimant already, and to another service too. Claiming it again changes nothing. */
type Verdict = 'free' | 'shared' | UpstreamResponse;

const SELECTING_HEADERS = new Set([ASSIGNED_NODE_HEADER.toLowerCase()]);

/** A check ID that a registration gives to a service, or to the node if `serviceId` is empty. */
export interface CheckClaim {
  readonly id: string;
  readonly serviceId: string;
}

interface Candidate extends Pick<Described, 'instance'> {
  readonly node: Pick<PoolNode, 'isAlive' | 'name' | 'url'>;
  readonly hasLeft?: boolean;
}

interface Ambiguity extends Explanation {
  readonly candidates: readonly Candidate[];
}

const NAME_THE_AGENT = 'Name the agent in the header X-Proconsul-Node, or with -node in the CLI.';
const FORGET_THE_LEFT = 'If it has moved, deregister it once with the name of the agent that has left.';
const MAX_LISTED = 10;
/** Maximum permissions in one authorization request. */
const MAX_PERMISSIONS = 64;

const withUniqueChecks = derivedHeaders((headers) => [...headers, UNIQUE_CHECKS_HEADER, '1']);

/** Guards a write to an ID that different instances have on several agents. */
export async function guardSharedId(context: Context, call: IdCall, location: Location): Refusal {
  if (call.action === 'remove' && hasOnlyRivalCopies(location))
    return refuse(context, call, {
      problem: `several copies from Consul have the service ID ${JSON.stringify(call.id)}`,
      remedy: 'Remove one with the command that "proconsul doctor" prints.',
      candidates: [],
    });
  // Live agents distinguish case, and a dead host sends no heartbeats.
  const mayBeMeant = ({ instance, node }: Described) =>
    node.isAlive
      ? call.kind === 'check' || (instance?.ID ?? call.id) === call.id
      : call.action !== 'heartbeat';
  const { length } = visibleHolders(location).filter(mayBeMeant);
  const departed = length > 0 && changesInstance(call) ? departedOf(location) : [];
  if (call.request.kind.isRead || length + departed.length < 2) return undefined;
  const holders = (await described(context, call, location)).filter(mayBeMeant);
  const rivals = rivalDeparted(departed, holders, callerOf(call.request), context.clock.nowMs()).map(
    ({ name, instance }) => ({
      node: { name, url: '', isAlive: false },
      instance,
      hasLeft: true,
    }),
  );
  const candidates = await writable(context, call, [...holders, ...rivals]);
  if (new Set(candidates.map(identityOf)).size < 2) return undefined;
  return refuse(context, call, {
    problem: `several agents have the ${call.kind} ID ${JSON.stringify(call.id)}`,
    remedy: rivals.length > 0 ? `${NAME_THE_AGENT} ${FORGET_THE_LEFT}` : NAME_THE_AGENT,
    candidates,
  });
}

/** Sends a registration, unless it is refused because another service has one of its check IDs. */
export async function claimCheckIds(
  context: Context,
  call: Call,
  claims: readonly CheckClaim[],
  send: Dispatch,
): Promise<UpstreamResponse> {
  const { request } = call;
  const verdict = await judgeClaims(context, call, claims);
  if (typeof verdict === 'object') return verdict;
  if (verdict === 'shared') return send(request);
  const response = await send({ ...request, headers: withUniqueChecks(request.headers) });
  // The servers refuse the loser of a race without listing the candidates.
  const afterwards = response.status === 400 && (await judgeClaims(context, call, claims));
  return typeof afterwards === 'object' ? afterwards : response;
}

async function judgeClaims(context: Context, call: Call, claims: readonly CheckClaim[]): Promise<Verdict> {
  // An ID that contains its service's, as an agent's and the client library's defaults do, is not worth a lookup.
  const chosen = claims.filter(
    ({ id, serviceId }) =>
      id !== `heartbeat:${serviceId}` && ![id, id.replace(/:\d+$/, '')].includes(`service:${serviceId}`),
  );
  // The header selects the caller's instance, but a check ID is taken on any agent.
  const request = { ...call.request, headers: withoutHeaders(call.request.headers, SELECTING_HEADERS) };
  const verdicts = await inParallel(chosen, context.width, ({ id, serviceId }) =>
    judgeClaim(context, { ...call, request, action: 'register', kind: 'check', id }, serviceId),
  );
  return (
    verdicts.find((each) => typeof each === 'object') ?? (verdicts.includes('shared') ? 'shared' : 'free')
  );
}

/** Guards a write that affects every instance on a node. */
export async function guardNodeWrite(context: Context, call: Call, subject: string): Refusal {
  // The pool may know one agent under two addresses, and keeps unlisted seeds as dead and nameless.
  const nodes = context.pool.nodes().filter(({ isAlive, name }) => isAlive || name !== '');
  const agents = new Map(nodes.map((node) => [nameOf(node), { node }]));
  if (agents.size < 2) return undefined;
  return refuse(context, call, {
    problem: `${subject} affects every instance on a node, and this gateway has several nodes`,
    remedy: NAME_THE_AGENT,
    candidates: [...agents.values()],
  });
}

async function judgeClaim(context: Context, call: IdCall, serviceId: string): Promise<Verdict> {
  const holders = await described(context, call, await locate(context, call));
  // An undescribed check can be this service's only on a node that has the service.
  const own =
    serviceId === '' || holders.every(({ instance }) => instance)
      ? []
      : visibleHolders(await locate(context, { ...call, kind: 'service', id: serviceId }));
  const candidates = holders.filter(({ instance, node }) =>
    instance
      ? instance.ID.toLowerCase() !== serviceId.toLowerCase()
      : !own.some((each) => each.node === node),
  );
  if (candidates.length === 0) return 'free';
  if (candidates.length < holders.length) return 'shared';
  context.owners.delete(call);
  return refuse(context, call, {
    ...takenCheckId(call.id),
    candidates,
  });
}

/** Omits other teams' instances, which the write cannot affect. Keeps all if no permission could be confirmed. */
async function writable(
  { tokens }: Context,
  { request }: Call,
  holders: readonly Candidate[],
): Promise<readonly Candidate[]> {
  const names = [...new Set(holders.flatMap(({ instance }) => instance?.Service || []))].slice(
    0,
    MAX_PERMISSIONS,
  );
  if (names.length < 2) return holders;
  const granted = await tokens.has(
    request,
    names.map((Segment) => ({ Resource: 'service', Access: 'write', Segment })),
  );
  if (!granted.includes(true)) return holders;
  return holders.filter(({ instance }) => granted[names.indexOf(instance?.Service ?? '')] ?? true);
}

/** Equal for the copies of one instance. */
function identityOf({ node, instance }: Candidate): unknown {
  return instance?.Address ? `${instance.ID} ${instance.Address} ${instance.Port}`.toLowerCase() : node;
}

async function refuse(context: Context, call: Call, ambiguity: Ambiguity): Promise<UpstreamResponse> {
  const candidates = await listing(context, call, ambiguity.candidates);
  return textResponse(400, `${ambiguityText(ambiguity)} ${NOTHING_CHANGED}${candidates}`);
}

/** One line for each candidate on a node that the caller may read. */
async function listing(
  { tokens }: Context,
  { request }: Call,
  candidates: readonly Candidate[],
): Promise<string> {
  const sorted = candidates
    .toSorted((a, b) => (nameOf(a.node) < nameOf(b.node) ? -1 : 1))
    .slice(0, MAX_PERMISSIONS);
  const isVisible = await tokens.has(
    request,
    sorted.map(({ node }) => ({ Resource: 'node', Access: 'read', Segment: node.name })),
  );
  const lines = sorted
    .filter((_, i) => isVisible[i])
    .slice(0, MAX_LISTED)
    .map(candidateLine);
  if (lines.length === 0) return '';
  return ['\nCandidates:', ...lines, ...(lines.length < candidates.length ? ['and others'] : [])].join(
    '\n  ',
  );
}

function candidateLine({ hasLeft, node, instance }: Candidate): string {
  const agent = `${nameOf(node)}${node.isAlive ? '' : hasLeft ? ' (left)' : ' (dead)'}`;
  if (!instance?.ID) return agent;
  const { ID, Address, Port } = instance;
  return `${agent}: service ${JSON.stringify(ID)}${Address && ` at ${JSON.stringify(joinHostPort(Address, Port))}`}`;
}
