/** Handles a request about an ID: looks the ID up, has a plan made, and executes it. */

import { inParallel } from '../../../shared/async/in-parallel.ts';
import { type Applied, ConsulError } from '../../../shared/errors.ts';
import { FINAL_HEADER, FINAL_REMOVAL_LEVEL } from '../../../shared/model/final-removals.ts';
import { EMPTY, errorText, headerOf, textResponse, type UpstreamResponse } from '../../http/message.ts';
import { canOwn, type PoolNode } from '../../upstream/node-pool.ts';
import { type PoolRequest, withWait } from '../../upstream/request.ts';
import { agentEntry, internalRequest, isUnknownId, ownersIn } from './agents.ts';
import { guardSharedId } from './ambiguity.ts';
import type { Context, IdCall } from './call.ts';
import { departedOf, holdersOf, type Location, locate, mayFloat } from './lookup.ts';
import * as messages from './messages.ts';
import { type Outcome, outcomeOf, refusal, truthfully, withEffects } from './outcome.ts';
import {
  type Plan,
  planFor,
  type Register,
  type Relay,
  type Remove,
  type Send,
  type Target,
  type View,
} from './plans.ts';
import { deliverHeartbeat, relayed } from './relay.ts';
import { guardReplacement } from './replacement.ts';
import { type RetryState, retrying } from './retry.ts';
import { type Guess, tryShortcut } from './shortcuts.ts';
import { withRemainingDuration } from './timed-maintenance.ts';
import { guardMachine } from './wrong-machine.ts';

/** A target's response, or for an agent-local instance the lack of one. */
type Delivery = Responded | Missed;

interface Responded {
  readonly kind: 'responded';
  readonly target: Target;
  readonly response: UpstreamResponse;
}

interface Missed {
  readonly kind: 'missed';
  readonly node: PoolNode;
  readonly applied: Applied;
}

/** What an agent returns after a deregistration, where the catalog returns `true`. */
const REMOVED: UpstreamResponse = { status: 200, headers: ['Vary', 'Accept-Encoding'], body: EMPTY };

export function drive(context: Context, given: IdCall): Promise<UpstreamResponse> {
  const { clock } = context;
  const startMs = clock.monotonicMs();
  const run = (request: PoolRequest) => {
    const call = { ...given, request, startMs };
    const current = () => withRemainingTime(call, clock.monotonicMs() - startMs);
    let previous: Location | undefined;
    const lookUp = async (deadlineMs: number) => {
      previous = await locate(context, call, { deadlineMs, previous });
      return previous;
    };
    const outcome = retrying(context, call, (state) => attempt(context, current, lookUp, state));
    return truthfully(request, outcome);
  };
  // For the others one key cannot cover all attempts. It would replay the refusal of an agent that the service has left.
  const hasOneKey = given.action === 'register' || given.action === 'patch' || given.action === 'remove';
  const request = withEffects(given.request);
  if (!hasOneKey || given.kind !== 'service') return run(request);
  if (given.action !== 'remove' || context.poller.hasLeader()) return context.withKey(run)(request);
  // A key may have to wait for a leader, which an agent-local instance does not need.
  return mayFloat(context, given).then((needsKey) => (needsKey ? context.withKey(run) : run)(request));
}

/** Deregisters what the named agent has, although that agent is dead or has left. */
export async function removeFromAbsentAgent(
  context: Context,
  given: IdCall,
  name: string,
): Promise<UpstreamResponse> {
  const node = context.pool.byName(name);
  const location = await locate(context, given);
  const deadNodes = holdersOf(location).flatMap((each) =>
    each.node === node && each.role === 'owner' ? node : [],
  );
  const departed = departedOf(location).filter((each) => each.name.toLowerCase() === name.toLowerCase());
  if (deadNodes.length + departed.length === 0) {
    if (node !== undefined) return context.sendTo(node, given.request);
    if (location.kind === 'forbidden') return location.response ?? messages.DENIED;
    const reason = location.kind === 'unknown' ? location.reason : undefined;
    if (('departed' in location && location.departed) || reason === 'rejected')
      return messages.unknownAgent(context.pool, name);
    return reason === 'denied' ? messages.DENIED : messages.undetermined(given);
  }
  const request = withEffects(given.request);
  const plan: Remove = { kind: 'remove', targets: [], deadNodes, copies: [], departed, warnings: [] };
  return truthfully(request, remove(context, { ...given, request }, plan));
}

