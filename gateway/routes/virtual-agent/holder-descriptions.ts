/** Finds the instance behind each holder of an ID, for Consul, which does not report it. */

import { inParallel } from '../../../shared/async/in-parallel.ts';
import { ConsulError } from '../../../shared/errors.ts';
import { isRecord, jsonOf } from '../../http/message.ts';
import type { PoolNode } from '../../upstream/node-pool.ts';
import { agentEntry, internalRequest, LOCAL_TIMEOUT_MS, nameOf, type OwnedKind } from './agents.ts';
import type { Context, IdCall } from './call.ts';
import { type Holder, holdersOf, instanceOf, type Location } from './lookup.ts';

type Entry = Readonly<Record<string, unknown>>;

export type Described = Pick<Holder, 'node' | 'instance'>;

/** Omits the instances that are known to be hidden from the caller. */
export function visibleHolders(location: Location): Holder[] {
  return holdersOf(location).filter(({ role }) => role !== 'hidden');
}

/** Asks each agent, or the catalog about a silent one. An instance that neither reports stays undescribed. */
export async function described(context: Context, call: IdCall, location: Location): Promise<Described[]> {
  const holders = visibleHolders(location).sort((a, b) => (nameOf(a.node) < nameOf(b.node) ? -1 : 1));
  const lists = await inParallel(holders, context.width, async (holder): Promise<Described[]> => {
    if (holder.instance !== undefined) return [holder];
    const { node } = holder;
    let service = node.isAlive
      ? await serviceOf(call, (kind, id) => agentEntry(context.sendTo, node, { ...call, kind, id }))
      : undefined;
    // The assigned agent may not have learned of the placement yet.
    if (service === null && holder.role !== 'assigned') return [];
    service ??= await serviceOf(call, (kind, id) => catalogEntry(context, node, { ...call, kind, id }));
    return [{ node, instance: service ? instanceOf(service) : undefined }];
  });
  return lists.flat();
}

/** The service that has the ID or the check. Empty for a node check. */
async function serviceOf(
  { kind, id }: IdCall,
  read: (kind: OwnedKind, id: string) => Promise<Entry | null | undefined>,
): Promise<Entry | null | undefined> {
  const entry = await read(kind, id);
  if (kind === 'service' || !entry) return entry;
  return entry.ServiceID ? read('service', String(entry.ServiceID)) : {};
}

/** Undefined if the entry is missing or hidden from the caller, or if the servers are unavailable. */
async function catalogEntry({ dispatch }: Context, node: PoolNode, call: IdCall): Promise<Entry | undefined> {
  const { kind, id } = call;
  const [path, field] = kind === 'check' ? ['health/node', 'CheckID'] : ['catalog/node-services', 'ID'];
  const read = internalRequest(call, 'GET', `/v1/${path}/${encodeURIComponent(node.name)}`);
  try {
    const response = await dispatch({ ...read, retryForMs: LOCAL_TIMEOUT_MS, limitMs: LOCAL_TIMEOUT_MS });
    const body = response.status === 200 ? jsonOf(response) : undefined;
    const entries = Array.isArray(body) ? body : isRecord(body) && body.Services;
    if (!Array.isArray(entries)) return undefined;
    return entries.filter(isRecord).find((entry) => String(entry[field]).toLowerCase() === id.toLowerCase());
  } catch (error) {
    if (error instanceof ConsulError) return undefined;
    throw error;
  }
}
