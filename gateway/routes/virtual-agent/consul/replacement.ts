/** Keeps a registration without `ID` from replacing another host's instance, whose ID is also its name. */

import { ConsulError } from '../../../../shared/errors.ts';
import { hasFailed, replacementRefusal } from '../../../../shared/instances/ambiguous-writes.ts';
import { isOtherHost } from '../../../../shared/instances/mistakes.ts';
import { isRecord, jsonOf, textResponse, type UpstreamResponse } from '../../../http/message.ts';
import { queryValue, splitTarget } from '../../../http/target.ts';
import type { PoolNode } from '../../../upstream/node-pool.ts';
import type { Dispatch } from '../../../upstream/request.ts';
import { LOCAL_TIMEOUT_MS } from '../agents.ts';
import { readFor } from './agents.ts';
import type { Context, IdCall } from './call.ts';
import { described } from './holder-descriptions.ts';
import type { Location } from './lookup.ts';
import { fieldOf } from './registration-body.ts';

type Check = Readonly<Record<string, unknown>>;

/**
 * @returns the refusal, or undefined to let the registration proceed
 * @throws ConsulError 503, to be retried, if the other instance's health is unknown
 */
export async function guardReplacement(
  context: Context,
  call: IdCall,
  location: Location,
): Promise<UpstreamResponse | undefined> {
  const { body, id, request } = call;
  if (body === undefined || fieldOf(body, 'ID') !== '') return undefined;
  // A caller that sends `cas` has read the instance that it replaces.
  if (queryValue(splitTarget(request.target).query, 'cas') !== undefined) return undefined;
  for (const { instance, node } of await described(context, call, location)) {
    if (instance === undefined) continue;
    const former = instance.Address || node.address;
    if (!isOtherHost(former, fieldOf(body, 'Address') || node.address)) continue;
    if ((await checksOf(context, call, node, instance.Service)).some(hasFailed)) continue;
    return textResponse(409, replacementRefusal(id, former));
  }
  return undefined;
}

/** Asks the agent, and otherwise the catalog, which may hide checks and so cannot show that there are none. */
async function checksOf(context: Context, call: IdCall, node: PoolNode, service: string): Promise<Check[]> {
  const read = async (send: Dispatch, path: string, name: string) => {
    const request = readFor(call, `/v1/${path}/${encodeURIComponent(name)}`);
    try {
      return jsonOf(await send({ ...request, retryForMs: 0, limitMs: LOCAL_TIMEOUT_MS }));
    } catch (error) {
      if (error instanceof ConsulError) return undefined;
      throw error;
    }
  };
  const toAgent: Dispatch = (request) => context.sendTo(node, request, LOCAL_TIMEOUT_MS);
  const own = await read(toAgent, 'agent/health/service/id', call.id);
  if (isRecord(own) && own.Service) return Array.isArray(own.Checks) ? own.Checks.filter(isRecord) : [];
  const all = await read(context.live, 'health/checks', service);
  const listed = (Array.isArray(all) ? all.filter(isRecord) : []).filter(
    ({ Node, ServiceID }) => Node === node.name && ServiceID === call.id,
  );
  if (listed.length > 0) return listed;
  const text = `Could not determine the health of the instance that has the ID ${JSON.stringify(call.id)}. Retry, or set "ID".`;
  throw new ConsulError('timeout', 503, text, { applied: 'no' });
}
