/** Handles a request about an ID: looks the ID up, has a plan made, and executes it. Each retry starts again at the lookup. */

import { type Backoff, backoffMs } from '../../../shared/async/backoff.ts';
import { inParallel } from '../../../shared/async/in-parallel.ts';
import { sleep } from '../../../shared/env.ts';
import { type Applied, ConsulError } from '../../../shared/errors.ts';
import { NOTHING_CHANGED } from '../../../shared/http/write-outcome.ts';
import { EMPTY, errorText, textResponse, type UpstreamResponse } from '../../http/message.ts';
import { canOwn, type PoolNode } from '../../upstream/node-pool.ts';
import { longestWaitMs, type PoolRequest, withWait } from '../../upstream/request.ts';
import { askAgent, internalRequest, isUnknownId, ownersIn } from './agents.ts';
import { guardSharedId } from './ambiguity.ts';
import { namesFor, RETRY_AFTER } from './before-consul.ts';
import type { Context, IdCall } from './call.ts';
import { type Found, type Location, locate } from './lookup.ts';
import { type Outcome, outcomeOf, refusal, truthfully, withEffects } from './outcome.ts';
import {
  type Naming,
  PLANNERS,
  type Plan,
  type Relay,
  type Remove,
  type Send,
  subjectOf,
  type Target,
  type Text,
} from './plans.ts';
import { deliverHeartbeat, relayed } from './relay.ts';
import { type Guess, tryShortcut } from './shortcuts.ts';

interface RetryState {
  readonly isFirst: boolean;
  /** An earlier attempt may have been applied. */
  readonly mayBeReplay: boolean;
  /** The monotonic time at which retries end. */
  readonly deadlineMs: number;
}

/** An agent with an agent-local instance that has not responded. */
interface Missed {
  readonly node: PoolNode;
  readonly applied: Applied;
}

const BACKOFF: Backoff = { initialMs: 100, maxMs: 800, jitter: [0.5, 1.5] };
/** What an agent returns after a deregistration, where the catalog returns `true`. */
const REMOVED: UpstreamResponse = { status: 200, headers: ['Vary', 'Accept-Encoding'], body: EMPTY };

export function drive(context: Context, given: IdCall): Promise<UpstreamResponse> {
  const { clock } = context;
  const { blocking } = given.request.kind;
  const endMs = blocking && clock.monotonicMs() + blocking.waitMs;
  const run = (request: PoolRequest) => {
    // A blocking query that follows its service to another agent still ends on time.
    const current = (): IdCall => ({
      ...given,
      request: endMs === undefined ? request : withWait(request, endMs - clock.monotonicMs()),
    });
    const outcome = retrying(context, current(), (state) => attempt(context, current, state));
    return truthfully(request, outcome);
  };
  // For the others one key cannot cover all attempts. It would replay the refusal of an agent that the service has left.
  const hasOneKey = given.action === 'register' || given.action === 'patch' || given.action === 'remove';
  return (hasOneKey && given.kind === 'service' ? context.withKey(run) : run)(withEffects(given.request));
}

/** Retries if the attempt was definitely not applied, or if the request is idempotent or has an idempotency key. */
export async function retrying(
  { clock, random, settings }: Pick<Context, 'clock' | 'random' | 'settings'>,
  { request, isRepeatable }: Pick<IdCall, 'request' | 'isRepeatable'>,
  tryOnce: (state: RetryState) => Promise<Outcome>,
): Promise<Outcome> {
  let deadlineMs = clock.monotonicMs() + settings.retryDeadlineMs;
  const latestMs = deadlineMs + longestWaitMs(request.kind.blocking?.waitMs ?? 0);
  const mayRepeat = request.requestId !== undefined || isRepeatable;
  let mayBeReplay = false;
  for (let retries = 0; ; retries++) {
    const startMs = clock.monotonicMs();
    const pending = tryOnce({ isFirst: retries === 0, mayBeReplay, deadlineMs });
    let isInDoubt: boolean;
    try {
      const outcome = await pending;
      if (!outcome.isTransient) return outcome;
      isInDoubt = outcome.applied !== 'no';
    } catch (error) {
      if (!(error instanceof ConsulError)) throw error;
      isInDoubt = error.applied !== 'no' && request.kind.replay !== 'always';
    }
    if (isInDoubt && !mayRepeat) return pending;
    mayBeReplay ||= isInDoubt;
    // The time that a blocking query has waited does not count.
    deadlineMs = Math.min(latestMs, deadlineMs + clock.monotonicMs() - startMs);
    if (clock.monotonicMs() >= deadlineMs || request.cancel.isCancelled) return pending;
    await sleep(clock, backoffMs(BACKOFF, retries, random.next()));
  }
}

