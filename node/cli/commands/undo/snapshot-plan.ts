/** Compares the selected objects of a snapshot file with the cluster's. */

import { statSync } from 'node:fs';
import { idKey, type Send } from '../../../../shared/apply/registry.ts';
import { inParallel } from '../../../../shared/async/in-parallel.ts';
import { batches, MAX_TXN_OPERATIONS, readInParts } from '../../../../shared/catalog/transaction-batches.ts';
import { decodeJsonResponse } from '../../../../shared/client/transport.ts';
import { messageOf } from '../../../../shared/errors.ts';
import { CATALOG_DEFINITIONS_PATH } from '../../../../shared/http/definition-paths.ts';
import type { AclPolicy, AclRole } from '../../../../shared/model/acl.ts';
import type { HealthCheck, NodeWithServiceList } from '../../../../shared/model/catalog.ts';
import type { InstanceDefinition } from '../../../../shared/model/instance-definition.ts';
import { appliesTo } from '../../../../shared/model/instance-state.ts';
import type { KvEntry } from '../../../../shared/model/kv.ts';
import type { PreparedQuery } from '../../../../shared/model/prepared-query.ts';
import type { TxnOutcome } from '../../../../shared/model/txn.ts';
import type { UndoValue } from '../../../../shared/model/undo.ts';
import { withNeighbors } from '../../../../shared/undo/neighbors.ts';
import {
  planOf,
  readJson,
  readServicesOn,
  type UndoCandidate,
  type UndoPlan,
  type UndoSelectors,
} from '../../../../shared/undo/plan.ts';
import { parseKinds } from '../../../../shared/undo/selection.ts';
import { isRestored } from '../../../../shared/undo/values.ts';
import { readConsulSnapshot } from '../../../agent/offline/consul-snapshot.ts';
import { readSnapshotObjects } from '../../../agent/offline/snapshot-file.ts';
import { type ApiClient, PARALLEL_REQUESTS } from '../../../cli-runtime/api-client.ts';

/** Reads a path once, however many objects it lists. */
type Read = <T>(path: string) => Promise<T>;

export async function readSnapshotPlan(
  client: ApiClient,
  send: Send,
  path: string,
  selectors: UndoSelectors,
): Promise<UndoPlan> {
  const { author, since, until, key = '', kind = [], node = '', service = '' } = selectors;
  if (author || since || until)
    throw new Error('-snapshot cannot be combined with -since, -until or -author.');
  if (key + node + service === '' && kind.length === 0)
    throw new Error('Select what to restore from the snapshot, with -key, -kind, -node or a service name.');
  if (statSync(path, { throwIfNoEntry: false })?.isDirectory())
    throw new Error(`${path} is a directory. Name one of the snapshot files in it.`);
  const objects = await readSnapshotObjects(path, { key, node, service, kinds: parseKinds(kind) }).catch(
    async (error: unknown) => {
      const isOfConsul = await readConsulSnapshot(path, () => undefined).then(
        () => true,
        () => false,
      );
      const reason = isOfConsul
        ? 'Consul made this file, and undo is not available with Consul'
        : messageOf(error);
      throw new Error(`Error reading snapshot: ${reason}`);
    },
  );
  const responses = new Map<string, Promise<unknown>>();
  const read: Read = (target) => {
    const response = responses.get(target) ?? readJson(send, target);
    responses.set(target, response);
    return response as Promise<never>;
  };
  const keys = await readKeys(
    client,
    objects.flatMap(({ Before }) => Before.Key?.Key ?? []),
  );
  const listed = objects.some(({ Before }) => Before.Instance)
    ? await read<InstanceDefinition[]>(CATALOG_DEFINITIONS_PATH)
    : [];
  const floating = new Map(
    listed.filter(({ Source }) => Source === 'floating').map((each) => [idKey(each), each]),
  );
  const candidates = await inParallel(objects, PARALLEL_REQUESTS, async (object): Promise<UndoCandidate> => {
    const { Before } = object;
    const entry = Before.Key && keys.get(Before.Key.Key);
    if (Before.Key && entry === undefined) return { ...object, Action: 'changed', State: 'restorable' };
    const Key = entry?.ModifyIndex ? entry : undefined;
    const Instance = Before.Instance && floating.get(idKey(Before.Instance));
    const After = (Key && { Key }) ?? (Instance && { Instance }) ?? (await readOther(read, Before));
    return {
      ...object,
      Action: After === undefined ? 'deleted' : 'changed',
      State: isRestored(Before, After) ? 'unchanged' : 'restorable',
      ...(After && { After }),
    };
  });
  const plan = planOf(await withNeighbors(candidates, (name) => readServicesOn(send, name)), selectors);
  return objects.length === 0 ? { ...plan, warnings: ['The snapshot has no such object.'] } : plan;
}

/** A transaction can name keys that a URL cannot. A missing key has index 0, and one that the token cannot read is omitted. */
async function readKeys(client: ApiClient, keys: readonly string[]): Promise<Map<string, KvEntry>> {
  const found = new Map<string, KvEntry>();
  const read = async (part: readonly string[]) => {
    const body = JSON.stringify(part.map((Key) => ({ KV: { Verb: 'get-or-empty', Key } })));
    const response = await client.send({ method: 'PUT', path: '/v1/txn', body });
    return decodeJsonResponse<TxnOutcome>(response).value.Results ?? [];
  };
  for (const batch of batches(keys, (key) => JSON.stringify(key).length, MAX_TXN_OPERATIONS))
    for (const { KV } of await readInParts(batch, read)) if (KV) found.set(KV.Key, KV);
  return found;
}

/** The current value of an object that is neither a key nor a floating service. */
async function readOther(read: Read, wanted: UndoValue): Promise<UndoValue | undefined> {
  const find = async <T extends { readonly ID: string }>(
    path: string,
    object: T | undefined,
  ): Promise<T | undefined> => object && (await read<T[]>(path)).find(({ ID }) => ID === object.ID);
  const Query = await find<PreparedQuery>('/v1/query', wanted.Query);
  if (Query) return { Query };
  const Role = await find<AclRole>('/v1/acl/roles', wanted.Role);
  if (Role) return { Role };
  const policy = await find('/v1/acl/policies', wanted.Policy);
  if (policy) return { Policy: await read<AclPolicy>(`/v1/acl/policy/${policy.ID}`) };
  if (wanted.Entry === undefined) return undefined;
  const [node, id] = [encodeURIComponent(wanted.Entry.Node.Node), wanted.Entry.Service.ID];
  const { Node, Services } = await read<NodeWithServiceList>(`/v1/catalog/node-services/${node}`);
  const Service = Services?.find(({ ID }) => ID === id);
  if (!Node || !Service) return undefined;
  const checks = await read<HealthCheck[]>(`/v1/health/node/${node}`);
  return {
    Entry: { Node, Service, Checks: checks.filter((check) => appliesTo(check, id)) },
  };
}
