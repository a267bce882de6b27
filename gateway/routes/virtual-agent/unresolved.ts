/** Requests about an ID that the servers cannot know: they are down, or its agent keeps it from a lost cluster. */

import { ConsulError } from '../../../shared/errors.ts';
import { byRendezvous } from '../../../shared/floating/rendezvous.ts';
import {
  GUESSED_ID,
  SEARCH_HEADER,
  subjectOf,
  undeterminedText,
} from '../../../shared/http/virtual-agent.ts';
import { machineAt } from '../../../shared/instances/machine-checks.ts';
import { callerOf, derivedHeaders } from '../../http/headers.ts';
import { textResponse, type UpstreamResponse } from '../../http/message.ts';
import type { PoolNode } from '../../upstream/node-pool.ts';
import { type PoolRequest, withoutWait } from '../../upstream/request.ts';
import { isLeadershipLost } from '../../upstream/retry-rules.ts';
import { type Context, LOCAL_TIMEOUT_MS, nameOf, placedIdOf } from './agents.ts';
import { isTrusted } from './to-leader.ts';

export interface Subject {
  readonly kind: string;
  readonly id: string;
}

/** `node` is the agent that has the ID, if one was found. */
interface Found {
  readonly response: UpstreamResponse;
  readonly node?: PoolNode;
  /** The stored ID, if it is a derived one. */
  readonly id?: string;
}

/** Bounds the time, and a Worker's subrequests. */
const MAX_TRIED = 16;

/** An agent then denies having an instance that may be another host's. */
export const asSearch = derivedHeaders((headers) => [...headers, SEARCH_HEADER, '1']);
const asGuess = derivedHeaders((headers) => [...headers, SEARCH_HEADER, GUESSED_ID]);
/** Every search waits for the silent agents' attempts at a derived ID, although few callers have one. An agent may spend 1 s on the token. */
const DERIVED_TIMEOUT_MS = 1250;

/**
 * For heartbeats and reads, which change nothing for good.
 *
 * @param isStored the request has the stored ID. Otherwise the ID may be another host's, so the caller's derived one comes first.
 */
export async function withoutServers(
  context: Context,
  request: PoolRequest,
  subject: Subject,
  isStored = false,
): Promise<Found> {
  // A client agent may have been ejected only because it was waiting for the servers.
  const nodes = context.pool
    .nodes()
    .filter((node) => node.isAlive && (node.role === 'client' || node.circuit.state === 'closed'));
  const derived = isStored ? undefined : await tryDerived(context, request, subject, nodes);
  return (
    derived ?? (await tryEach(context, request, subject, nodes)).found ?? { response: undetermined(subject) }
  );
}

export function orphanKeepers({ awaited, pool }: Context): PoolNode[] {
  return awaited.holders().flatMap((name) => pool.byName(name) ?? []);
}

/** @param unknown the leader's 404 */
export async function unlessOrphaned(
  context: Context,
  request: PoolRequest,
  subject: Subject,
  unknown: UpstreamResponse,
): Promise<UpstreamResponse> {
  const keepers = orphanKeepers(context);
  if (keepers.length === 0) return unknown;
  const { found, isComplete } = await tryEach(context, request, subject, keepers);
  // A heartbeat keeps the 404 on which clients register again.
  return (
    found?.response ??
    (isComplete || request.kind.idempotency === 'idempotent' ? unknown : undetermined(subject))
  );
}

/** Asks the agents at once, because usually none has the ID, and the timeouts of silent ones would add up. */
async function tryDerived(
  context: Context,
  request: PoolRequest,
  { id: requested, kind }: Subject,
  all: readonly PoolNode[],
): Promise<Found | undefined> {
  const machine = machineAt(callerOf(request));
  if (machine === undefined) return undefined;
  const subject = { kind, id: `${requested}@${machine}` };
  // The ID ends the path.
  const target = request.target.replace(/\?|$/, `${encodeURIComponent(`@${machine}`)}$&`);
  const guess = { ...request, target, headers: asGuess(request.headers) };
  const results = await Promise.all(
    likeliest(context, request, subject, all).map((node) =>
      tryAt(context, node, request.kind.blocking ? withoutWait(guess) : guess, DERIVED_TIMEOUT_MS),
    ),
  );
  // An error may precede the agent's lookup. A read of health reports a failing instance as one.
  const found = results.find(
    (result) => result?.response.status === 200 || (request.kind.isRead && isUnhealthy(result?.response)),
  );
  const last = found && request.kind.blocking ? await tryAt(context, found.node, guess, undefined) : found;
  return last && { ...last, id: subject.id };
}

function isUnhealthy(response: UpstreamResponse | undefined): boolean {
  return response?.status === 429 || response?.status === 503;
}

/** @returns undefined if the agent does not respond */
async function tryAt(
  context: Context,
  node: PoolNode,
  request: PoolRequest,
  limitMs: number | undefined,
): Promise<{ readonly node: PoolNode; readonly response: UpstreamResponse } | undefined> {
  try {
    return { node, response: await context.sendTo(node, request, limitMs) };
  } catch (error) {
    if (!(error instanceof ConsulError) || (error.applied !== 'no' && request.kind.replay !== 'always'))
      throw error;
    return undefined;
  }
}

/** Sends the request to one agent after the other. */
async function tryEach(
  context: Context,
  request: PoolRequest,
  subject: Subject,
  all: readonly PoolNode[],
): Promise<{ found?: Found; isComplete: boolean }> {
  const nodes = likeliest(context, request, subject, all);
  let isComplete = nodes.length === all.length;
  let denial: Found | undefined;
  const search = { ...request, headers: asSearch(request.headers) };
  for (const node of nodes) {
    const found = await tryAt(context, node, search, request.kind.blocking ? undefined : LOCAL_TIMEOUT_MS);
    if (found === undefined || (await isLeadershipLost(found.response))) isComplete = false;
    else if (found.response.status === 403) denial ??= { response: found.response };
    else if (found.response.status !== 404) return { found, isComplete };
  }
  return { ...(denial && { found: denial }), isComplete };
}

/** The agents that may get the request, in the order in which the leader would have placed the ID. */
function likeliest(
  context: Context,
  request: PoolRequest,
  subject: Subject,
  all: readonly PoolNode[],
): PoolNode[] {
  return byRendezvous(
    placedIdOf(subject),
    all.filter((node) => isTrusted(context, node, request)),
    nameOf,
  )
    .sort((a, b) => Number(a.role === 'server') - Number(b.role === 'server'))
    .slice(0, MAX_TRIED);
}

export function undetermined(subject: Subject): UpstreamResponse {
  return textResponse(503, undeterminedText(subjectOf(subject)));
}
