/** Handles a request about an ID: looks the ID up, has a plan made, and executes it. */

import { inParallel } from '../../../../shared/async/in-parallel.ts';
import { type Applied, ConsulError } from '../../../../shared/errors.ts';
import { subjectOf } from '../../../../shared/http/virtual-agent.ts';
import { EMPTY, errorText, textResponse, type UpstreamResponse } from '../../../http/message.ts';
import { canOwn, type PoolNode } from '../../../upstream/node-pool.ts';
import { withWait } from '../../../upstream/request.ts';
import { type Outcome, outcomeOf, refusal, truthfully, unreachable, withEffects } from '../outcome.ts';
import { retrying } from '../retry.ts';
import { isUnknownId } from './agents.ts';
import { guardSharedId } from './ambiguity.ts';
import { sendToCached } from './cached-owner.ts';
import type { Context, IdCall } from './call.ts';
import { type Location, locate } from './lookup.ts';
import * as messages from './messages.ts';
import { planFor, type Send, type View } from './plans.ts';
import { guardMachine } from './wrong-machine.ts';

/** A target's response, or the lack of one. */
type Delivery =
  | { readonly kind: 'responded'; readonly node: PoolNode; readonly response: UpstreamResponse }
  | { readonly kind: 'missed'; readonly node: PoolNode; readonly applied: Applied };

const REMOVED: UpstreamResponse = { status: 200, headers: ['Vary', 'Accept-Encoding'], body: EMPTY };

export function drive(context: Context, given: IdCall): Promise<UpstreamResponse> {
  const { clock } = context;
  const startMs = clock.monotonicMs();
  const request = withEffects(given.request);
  const { blocking } = request.kind;
  // A blocking query that follows its service to another agent still ends on time.
  const current = (): IdCall => ({
    ...given,
    request: blocking ? withWait(request, blocking.waitMs - (clock.monotonicMs() - startMs)) : request,
  });
  return truthfully(
    request,
    retrying(context, request, () => attempt(context, current)),
  );
}

async function attempt(context: Context, current: () => IdCall): Promise<Outcome> {
  const call = current();
  const { known, response } = await sendToCached(context, call);
  if (response !== undefined) return outcomeOf(call.request, response);

  const location = await locate(context, call, call.action === 'register' ? known : undefined);
  const view = await viewOf(context, call, location, known);
  const objection =
    (await guardSharedId(context, call, location)) ?? (await guardMachine(context, call, location));
  if (objection !== undefined) return refusal(objection);
  const plan = planFor(call, location, view);
  return plan.kind === 'refuse' ? refusal(plan.response) : execute(context, current(), plan, location);
}

async function viewOf(
  context: Context,
  call: IdCall,
  { unasked }: Location,
  known: PoolNode | undefined,
): Promise<View> {
  const { clock, pool } = context;
  // Naming them costs a request.
  const isReported = unasked.length > 0 && ['register', 'remove', 'change'].includes(call.action);
  const unaskedNames = isReported ? await messages.maskedNames(context, call.request, unasked) : '';
  const nowMs = clock.monotonicMs();
  const owners = pool.owners(nowMs);
  const usable = pool.nodes().filter((node) => canOwn(node, nowMs));
  return {
    owners: owners.length > 0 ? owners : pool.nodes(),
    usable,
    agents: pool.nodes(),
    known,
    unaskedNames,
  };
}

async function execute(context: Context, call: IdCall, plan: Send, location: Location): Promise<Outcome> {
  const { action, request } = call;
  const deliveries = await (action === 'remove'
    ? inParallel(plan.targets, context.width, (node) => deliver(context, call, plan, node))
    : deliverUntilPermitted(context, call, plan));
  const missed = deliveries.filter((each) => each.kind === 'missed');
  const responded = deliveries.filter((each) => each.kind === 'responded');
  // A failure outweighs success, and success outweighs agents that lack the ID or have it for another team.
  const rank = ({ status }: UpstreamResponse) => [200, 403, 404].indexOf(status);
  const last =
    action === 'remove'
      ? responded.toSorted((a, b) => rank(a.response) - rank(b.response))[0]
      : responded.at(-1);
  const isRemoved = action === 'remove' && request.effects?.isPartial === true;
  const names = () =>
    messages.maskedNames(
      context,
      request,
      missed.map(({ node }) => node),
    );
  if (last === undefined || (missed.length > 0 && !isRemoved && [403, 404].includes(last.response.status)))
    return unreachable(
      request,
      subjectOf(call),
      await names(),
      missed.some(({ applied }) => applied !== 'no'),
    );

  const { node, response } = last;
  if (action === 'patch' && response.status === 405)
    return refusal(
      textResponse(405, `${await errorText(response)}: ${messages.lacksPatch(context.poller.backend())}`),
    );
  const isHeld = location.kind === 'held' && response.status !== 403 && !(await isUnknownId(response));
  if (action === 'remove') context.owners.delete(call);
  else if (action === 'register' ? response.status === 200 : isHeld && action !== 'patch')
    context.owners.set(call, { node, isShared: location.kind === 'held' && location.isShared });
  if (response.status === 200 && missed.length > 0) call.warn(messages.alsoUnreachable(await names()));
  if (response.status === 200 || action !== 'register') plan.warnings.forEach(call.warn);
  // An earlier attempt has removed what this one no longer finds.
  return outcomeOf(request, isRemoved && rank(response) > 0 ? REMOVED : response);
}

async function deliverUntilPermitted(context: Context, call: IdCall, plan: Send): Promise<Delivery[]> {
  const deliveries: Delivery[] = [];
  for (const node of plan.targets) {
    const delivery = await deliver(context, call, plan, node);
    deliveries.push(delivery);
    if (delivery.kind === 'responded' && delivery.response.status !== 403) break;
  }
  return deliveries;
}

async function deliver(
  { sendTo, silence }: Context,
  { request }: IdCall,
  plan: Send,
  node: PoolNode,
): Promise<Delivery> {
  if (!plan.reportsSilence) return { kind: 'responded', node, response: await sendTo(node, request) };
  // An ejected agent may only be slow, or be back. Unlike the write, a lost ping leaves nothing in doubt.
  if (node.circuit.state !== 'closed' && !(await silence.responds(node)))
    return { kind: 'missed', node, applied: 'no' };
  try {
    return { kind: 'responded', node, response: await silence.unlessSilent(node, sendTo(node, request)) };
  } catch (error) {
    if (!(error instanceof ConsulError) || error.code === 'rate-limited') throw error;
    return { kind: 'missed', node, applied: error.applied };
  }
}
