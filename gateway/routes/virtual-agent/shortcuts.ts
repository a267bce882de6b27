/** Serves the frequent requests without a lookup: by the cached owner, or by claiming an ID that is probably new or at its usual agent. */

import { CLAIM_HEADER, CLAIM_REFUSED } from '../../../shared/model/floating.ts';
import { callerOf, derivedHeaders } from '../../http/headers.ts';
import type { UpstreamResponse } from '../../http/message.ts';
import { canOwn, hostsFloating, type PoolNode } from '../../upstream/node-pool.ts';
import { isUnknownId, ownersIn, unreachableAgents } from './agents.ts';
import { assignedNodeOf, type Context, type IdCall, placedIdOf } from './call.ts';
import { alsoUnasked, maskedNames } from './messages.ts';
import { type CachedOwner, MAX_CALLERS } from './owner-cache.ts';
import { chooseOwner } from './plans.ts';
import { fieldOf } from './registration-body.ts';
import { deliverHeartbeat } from './relay.ts';

export interface Guess {
  /** Undefined if nothing was changed, and the ID has to be looked up. */
  readonly response?: UpstreamResponse | undefined;
  /** The cached owner, if it is usable. */
  readonly known?: PoolNode | undefined;
  /** The heartbeat has been sent to this agent, and need not be relayed again. */
  readonly heartbeat?:
    | { readonly node: PoolNode; readonly response: UpstreamResponse | undefined }
    | undefined;
}

/** An earlier leader accepts the claim of a default ID that an instance at another address has. */
const ADDRESS_CLAIM_LEVEL = 10;
/** A heartbeat's lookup is a stale read, which may not yet show what the leader has reported. */
const FOLLOWER_LAG_MS = 1000;

const withClaim = derivedHeaders((headers) => [...headers, CLAIM_HEADER, '1']);

export function tryShortcut(context: Context, call: IdCall, isFirst: boolean): Guess | Promise<Guess> {
  if (call.action === 'remove' || call.action === 'patch') return {};
  if (call.action !== 'register') return sendToCached(context, call);
  const cached = context.owners.get(call);
  const guess = cached ? { known: ifUsable(context, cached.node) } : {};
  const mayClaim = isFirst && (cached === undefined || (cached.isFloating && !cached.isShared));
  return mayClaim ? claim(context, call, guess) : guess;
}

/** The servers refuse a claim for an ID that another agent has. The idempotency key makes it safe to give up on a silent agent. */
async function claim(context: Context, call: IdCall, guess: Guess): Promise<Guess> {
  const { clock, owners, poller, pool } = context;
  const { request } = call;
  if (request.requestId === undefined || poller.isDegraded()) return guess;
  if (
    fieldOf(call.body, 'ID') === '' &&
    call.kind === 'service' &&
    (pool.lowestLevel() ?? 0) < ADDRESS_CLAIM_LEVEL
  )
    return guess;
  const nowMs = clock.monotonicMs();
  const node = ifUsable(
    context,
    chooseOwner(call, { owners: ownersIn(pool, nowMs), usable: pool.usable(nowMs) }),
  );
  if (node === undefined || !hostsFloating(node) || ('known' in guess && guess.known !== node)) return guess;
  const pending = context.sendKeyed(node, { ...request, headers: withClaim(request.headers) });
  const response = await (context.isLongRunning ? context.silence.unlessSilent(node, pending) : pending);
  if (response.status === 200) owners.set(call, { node, isFloating: true, isShared: false });
  // The owner may allow what this agent denies.
  return response.status === CLAIM_REFUSED.status || response.status === 403 ? guess : { response };
}

async function sendToCached(context: Context, call: IdCall): Promise<Guess> {
  const { owners, poller, pool } = context;
  const { action, request } = call;
  const cached = owners.get(call) ?? serviceOwnerOf(context, call);
  const known = ifUsable(context, cached?.node);
  if (cached === undefined || isOutdated(context, cached) || mayBeAmbiguous(context, call, cached))
    return { known };
  const { node } = cached;
  const isRelayable = action === 'heartbeat' && cached.isFloating && hostsFloating(node);
  const response = await (isRelayable
    ? deliverHeartbeat(context, node, request)
    : known && context.sendKeyed(known, request));
  if (response?.status === 200) {
    const unasked = action === 'change' && poller.backend().kind === 'consul' ? unreachableAgents(pool) : [];
    if (unasked.length > 0) call.warn(alsoUnasked(await maskedNames(context, request, unasked)));
    return { response };
  }
  if (response !== undefined && (await isUnknownId(response))) owners.delete(call);
  else if (response !== undefined && response.status !== 403) return { response };
  return { known, heartbeat: isRelayable ? { node, response } : undefined };
}

function serviceOwnerOf({ owners }: Context, call: IdCall): CachedOwner | undefined {
  const id = placedIdOf(call);
  return id === call.id ? undefined : owners.get({ ...call, kind: 'service', id });
}

/** Only a leader moves a service, and a lookup without one is slow. */
function isOutdated({ clock, poller }: Context, { expiresMs }: CachedOwner): boolean {
  return clock.monotonicMs() >= expiresMs && !poller.isDegraded();
}

/** Another agent may have got the ID since it was cached. Heartbeats are too frequent to look that up without a sign of it. */
function mayBeAmbiguous(
  { poller }: Context,
  { action, request }: IdCall,
  { cachedMs, callers, isShared }: CachedOwner,
): boolean {
  if (action === 'heartbeat') {
    const isNewCaller = callers.length < MAX_CALLERS && !callers.includes(callerOf(request));
    const isInDoubt = isNewCaller || cachedMs < poller.sharedCheckMs() + FOLLOWER_LAG_MS;
    return isShared || (isInDoubt && !poller.isDegraded());
  }
  return assignedNodeOf(request) !== undefined || (action === 'change' && (isShared || !poller.isDegraded()));
}

function ifUsable({ clock }: Context, node: PoolNode | undefined): PoolNode | undefined {
  return node && canOwn(node, clock.monotonicMs()) ? node : undefined;
}
