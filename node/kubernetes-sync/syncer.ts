/** One replica of the Kubernetes syncer: a standby until it holds the lock, and then the writer. */

import { hostname } from 'node:os';
import { LOCK_FLAGS } from '../../shared/catalog/lock-flags.ts';
import { acquireLock, type Lock } from '../../shared/client/lock.ts';
import { withTimeout } from '../../shared/client/resource.ts';
import { pause, sleep } from '../../shared/env.ts';
import { messageOf } from '../../shared/errors.ts';
import { lockValue, type Unconfirmed } from '../../shared/health/syncer-lock.ts';
import { failureLog, Reconciler } from '../agent/sources/reconciler.ts';
import type { ApiClient } from '../cli-runtime/api-client.ts';
import { CatalogNode, REQUEST_TIMEOUT_MS } from './catalog-node.ts';
import { Collection, type KubernetesApi, probe } from './kubernetes-api.ts';
import { createInstanceSource, type SyncScope } from './kubernetes-instances.ts';
import { ENDPOINT_SLICES, NODES, SERVICES } from './kubernetes-objects.ts';
import type { SyncStatus } from './status.ts';

const PROBE_INTERVAL_MS = 10_000;
const RETRY_MS = 2000;
/** A writer that cannot read Kubernetes for this long lets another replica try. */
const STEP_DOWN_AFTER_MS = 30_000;

export interface Syncer extends KubernetesApi {
  readonly catalogClient: ApiClient;
  /** Separate, so that the `Retry-After` of a write does not delay the session's renewal. */
  readonly lockClient: ApiClient;
  readonly scope: SyncScope;
  readonly lockKey: string;
  readonly status: SyncStatus;
}

/** Resolves when the signal aborts, after releasing the lock. */
export async function runSyncer(syncer: Syncer, signal: AbortSignal): Promise<void> {
  const { env, log, status } = syncer;
  while (!signal.aborted) {
    const lock = await standBy(syncer, signal);
    if (lock === undefined) return;
    log.info('this replica is the writer', { node: syncer.scope.node });
    status.leader.set(1);
    const reason = await lead(syncer, lock, signal);
    for (const gauge of [status.leader, status.instances, status.problems]) gauge.set(0);
    status.obstacle = () => 'releasing the lock';
    if (!signal.aborted) log.warn('this replica is no longer the writer', { reason });
    await lock.close();
    await pause(env.clock, RETRY_MS, signal);
  }
}

/**
 * Waits for the lock while both APIs respond, so that a replica that cannot work does not take it.
 *
 * @returns undefined if the signal aborts
 */
async function standBy(syncer: Syncer, stopped: AbortSignal): Promise<Lock | undefined> {
  const { env, lockClient, lockKey, log, status } = syncer;
  const failures = failureLog(log, 'standing by');
  while (!stopped.aborted) {
    const attempt = new AbortController();
    const signal = AbortSignal.any([stopped, attempt.signal]);
    const keepProbing = async () => {
      for (;;) {
        await sleep(env.clock, PROBE_INTERVAL_MS, signal);
        await probeApis(syncer, signal);
      }
    };
    try {
      await probeApis(syncer, signal);
      status.obstacle = () => undefined;
      keepProbing().catch((error: unknown) => attempt.abort(error));
      // Every write checks the session, so the next writer need not wait out a lock delay.
      const options = {
        value: lockValue(hostname(), { All: true }),
        lockDelayMs: 0,
        signal,
        onError: () => status.registryErrors.add(),
      };
      return await acquireLock(lockClient, lockKey, options);
    } catch (error) {
      if (stopped.aborted) break;
      status.obstacle = () => messageOf(error);
      failures.failed(error);
    } finally {
      attempt.abort();
    }
    await pause(env.clock, RETRY_MS, stopped);
  }
  return undefined;
}