async function attempt(context: Context, current: () => IdCall, state: RetryState): Promise<Outcome> {
  const { clock, poller, pool } = context;
  const call = current();
  const guess = await tryShortcut(context, call, state.isFirst);
  if (guess.response !== undefined) return outcomeOf(call.request, guess.response);
  const { known } = guess;

  const follow = async (location: Location): Promise<Outcome> => {
    const nowMs = clock.monotonicMs();
    const plan = PLANNERS[call.action](call, location, {
      backend: poller.backend(),
      owners: ownersIn(pool, nowMs),
      usable: pool.nodes().filter((node) => canOwn(node, nowMs)),
      known,
      mayBeReplay: state.mayBeReplay,
    });
    const ambiguity = isFinalRefusal(plan) ? undefined : await guardSharedId(context, call, location);
    return ambiguity ? refusal(ambiguity) : execute(context, current(), plan, guess);
  };

  // A registration does not wait for the servers, and the agent that had its ID usually still has it.
  const options = call.action === 'register' ? { known } : { deadlineMs: state.deadlineMs };
  const location = await locate(context, call, options);
  const outcome = await follow(location);
  if (outcome.response.status !== 403 || !isFound(location) || location.source !== 'first-agent')
    return outcome;
  // That agent may have another team's instance with this ID.
  const all = await locate(context, call);
  const holders = isFound(all) ? all.holders.filter(({ node }) => node !== known) : [];
  return isFound(all) && holders.length > 0 ? follow({ ...all, holders }) : outcome;
}

function isFound(location: Location): location is Found {
  return location.kind === 'found';
}

/** Choosing among the holders would not help. */
function isFinalRefusal(plan: Plan): boolean {
  return plan.kind === 'refuse' && 'status' in plan.response && plan.response.status === 404;
}

async function execute(context: Context, call: IdCall, plan: Plan, guess: Guess): Promise<Outcome> {
  const outcome = await step(context, call, plan, guess);
  await warn(context, call, plan.warnings);
  return outcome;
}

async function step(context: Context, call: IdCall, plan: Plan, guess: Guess): Promise<Outcome> {
  switch (plan.kind) {
    case 'refuse':
      return refusal('render' in plan.response ? await named(context, call, plan.response) : plan.response);
    case 'retry':
      throw reassignmentPending(call);
    case 'remove':
      return remove(context, call, plan);
    case 'send':
      return send(context, call, plan, guess);
    case 'relay':
      return relay(context, call, plan, guess);
  }
}

async function remove(context: Context, call: IdCall, { targets, deadNodes }: Remove): Promise<Outcome> {
  const earlier = call.request.effects?.isPartial ? [REMOVED] : [];
  const results = await inParallel(targets, context.width, async (target) => {
    const result = await deliver(context, call, target);
    if (target.mayLag && isResponse(result) && result.status === 404) throw reassignmentPending(call);
    return result;
  });
  const missed = results.filter((result): result is Missed => !isResponse(result));
  const responses = [...results.filter(isResponse), ...earlier];
  if (missed.length > 0 && responses.every(lacksCallersInstance)) return unreachable(call, missed);

  const removed = await removeFromCatalog(context, call, deadNodes);
  context.owners.delete(call);
  // A failure outweighs success, and success outweighs agents that lack the ID or have it for another team.
  const rank = ({ status }: UpstreamResponse) => [200, 403, 404].indexOf(status);
  const response = [...responses, ...removed].reduce((worst, each) =>
    rank(each) < rank(worst) ? each : worst,
  );
  if (response.status === 200) {
    warnOfMissed(call, missed);
    warnOfDead(
      call,
      deadNodes.filter((_, i) => removed[i] === REMOVED),
    );
  }
  return outcomeOf(call.request, response);
}

function removeFromCatalog({ dispatch, width }: Context, call: IdCall, nodes: readonly PoolNode[]) {
  return inParallel(nodes, width, async ({ name }) => {
    const body = { Node: name, [call.kind === 'service' ? 'ServiceID' : 'CheckID']: call.id };
    const response = await dispatch(internalRequest(call, 'PUT', '/v1/catalog/deregister', body));
    return response.status === 200 ? REMOVED : response;
  });
}

async function send(context: Context, given: IdCall, plan: Send, guess: Guess): Promise<Outcome> {
  const call = plan.inPlaceOf ? { ...given, request: relayed(given.request, plan.inPlaceOf.node) } : given;
  const missed = new Map(
    plan.unavailable?.map((node): [PoolNode, Missed] => [node, { node, applied: 'no' }]),
  );
  let response: UpstreamResponse | undefined;
  for (const target of plan.targets) {
    const result = await deliver(context, call, target);
    if (!isResponse(result)) {
      missed.set(target.node, result);
      continue;
    }
    missed.delete(target.node);
    response = result.status === 403 ? result : await conclude(context, call, plan, target, result);
    if (result.status !== 403) break;
  }
  if (response === undefined || (missed.size > 0 && lacksCallersInstance(response)))
    return unreachable(call, [...missed.values()]);
  if (response.status === 403 && plan.ifDenied) return step(context, call, plan.ifDenied, guess);
  if (response.status === 200 && call.action !== 'read') warnOfMissed(call, [...missed.values()]);
  return outcomeOf(call.request, response);
}

