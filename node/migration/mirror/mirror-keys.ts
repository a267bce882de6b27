/** One pass of the key mirror: copies what has changed, and completes or cancels the move of a prefix. */

import { batches } from '../../../shared/catalog/transaction-batches.ts';
import { readEntries, valueBytes } from '../../../shared/client/kv.ts';
import { isOutcomeUnknown } from '../../../shared/http/write-outcome.ts';
import type { KvEntry } from '../../../shared/model/kv.ts';
import { homeOf } from '../../../shared/model/migration.ts';
import type { ApiClient } from '../../cli-runtime/api-client.ts';
import { CHANGED, transact } from '../../cli-runtime/transactions.ts';
import { cancelled, completed, isMoving } from '../homes.ts';
import { type Ledger, readMigration, updateMigration } from '../ledger.ts';
import { type KeyPlan, type KeyWrite, planKeys } from '../plans/key-plan.ts';
import { GUARD_NODE, MIRROR_META } from '../plans/placeholder-node.ts';
import type { Fields } from '../sources/contents.ts';
import { checkPermissions } from '../sources/sources.ts';
import { failureLabel, isRefusal } from '../writes.ts';
import type { PassResult } from './loop.ts';

export interface Clusters {
  readonly old: ApiClient;
  readonly client: ApiClient;
  readonly ledger: Ledger;
  /** This process's ID, which fences its writes to the new cluster. */
  readonly importer: string;
}

/** Consul 1.8 allows 64 operations in a transaction, and a key takes up to two. */
const KEYS_PER_WRITE = 32;

/** @throws Superseded, or RequestError if a cluster is unreachable */
export async function mirrorKeys(clusters: Clusters, overwrite: boolean): Promise<PassResult> {
  const { client, importer: IfImporter, ledger, old } = clusters;
  // Read the homes first: once a prefix is leaving, the keys that are read below are final.
  const { Homes: homes, HomesIndex: IfHomesIndex } = await readMigration(client);
  const fence = { IfImporter, IfHomesIndex };
  const [theirs, ours] = await Promise.all([allKeys(old), allKeys(client)]);
  const guards = (await old.session.ofNode(GUARD_NODE)).map(({ ID }) => ID);
  const plan = planKeys({ homes, old: theirs, present: ours, guards: new Set(guards), overwrite }, ledger);
  const isInTransit = ({ key }: { readonly key: string }) => isMoving(homeOf(homes, key));
  const obstacle = plan.problems.find(isInTransit);
  if (obstacle !== undefined) {
    const Refusal = `${obstacle.key}: ${obstacle.text}`;
    await updateMigration(client, { ...fence, Homes: cancelled(homes), Refusal });
    return { problems: [], isPending: true };
  }
  const writes = [...plan.toNew, ...plan.toOld];
  await ledger.set([...plan.records, ...writes.flatMap(({ records }) => records?.before ?? [])]);
  const { failures, inDoubt } = await writeAll(clusters, plan, fence, guards[0]);
  await ledger.set(writes.flatMap((write) => (failures.has(write) ? [] : (write.records?.after ?? []))));
  // Only a pass that found the copies equal and the locks guarded may change the home.
  if (homes.some(isMoving) && !writes.some(isInTransit))
    await updateMigration(client, { ...fence, Homes: completed(homes) });
  const rejected = [...failures].filter(([, reason]) => reason !== CHANGED);
  return {
    problems: [
      ...plan.problems.map(({ key, text }) => `Conflict: keys: ${key}: ${text}`),
      ...rejected.map(
        ([write, reason]) => `${failureLabel(inDoubt.has(write))}: keys: ${write.key}: ${reason}`,
      ),
    ],
    isPending: failures.size > 0 || homes.some(isMoving),
  };
}

async function allKeys(client: ApiClient): Promise<KvEntry[]> {
  const { value } = await readEntries<KvEntry>(client, '/v1/kv/', { recurse: true, consistent: true });
  await checkPermissions(client, ['kv']);
  return value;
}