/** A blocking query that follows its service to another agent still ends on time, and so does maintenance. */
function withRemainingTime(call: IdCall, elapsedMs: number): IdCall {
  const { action, request } = call;
  const { blocking } = request.kind;
  if (blocking) return { ...call, request: withWait(request, blocking.waitMs - elapsedMs) };
  return action === 'change' ? { ...call, request: withRemainingDuration(request, elapsedMs) } : call;
}

async function attempt(
  context: Context,
  current: () => IdCall,
  lookUp: (deadlineMs: number) => Promise<Location>,
  state: RetryState,
): Promise<Outcome> {
  const call = current();
  const guess = await tryShortcut(context, call, state.isFirst);
  if (guess.response !== undefined) return outcomeOf(call.request, guess.response);

  const follow = async (location: Location): Promise<Outcome> => {
    const plan = planFor(call, location, await viewOf(context, call, location, guess, state));
    return execute(context, current(), plan, guess);
  };
  if (call.action !== 'register') return follow(await lookUp(state.deadlineMs));

  // A registration does not wait for the servers, and the agent that had its ID usually still has it.
  const location = await locate(context, call, { known: guess.known });
  const outcome = await follow(location);
  if (outcome.response.status !== 403 || location.kind !== 'local' || location.source !== 'first-agent')
    return outcome;
  // That agent may have another team's instance with this ID.
  const all = await locate(context, call);
  if (all.kind !== 'local') return outcome;
  const holders = all.holders.filter(({ node }) => node !== guess.known);
  return holders.length > 0 ? follow({ ...all, holders }) : outcome;
}

async function viewOf(
  context: Context,
  call: IdCall,
  location: Location,
  { known }: Guess,
  { mayBeReplay }: RetryState,
): Promise<View> {
  const { clock, poller, pool } = context;
  // Naming them costs a request.
  const isReported = call.action === 'register' || call.action === 'remove' || call.action === 'change';
  const unasked = isReported && 'unasked' in location ? location.unasked : [];
  const unaskedNames = unasked.length === 0 ? '' : await messages.maskedNames(context, call.request, unasked);
  const objection =
    (await guardSharedId(context, call, location)) ??
    (await guardReplacement(context, call, location)) ??
    (await guardMachine(context, call, location));
  const nowMs = clock.monotonicMs();
  const usable = pool.nodes().filter((node) => canOwn(node, nowMs));
  return {
    backend: poller.backend(),
    owners: ownersIn(pool, nowMs),
    usable,
    agents: pool.nodes(),
    known,
    mayBeReplay,
    unaskedNames,
    objection,
  };
}

async function execute(context: Context, call: IdCall, plan: Plan, guess: Guess): Promise<Outcome> {
  switch (plan.kind) {
    case 'refuse':
      plan.warnings?.forEach(call.warn);
      return refusal(plan.response);
    case 'retry':
      throw messages.reassignmentPending(call);
    case 'remove':
      return remove(context, call, plan);
    case 'register':
      return register(context, call, plan);
    case 'send':
      return send(context, call, plan);
    case 'relay':
      return relay(context, call, plan, guess);
  }
}

