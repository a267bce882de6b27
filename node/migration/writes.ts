/** Writes changes to the target cluster. A rejected change is reported and does not stop the others. */

import { inParallel } from '../../shared/async/in-parallel.ts';
import { batches, MAX_TXN_OPERATIONS } from '../../shared/catalog/transaction-batches.ts';
import { valueBytes } from '../../shared/client/kv.ts';
import { RequestError } from '../../shared/client/transport.ts';
import { isOutcomeUnknown } from '../../shared/http/write-outcome.ts';
import { isPlainObject, type Uint64 } from '../../shared/model/schema.ts';
import { type ApiClient, PARALLEL_REQUESTS } from '../cli-runtime/api-client.ts';
import { CHANGED, reasonOf, transact } from '../cli-runtime/transactions.ts';
import type { Change } from './plans/changes.ts';
import { type Fields, type Item, type Kind, list } from './sources/contents.ts';

export interface Refusal {
  readonly change: Change;
  readonly reason: string;
  /** The write was cut short, and may have been applied. */
  readonly isInDoubt?: boolean;
}

/**
 * @returns the rejected changes; all others were written
 * @throws RequestError if the agent is unreachable
 */
export async function write(client: ApiClient, changes: readonly Change[]): Promise<readonly Refusal[]> {
  const refusals: Refusal[] = [];
  /** @param own the changes that `work` writes */
  const attempt = async (own: readonly Change[], work: Promise<unknown>) => {
    try {
      await work;
    } catch (error) {
      if (!isRefusal(error)) throw error;
      const isInDoubt = isOutcomeUnknown(error.status, error.reason);
      refusals.push(
        ...own.map((change) => ({ change, reason: reasonOf(error.reason), ...(isInDoubt && { isInDoubt }) })),
      );
    }
  };
  // Finish each kind before the next, which may reference it.
  for (const [, group] of Map.groupBy(changes, ({ kind, wanted }) => `${kind} ${wanted === undefined}`)) {
    if (group[0]?.kind !== 'keys')
      await inParallel(group, PARALLEL_REQUESTS, (each) => attempt([each], writeOne(client, each)));
    else
      for (const batch of batches(group, ({ wanted }) => wanted?.text.length ?? 0, MAX_TXN_OPERATIONS))
        await attempt(batch, writeKeys(client, batch, refusals));
  }
  return refusals;
}

export const refusalText = ({ change, reason, isInDoubt }: Refusal) =>
  `${failureLabel(isInDoubt)}: ${change.kind}: ${change.name}: ${reason}`;

export const failureLabel = (isInDoubt = false) => (isInDoubt ? 'Possibly not written' : 'Not written');

export const isRefusal = (error: unknown): error is RequestError =>
  error instanceof RequestError && error.status > 0;

/** The API path and ID field of each kind that is written one object at a time. */
const ENDPOINTS: Partial<
  Record<Kind, { readonly path: string; readonly id: string; readonly isPosted?: true }>
> = {
  policies: { path: '/v1/acl/policy', id: 'ID' },
  roles: { path: '/v1/acl/role', id: 'ID' },
  'auth methods': { path: '/v1/acl/auth-method', id: 'Name' },
  'binding rules': { path: '/v1/acl/binding-rule', id: 'ID' },
  tokens: { path: '/v1/acl/token', id: 'AccessorID' },
  'prepared queries': { path: '/v1/query', id: 'ID', isPosted: true },
};

async function writeOne(client: ApiClient, change: Change): Promise<unknown> {
  const { kind, present, wanted } = change;
  const endpoint = ENDPOINTS[kind];
  if (endpoint !== undefined) {
    const { id, isPosted = false, path } = endpoint;
    if (present === undefined) {
      const value = { ...wanted?.value, [id]: wanted?.shown[id] };
      return client.write(isPosted ? 'POST' : 'PUT', path, { 'keep-id': id === 'ID' }, value);
    }
    const own = `${path}/${encodeURIComponent(String(present.shown[id]))}`;
    if (wanted === undefined) return client.write('DELETE', own);
    // Secrets are immutable, and the anonymous token's would not even pass validation.
    const { SecretID: _, ...value } = wanted.value;
    return client.write('PUT', own, {}, { ...value, [id]: present.shown[id] });
  }
  switch (kind) {
    case 'config entries': {
      const cas = indexOf(present?.shown);
      const path = `/v1/config/${present?.value.Kind}/${encodeURIComponent(String(present?.value.Name))}`;
      const isWritten = await (wanted === undefined
        ? client.write('DELETE', path, { cas })
        : client.write('PUT', '/v1/config', { cas }, wanted.value));
      if (isWritten === false) throw new RequestError(path, 409, CHANGED);
      return undefined;
    }
    case 'autopilot settings':
      return client.write('PUT', '/v1/operator/autopilot/configuration', {}, wanted?.value);
    default:
      return wanted === undefined ? remove(client, present) : register(client, change);
  }
}

