/** Finds the instance behind each holder of an ID. */

import { inParallel } from '../../../../shared/async/in-parallel.ts';
import { ConsulError } from '../../../../shared/errors.ts';
import type { HeldInstance } from '../../../../shared/model/floating.ts';
import { isRecord, jsonOf } from '../../../http/message.ts';
import type { PoolNode } from '../../../upstream/node-pool.ts';
import { byName, LOCAL_TIMEOUT_MS } from '../agents.ts';
import { agentEntry, type OwnedKind, readFor } from './agents.ts';
import type { Context, IdCall } from './call.ts';
import { holdersOf, type Location } from './lookup.ts';

type Entry = Readonly<Record<string, unknown>>;

export interface Described {
  readonly node: PoolNode;
  readonly instance: (HeldInstance & { readonly Service: string }) | undefined;
}

/** Asks each agent, or the catalog about a silent one. An instance that neither reports stays undescribed. */
export async function described(context: Context, call: IdCall, location: Location): Promise<Described[]> {
  const lists = await inParallel(
    byName(holdersOf(location)),
    context.width,
    async (node): Promise<Described[]> => {
      let service = await serviceOf(call, (kind, id) =>
        agentEntry(context.sendTo, node, { ...call, kind, id }),
      );
      if (service === null) return [];
      service ??= await serviceOf(call, (kind, id) => catalogEntry(context, node, { ...call, kind, id }));
      return [{ node, instance: service ? instanceOf(service) : undefined }];
    },
  );
  return lists.flat();
}

export function instanceOf({
  ID = '',
  Service = '',
  Address = '',
  Port = 0,
}: Entry): NonNullable<Described['instance']> {
  return { ID: String(ID), Service: String(Service), Address: String(Address), Port: Number(Port) };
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
  const read = readFor(call, `/v1/${path}/${encodeURIComponent(node.name)}`);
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