async function remove(
  context: Context,
  call: IdCall,
  { targets, deadNodes, copies, departed, warnings }: Remove,
): Promise<Outcome> {
  const ofEarlierAttempts = call.request.effects?.isPartial ? [REMOVED] : [];
  const deliveries = await inParallel(targets, context.width, (target) => deliver(context, call, target));
  const responded = deliveries.filter((each) => each.kind === 'responded');
  const missed = deliveries.filter((each) => each.kind === 'missed');
  if (responded.some(({ target, response }) => target.mayLag && response.status === 404))
    throw messages.reassignmentPending(call);
  const responses = [...responded.map(({ response }) => response), ...ofEarlierAttempts];
  if (missed.length > 0 && responses.every(lacksCallersInstance)) return unreachable(context, call, missed);

  // Consul's agents would restore the entry, and a nameless agent's entry cannot be addressed.
  const isRecordable = context.poller.backend().kind !== 'consul';
  // The level of an agent that has left is unknown. During an upgrade it may be that of any other.
  const level = context.pool.lowestLevel();
  const absent: Pick<PoolNode, 'level' | 'name' | 'url'>[] = [
    ...deadNodes,
    ...missed.flatMap(({ node }) => (isRecordable && node.name ? node : [])),
    ...departed.map(({ name }) => ({ name, level: level ?? 0, url: '' })),
  ];
  const finals = await removeFromCatalog(context, call, absent, [FINAL_HEADER, '1']);
  const removals = [...finals, ...(await removeFromCatalog(context, call, copies))];
  context.owners.delete(call);
  // A failure outweighs success, and success outweighs agents that lack the ID or have it for another team.
  const rank = ({ status }: UpstreamResponse) => [200, 403, 404].indexOf(status);
  const response = [...responses, ...removals].reduce((a, b) => (rank(b) < rank(a) ? b : a));
  const cleared = absent.filter((_, i) => finals[i]?.status === 200);
  const isRecorded = (node: (typeof absent)[number]) =>
    headerOf(finals[absent.indexOf(node)]?.headers ?? [], FINAL_HEADER) === '1';
  const isFinal = (node: (typeof absent)[number]) => node.level >= FINAL_REMOVAL_LEVEL && isRecorded(node);
  if (response.status === 200)
    await warnOfMissed(
      context,
      call,
      missed.filter(({ node }) => !cleared.includes(node)),
    );
  if (cleared.length > 0) {
    const names = await messages.holderNames(context, call, cleared);
    call.warn(
      (context.poller.backend().kind === 'hidden-pool' || level === undefined) && cleared.every(isRecorded)
        ? messages.removedAtUnknownRelease(call, names)
        : messages.removedInAbsence(call, names, cleared.every(isFinal)),
    );
  }
  warnings.forEach(call.warn);
  if (response.status === 200 && removals.includes(response)) return outcomeOf(call.request, REMOVED);
  return outcomeOf(call.request, response);
}

async function register(context: Context, call: IdCall, plan: Register): Promise<Outcome> {
  const request = plan.inPlaceOf ? relayed(call.request, plan.inPlaceOf.node) : call.request;
  const { last, missed } = await deliverUntilPermitted(context, { ...call, request }, plan.targets);
  if (last === undefined) return unreachable(context, call, missed);
  if (last.response.status === 200) {
    if (last.target.owner) context.owners.set(call, last.target.owner);
    plan.warnings.forEach(call.warn);
    // A failed cleanup does not fail the registration; the next registration retries it.
    await removeFromCatalog(context, call, plan.deadNodes).catch(() => undefined);
    const removals = await removeFromCatalog(context, call, plan.copies).catch(() => []);
    const kept = plan.copies.filter((_, i) => removals[i]?.status !== 200).length;
    if (kept > 0) call.warn(messages.copiesKept(kept));
  }
  return outcomeOf(call.request, last.response);
}

async function send(context: Context, call: IdCall, plan: Send): Promise<Outcome> {
  const { last, missed, tried } = await deliverUntilPermitted(context, call, plan.targets);
  for (const node of plan.unavailable)
    if (!tried.has(node)) missed.push({ kind: 'missed', node, applied: 'no' });
  const response = last && (await confirmed(context, call, last));
  if (response === undefined || (missed.length > 0 && lacksCallersInstance(response)))
    return unreachable(context, call, missed);
  if (response.status === 200 && call.action !== 'read') await warnOfMissed(context, call, missed);
  plan.warnings.forEach(call.warn);
  return outcomeOf(call.request, response);
}

/** Caches the agent if it has the ID, and sends again to one that was only lagging. */
async function confirmed(
  context: Context,
  call: IdCall,
  { target, response }: Responded,
): Promise<UpstreamResponse> {
  const { node, owner, mayLag, ifUnsupported } = target;
  if (ifUnsupported && response.status === 405)
    return textResponse(405, `${await errorText(response)}: ${ifUnsupported}`);
  const lacksId = await isUnknownId(response);
  if (owner && !lacksId && response.status !== 403) context.owners.set(call, owner);
  if (!lacksId || !mayLag) return response;
  // A blocking query may have used up its wait.
  if (call.request.kind.blocking || !(await agentEntry(context.sendTo, node, call)))
    throw messages.reassignmentPending(call);
  return context.sendKeyed(node, call.request);
}

