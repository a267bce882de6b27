/**
 * Detects writes that could be meant for several hosts. Each guard returns the response that refuses the write, or
 * undefined to let it proceed.
 */

import { inParallel } from '../../../../shared/async/in-parallel.ts';
import { ASSIGNED_NODE_HEADER } from '../../../../shared/http/virtual-agent.ts';
import { areDistinct, sharedId, takenCheckId } from '../../../../shared/instances/ambiguous-writes.ts';
import { type UpstreamResponse, withoutHeaders } from '../../../http/message.ts';
import { nameOf } from '../agents.ts';
import { MAX_PERMISSIONS, refuseAmbiguous } from '../fan-out.ts';
import type { Call, Context, IdCall } from './call.ts';
import { type Described, described } from './holder-descriptions.ts';
import { holdersOf, type Location, locate } from './lookup.ts';

type Refusal = Promise<UpstreamResponse | undefined>;

/** A check ID that a registration gives to a service, or to the node if `serviceId` is empty. */
interface CheckClaim {
  readonly id: string;
  readonly serviceId: string;
}

const SELECTING_HEADERS = new Set([ASSIGNED_NODE_HEADER]);

/** Guards a write to an ID that different instances have on several agents. */
export async function guardSharedId(context: Context, call: IdCall, location: Location): Refusal {
  if (call.request.kind.isRead || holdersOf(location).length < 2) return undefined;
  const candidates = await writable(context, call, await described(context, call, location));
  if (!areDistinct(candidates.map(({ instance, node }) => ({ instance, node: nameOf(node) }))))
    return undefined;
  return refuseAmbiguous(context, call.request, sharedId(call.kind, call.id), candidates);
}

/** Guards a registration one of whose check IDs another service has. */
export async function guardCheckIds(context: Context, call: Call, claims: readonly CheckClaim[]): Refusal {
  // An ID that contains its service's, as an agent's and the client library's defaults do, is not worth a lookup.
  const chosen = claims.filter(
    ({ id, serviceId }) =>
      id !== `heartbeat:${serviceId}` && ![id, id.replace(/:\d+$/, '')].includes(`service:${serviceId}`),
  );
  // The header selects the caller's instance, but a check ID is taken on any agent.
  const request = { ...call.request, headers: withoutHeaders(call.request.headers, SELECTING_HEADERS) };
  const refusals = await inParallel(chosen, context.width, ({ id, serviceId }) =>
    guardCheckId(context, { ...call, request, action: 'register', kind: 'check', id }, serviceId),
  );
  return refusals.find((each) => each !== undefined);
}

/** An ID that the claimant has already may be claimed again, even if another service has it too. */
async function guardCheckId(context: Context, call: IdCall, serviceId: string): Refusal {
  const holders = await described(context, call, await locate(context, call));
  // An undescribed check can be this service's only on a node that has the service.
  const own =
    serviceId === '' || holders.every(({ instance }) => instance)
      ? []
      : holdersOf(await locate(context, { ...call, kind: 'service', id: serviceId }));
  const isOwn = ({ instance, node }: Described) =>
    instance ? instance.ID.toLowerCase() === serviceId.toLowerCase() : own.includes(node);
  if (holders.length === 0 || holders.some(isOwn)) return undefined;
  context.owners.delete(call);
  return refuseAmbiguous(context, call.request, takenCheckId(call.id), holders);
}

/** Omits other teams' instances, which the write cannot affect. Keeps all if no permission could be confirmed. */
async function writable(
  { tokens }: Context,
  { request }: Call,
  holders: readonly Described[],
): Promise<readonly Described[]> {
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