/** @throws Error unless both APIs respond */
async function probeApis(syncer: Syncer, signal: AbortSignal): Promise<void> {
  const { env, lockClient, lockKey, status } = syncer;
  const counted = (errors: { add(): void }) => (error: unknown) => {
    if (!signal.aborted) errors.add();
    throw error;
  };
  await Promise.all(
    [SERVICES, ENDPOINT_SLICES, NODES].map((resource) => probe(syncer, resource, signal)),
  ).catch(counted(status.kubernetesErrors));
  await withTimeout(env.clock, REQUEST_TIMEOUT_MS, signal, (signal) =>
    lockClient.kv.get(lockKey, { consistency: 'consistent', signal }),
  ).catch(counted(status.registryErrors));
}

/**
 * Each term starts with a new listing. An older one could lack instances that the previous writer has added.
 *
 * @returns why the term has ended
 */
async function lead(syncer: Syncer, lock: Lock, stopped: AbortSignal): Promise<string> {
  const steppedDown = new AbortController();
  const signal = AbortSignal.any([stopped, lock.signal, steppedDown.signal]);
  const { catalogClient, env, lockKey, log, scope, status } = syncer;
  const services = new Collection(syncer, SERVICES);
  const slices = new Collection(syncer, ENDPOINT_SLICES);
  const nodes = new Collection(syncer, NODES);
  const collections = [services, slices, nodes];
  const instancesOf = createInstanceSource(scope);
  let hasSynced = false;
  let failure: string | undefined;
  status.obstacle = () =>
    collections.find((each) => each.failure)?.failure ?? failure ?? (hasSynced ? undefined : 'listing');
  const target = new CatalogNode(catalogClient, scope, { key: lockKey, session: lock.session, signal });
  const announce = announcer(syncer, lock, signal);
  const reconciler = new Reconciler({
    env,
    log,
    target,
    desired: () =>
      services.objects &&
      slices.objects &&
      nodes.objects &&
      instancesOf({
        services: services.objects.values(),
        slices: slices.objects.values(),
        nodes: nodes.objects.values(),
      }),
    onPass(result) {
      if (!hasSynced) log.info('the catalog is in sync', { ...result });
      hasSynced = true;
      failure = undefined;
      announce(target.unconfirmed());
      status.instances.set(result.instances);
      status.problems.set(result.problems);
      status.written.add(result.written);
      status.removed.add(result.removed);
    },
    onFailure(reason) {
      failure = reason;
      announce({ All: true });
      status.registryErrors.add();
    },
  });
  const onFailure = (outageMs: number) => {
    status.kubernetesErrors.add();
    if (outageMs >= STEP_DOWN_AFTER_MS) steppedDown.abort('it cannot read the Kubernetes API');
  };
  const following = collections.map((each) => each.follow(signal, () => reconciler.wake(), onFailure));
  await Promise.all([reconciler.run(signal), ...following]);
  return messageOf(signal.reason);
}

/** @returns a function that stores in the lock what the writer cannot confirm. The next pass repeats a write that has failed. */
function announcer(
  { env, lockClient, lockKey, status }: Syncer,
  { session }: Lock,
  term: AbortSignal,
): (unconfirmed: Unconfirmed) => void {
  let stored: string | undefined;
  let wanted = '';
  let isSending = false;
  const send = async (): Promise<void> => {
    while (stored !== wanted) {
      const value = wanted;
      stored = undefined;
      await withTimeout(env.clock, REQUEST_TIMEOUT_MS, term, (signal) =>
        lockClient.kv.put(lockKey, value, { flags: LOCK_FLAGS, acquire: session, signal }),
      );
      stored = value;
    }
  };
  return (unconfirmed) => {
    wanted = lockValue(hostname(), unconfirmed);
    if (term.aborted || isSending || stored === wanted) return;
    isSending = true;
    void send()
      .catch(() => status.registryErrors.add())
      .finally(() => {
        isSending = false;
      });
  };
}