/** Acts on the response of the agent that has accepted the caller. */
async function conclude(
  context: Context,
  call: IdCall,
  { created }: Send,
  target: Target,
  response: UpstreamResponse,
): Promise<UpstreamResponse> {
  const { node, owner, mayLag, ifUnsupported } = target;
  const lacksId = created ? response.status !== 200 : await isUnknownId(response);
  if (owner && !lacksId) context.owners.set(call, owner);
  if (created && !lacksId) {
    await warn(context, call, created.warnings);
    // A failed cleanup does not fail the registration; the next registration retries it.
    await removeFromCatalog(context, call, created.deadNodes).catch(() => undefined);
  }
  if (ifUnsupported && response.status === 405)
    return textResponse(405, `${await errorText(response)}: ${ifUnsupported}`);
  if (!mayLag || !lacksId) return response;
  // Resend if the agent has caught up, but not with a used-up wait.
  if (call.request.kind.blocking || typeof (await askAgent(context.sendTo, node, call)) === 'string')
    throw reassignmentPending(call);
  return context.sendKeyed(node, call.request);
}

async function relay(
  context: Context,
  call: IdCall,
  { owner, otherwise }: Relay,
  guess: Guess,
): Promise<Outcome> {
  const { heartbeat } = guess;
  const response =
    heartbeat?.node === owner.node
      ? heartbeat.response
      : await deliverHeartbeat(context, owner.node, call.request);
  if (response === undefined) throw reassignmentPending(call);
  if (response.status === 200) context.owners.set(call, owner);
  else if (otherwise !== undefined) return execute(context, call, otherwise, guess);
  return outcomeOf(call.request, response);
}

async function deliver(
  context: Context,
  { request }: IdCall,
  { node, ifSilent }: Target,
): Promise<UpstreamResponse | Missed> {
  const { isLongRunning, sendKeyed, silence } = context;
  if (ifSilent !== 'report') {
    // Only a key makes it safe to give up and retry, and Workers have no subrequests to spare for it.
    const mayGiveUp = ifSilent === 'retry' && request.requestId !== undefined && isLongRunning;
    return mayGiveUp ? silence.unlessSilent(node, sendKeyed(node, request)) : sendKeyed(node, request);
  }
  // An ejected agent may only be slow, or be back. Unlike the write, a lost ping leaves nothing in doubt.
  if (node.circuit.state !== 'closed' && !(await silence.responds(node))) return { node, applied: 'no' };
  try {
    return await silence.unlessSilent(node, sendKeyed(node, request));
  } catch (error) {
    if (!(error instanceof ConsulError) || error.code === 'rate-limited') throw error;
    return { node, applied: error.applied };
  }
}

function isResponse(result: UpstreamResponse | Missed): result is UpstreamResponse {
  return 'status' in result;
}

/** The agent lacks the ID, or has it for another team. */
function lacksCallersInstance({ status }: UpstreamResponse): boolean {
  return status === 403 || status === 404;
}

/** It is not retried, because shutdown hooks cannot wait. */
function unreachable(call: IdCall, missed: readonly Missed[]): Outcome {
  const isInDoubt = missed.some(({ applied }) => applied !== 'no') || Boolean(call.request.effects?.inDoubt);
  const state = isInDoubt ? 'The change may or may not have been made.' : NOTHING_CHANGED;
  const problem = `The agent of ${subjectOf(call)} is unreachable: ${namesOf(missed.map(({ node }) => node))}.`;
  const text = `${problem} ${state} Retry later. If this persists, call that agent directly, and run "proconsul doctor".`;
  return { ...refusal(textResponse(503, text, RETRY_AFTER)), applied: isInDoubt ? 'unknown' : 'no' };
}

function warnOfMissed(call: IdCall, missed: readonly Missed[]): void {
  if (missed.length === 0) return;
  const names = namesOf(missed.map(({ node }) => node));
  call.warn(
    `These agents also have this ID, but are unreachable and have not confirmed the change: ${names}`,
  );
}

function warnOfDead(call: IdCall, nodes: readonly PoolNode[]): void {
  if (nodes.length === 0) return;
  call.warn(
    `Removed only from the catalog. These dead agents may restore the ${call.kind} if they return, so deregister it again then: ${namesOf(nodes)}`,
  );
}

/** Needs no permission: the caller's token has shown it these holders. */
function namesOf(nodes: readonly PoolNode[]): string {
  return nodes.map(({ name }) => name || '*').join(', ');
}

async function warn(context: Context, call: IdCall, texts: readonly Text[] = []): Promise<void> {
  for (const text of texts) call.warn(typeof text === 'string' ? text : await named(context, call, text));
}

async function named<T>(context: Context, { request }: IdCall, { agents, render }: Naming<T>): Promise<T> {
  return render(await namesFor(context, request, agents));
}

function reassignmentPending(call: IdCall): ConsulError {
  const text = `The agent of ${subjectOf(call)} is unavailable, and no other has taken it over yet.`;
  return new ConsulError('timeout', 503, text, { applied: 'no' });
}