/** @returns the reasons of the writes that failed, and those of them that may have been applied */
async function writeAll(
  { client, old }: Clusters,
  { toNew, toOld }: KeyPlan,
  fence: { readonly IfImporter: string; readonly IfHomesIndex: number },
  knownGuard: string | undefined,
): Promise<{ readonly failures: ReadonlyMap<KeyWrite, string>; readonly inDoubt: ReadonlySet<KeyWrite> }> {
  const failures = new Map<KeyWrite, string>();
  const inDoubt = new Set<KeyWrite>();
  const inBatches = async (writes: readonly KeyWrite[], send: (batch: KeyWrite[]) => Promise<void>) => {
    for (const batch of batches(writes, sizeOf, KEYS_PER_WRITE))
      await send(batch).catch((error: unknown) => {
        if (!isRefusal(error)) throw error;
        for (const write of batch) failures.set(write, error.reason);
        if (isOutcomeUnknown(error.status, error.reason)) for (const write of batch) inDoubt.add(write);
      });
  };
  const markStale = (batch: readonly KeyWrite[]) => {
    for (const write of batch) failures.set(write, CHANGED);
  };
  await inBatches(toNew, async (batch) => {
    const Keys = batch.map(({ key: Key, present, wanted }) => ({
      Key,
      Value: wanted?.Value ?? null,
      Flags: wanted?.Flags ?? 0,
      Index: present?.ModifyIndex ?? 0,
      Delete: wanted === undefined,
    }));
    if (!(await updateMigration(client, { ...fence, Keys }))) markStale(batch);
  });
  const session = knownGuard ?? (toOld.some(({ guard }) => guard === 'lock') ? await createGuard(old) : '');
  await inBatches(toOld, async (batch) => {
    // Consul cannot check the fence, so check it just before.
    if (!(await updateMigration(client, fence))) return markStale(batch);
    for (const [write, reason] of await writeToOld(old, batch, session)) failures.set(write, reason);
  });
  return { failures, inDoubt };
}

const sizeOf = ({ key, wanted }: KeyWrite) => 2 * key.length + (wanted?.Value?.length ?? 0);

/** The session has no TTL and no checks, so that it outlives the importer. */
async function createGuard(old: ApiClient): Promise<string> {
  const node = { Node: GUARD_NODE, Address: '127.0.0.1', NodeMeta: { [MIRROR_META]: 'true' } };
  await old.write('PUT', '/v1/catalog/register', {}, node);
  const session = { Name: 'Locks that have moved to Proconsul', Node: GUARD_NODE, LockDelay: '1ms' };
  return (
    await old.write<{ ID: string }>(
      'PUT',
      '/v1/session/create',
      {},
      { ...session, Checks: [], NodeChecks: [] },
    )
  ).ID;
}

async function writeToOld(
  old: ApiClient,
  batch: readonly KeyWrite[],
  session: string,
): Promise<ReadonlyMap<KeyWrite, string>> {
  const [only] = batch;
  if (batch.length > 1 || only?.wanted === undefined || only.guard !== undefined || !isLarge(only))
    return transact(old, batch, (write) => operationsOf(write, session));
  // A plain PUT avoids the base64 overhead, so it accepts values of the maximum size.
  const options = { flags: only.wanted.Flags, cas: only.present?.ModifyIndex ?? 0 };
  return new Map((await old.kv.put(only.key, valueBytes(only.wanted), options)) ? [] : [[only, CHANGED]]);
}

const isLarge = (write: KeyWrite) => sizeOf(write) > 256 * 1024;

/** Every write is conditional, so that it cannot replace a write that arrived after the read. */
function operationsOf({ guard, key: Key, present, wanted }: KeyWrite, session: string): Fields[] {
  const Index = present?.ModifyIndex ?? 0;
  if (wanted === undefined) return [{ KV: { Verb: 'delete-cas', Key, Index } }];
  const content = { Key, Flags: wanted.Flags, Value: wanted.Value };
  if (guard === undefined) return [{ KV: { Verb: 'cas', Index, ...content } }];
  return [
    { KV: { Verb: present === undefined ? 'check-not-exists' : 'check-index', Key, Index } },
    { KV: { Verb: guard, Session: guard === 'lock' ? session : present?.Session, ...content } },
  ];
}
