/** Serves the frequent requests without a lookup, by the cached owner. */

import { callerOf } from '../../../http/headers.ts';
import type { UpstreamResponse } from '../../../http/message.ts';
import { canOwn, type PoolNode } from '../../../upstream/node-pool.ts';
import { placedIdOf } from '../agents.ts';
import { isUnknownId, unreachableAgents } from './agents.ts';
import { assignedNodeOf, type Context, type IdCall } from './call.ts';
import { alsoUnasked, maskedNames } from './messages.ts';
import { type CachedOwner, MAX_CALLERS } from './owner-cache.ts';

export interface Guess {
  /** Undefined if nothing was changed, and the ID has to be looked up. */
  readonly response?: UpstreamResponse | undefined;
  /** The cached owner, if it is usable. */
  readonly known?: PoolNode | undefined;
}

export async function sendToCached(context: Context, call: IdCall): Promise<Guess> {
  const { clock, owners, pool, sendTo } = context;
  const { action, request } = call;
  if (action === 'remove' || action === 'patch') return {};
  const cached =
    owners.get(call) ??
    (action === 'register' ? undefined : owners.get({ ...call, kind: 'service', id: placedIdOf(call) }));
  if (cached === undefined || !canOwn(cached.node, clock.monotonicMs())) return {};
  const known = cached.node;
  if (action === 'register' || needsLookup(context, call, cached)) return { known };
  const response = await sendTo(known, request);
  const unasked = response.status === 200 && action === 'change' ? unreachableAgents(pool) : [];
  if (unasked.length > 0) call.warn(alsoUnasked(await maskedNames(context, request, unasked)));
  if (response.status === 403) return { known };
  if (response.status === 200 || !(await isUnknownId(response))) return { response };
  owners.delete(call);
  return { known };
}

/** Another agent may have got the ID since it was cached. Heartbeats are too frequent to look that up without a sign of it. */
function needsLookup(
  { clock, poller }: Context,
  { action, request }: IdCall,
  { callers, expiresMs, isShared }: CachedOwner,
): boolean {
  if (
    action === 'heartbeat'
      ? isShared
      : assignedNodeOf(request) !== undefined || (action === 'change' && isShared)
  )
    return true;
  const isNewCaller =
    action === 'heartbeat' && callers.length < MAX_CALLERS && !callers.includes(callerOf(request));
  // A lookup without a leader is slow.
  return (isNewCaller || action === 'change' || clock.monotonicMs() >= expiresMs) && !poller.isDegraded();
}