/** Writes a node with CAS, because its agent may have joined since the node was read. */
async function register(client: ApiClient, { present, wanted }: Change): Promise<void> {
  const value = wanted?.value ?? {};
  if (value.Service === undefined) {
    const { Address, ID, Node, NodeMeta: Meta, TaggedAddresses } = value;
    const node = { ID, Node, Address, TaggedAddresses, Meta, ModifyIndex: indexOf(present?.shown) };
    await client.write('PUT', '/v1/txn', {}, [{ Node: { Verb: 'cas', Node: node } }]);
  }
  // Transactions cannot set a node's locality.
  const SkipNodeUpdate = value.Locality === undefined;
  await putKnownFields(client, '/v1/catalog/register', { ...value, SkipNodeUpdate });
  const retained = new Set(list(value.Checks).map(({ CheckID }) => CheckID));
  for (const { CheckID } of list(present?.value.Checks))
    if (!retained.has(CheckID))
      await client.write('PUT', '/v1/catalog/deregister', {}, { Node: value.Node, CheckID });
}

/** Deletes with CAS, because an agent may have taken over the node. */
async function remove(client: ApiClient, present: Item | undefined): Promise<void> {
  const ModifyIndex = indexOf(present?.shown);
  const { Node, Service } = present?.value ?? {};
  const operation =
    Service === undefined
      ? { Node: { Verb: 'delete-cas', Node: { Node, ModifyIndex } } }
      : { Service: { Verb: 'delete-cas', Node, Service: { ...(Service as Fields), ModifyIndex } } };
  await putKnownFields(client, '/v1/txn', [operation]);
}

/** The fields that each target has rejected as unknown. */
const unknownFields = new WeakMap<ApiClient, Set<string>>();

/** An old release of Consul rejects a registration with fields of later ones, and names one at a time. */
async function putKnownFields(client: ApiClient, path: string, body: unknown): Promise<void> {
  const unknown = unknownFields.get(client) ?? new Set();
  unknownFields.set(client, unknown);
  for (;;) {
    const omitted = new Set(unknown);
    try {
      return await client.write('PUT', path, {}, without(body, omitted));
    } catch (error) {
      const name = isRefusal(error) ? /json: unknown field "(\w+)"/.exec(error.reason)?.[1] : undefined;
      if (name === undefined || omitted.has(name)) throw error;
      unknown.add(name);
    }
  }
}

function without(value: unknown, names: ReadonlySet<string>): unknown {
  if (Array.isArray(value)) return value.map((item) => without(item, names));
  if (!isPlainObject(value)) return value;
  const kept = Object.entries(value).filter(([name]) => !names.has(name));
  // The keys of metadata are the user's.
  return Object.fromEntries(
    kept.map(([name, inner]) => [name, name.endsWith('Meta') ? inner : without(inner, names)]),
  );
}

/** Returns 0 for a missing object, which makes the CAS create-only. */
function indexOf(shown: Fields = {}): Uint64 {
  const { ModifyIndex } = shown;
  return typeof ModifyIndex === 'number' || typeof ModifyIndex === 'bigint' ? ModifyIndex : 0;
}

/** Keys that were modified since they were read are skipped and added to `refusals`. */
async function writeKeys(client: ApiClient, changes: readonly Change[], refusals: Refusal[]): Promise<void> {
  const [only] = changes;
  if (changes.length === 1 && only?.wanted !== undefined) {
    // A plain PUT avoids the base64 overhead, so it accepts values of the maximum size.
    const { Flags, Key, Value } = only.wanted.value;
    const options = { flags: Flags as Uint64, cas: indexOf(only.present?.shown) };
    const isWritten = await client.kv.put(
      String(Key),
      valueBytes({ Value: (Value ?? null) as string | null }),
      options,
    );
    if (!isWritten) refusals.push({ change: only, reason: CHANGED });
    return;
  }
  for (const [change, reason] of await transact(client, changes, (each) => [operationOf(each)]))
    refusals.push({ change, reason });
}

function operationOf({ name, present, wanted }: Change): Fields {
  const Index = indexOf(present?.shown);
  if (wanted === undefined) return { KV: { Verb: 'delete-cas', Key: name, Index } };
  return { KV: { Verb: 'cas', Index, ...wanted.value } };
}