async function relay(context: Context, call: IdCall, plan: Relay, guess: Guess): Promise<Outcome> {
  const { node } = plan.owner;
  const response =
    guess.heartbeat?.node === node
      ? guess.heartbeat.response
      : await deliverHeartbeat(context, node, call.request);
  if (response === undefined) throw messages.reassignmentPending(call);
  if (response.status === 200) context.owners.set(call, plan.owner);
  else if (plan.otherwise !== undefined) return execute(context, call, plan.otherwise, guess);
  return outcomeOf(call.request, response);
}

async function deliverUntilPermitted(context: Context, call: IdCall, targets: readonly Target[]) {
  const tried = new Set<PoolNode>();
  const missed: Missed[] = [];
  let last: Responded | undefined;
  for (const target of targets) {
    tried.add(target.node);
    const delivery = await deliver(context, call, target);
    if (delivery.kind === 'missed') missed.push(delivery);
    else last = delivery;
    if (last !== undefined && last.response.status !== 403) break;
  }
  return { last, missed, tried };
}

async function deliver(context: Context, { request }: IdCall, target: Target): Promise<Delivery> {
  const { isLongRunning, poller, sendKeyed, sendTo, silence } = context;
  const { node, ifSilent } = target;
  // An ejected agent may only be slow, or be back. Unlike the write, a lost ping leaves nothing in doubt.
  if (ifSilent === 'report' && node.circuit.state !== 'closed' && !(await silence.responds(node)))
    return { kind: 'missed', node, applied: 'no' };
  // Only a key makes it safe to give up and retry, and Workers have no subrequests to spare for that.
  const mayRetry = ifSilent === 'retry' && request.requestId !== undefined && isLongRunning;
  // A key would have to wait for a leader, which an agent-local instance does not need.
  const skipsKey = (target.isLocal || ifSilent === 'report') && !poller.hasLeader();
  try {
    const pending = (skipsKey ? sendTo : sendKeyed)(node, request);
    const response = await (mayRetry || ifSilent === 'report'
      ? silence.unlessSilent(node, pending)
      : pending);
    return { kind: 'responded', target, response };
  } catch (error) {
    if (ifSilent !== 'report' || !(error instanceof ConsulError) || error.code === 'rate-limited')
      throw error;
    return { kind: 'missed', node, applied: error.applied };
  }
}

function removeFromCatalog(
  { dispatch, width }: Context,
  call: IdCall,
  nodes: readonly Pick<PoolNode, 'name'>[],
  headers: readonly string[] = [],
) {
  return inParallel(nodes, width, ({ name }) => {
    const body = { Node: name, [call.kind === 'service' ? 'ServiceID' : 'CheckID']: call.id };
    const request = internalRequest(call, 'PUT', '/v1/catalog/deregister', body);
    return dispatch({ ...request, headers: [...request.headers, ...headers] });
  });
}

/** The agent lacks the ID, or has it for another team. */
function lacksCallersInstance({ status }: UpstreamResponse): boolean {
  return status === 403 || status === 404;
}

/** It is not retried, because shutdown hooks cannot wait. */
async function unreachable(context: Context, call: IdCall, missed: readonly Missed[]): Promise<Outcome> {
  const isInDoubt = missed.some(({ applied }) => applied !== 'no') || Boolean(call.request.effects?.inDoubt);
  const names = await messages.holderNames(
    context,
    call,
    missed.map(({ node }) => node),
  );
  const response = messages.unreachable(call, names, isInDoubt);
  return { response, applied: isInDoubt ? 'unknown' : 'no', isTransient: false };
}

async function warnOfMissed(context: Context, call: IdCall, missed: readonly Missed[]): Promise<void> {
  const nodes = missed.map(({ node }) => node);
  if (nodes.length > 0) call.warn(messages.alsoUnreachable(await messages.holderNames(context, call, nodes)));
}
