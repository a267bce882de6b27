/** Keeps the pool's state across restarts, so that a gateway can serve requests while no seed responds. */

import { type KnownCluster, parseStoredCluster, storedCluster } from '../../shared/cluster-succession.ts';
import type { Clock } from '../../shared/env.ts';
import { REVALIDATE_MS } from '../../shared/http/permission-epoch.ts';
import { isRecord, parseJson } from '../http/message.ts';
import type { ListedAgent } from './pool-listing.ts';
import { isProduct, type Product } from './product-choice.ts';
import type { PoolStore } from './transport.ts';

export interface SavedPool {
  /** Returns the agents that were last saved for the same seeds, none of them as the leader. */
  load(): Promise<readonly ListedAgent[]>;
  save(agents: readonly ListedAgent[]): void;
  /** Returns the monotonic time until which an outage that another process observed may be assumed to last. */
  loadOutage(): Promise<number>;
  /** Records that no server has responded up to now, or that one has. */
  saveOutage(isOutage: boolean): void;
}

const TTL_MS = 7 * 86_400_000;
/** An unchanged listing is written again, so that the store does not evict it. */
const REWRITE_MS = 60_000;
/** The revocation bound. Tokens are not validated during an outage, and the servers may have returned since. */
const OUTAGE_TTL_MS = 2 * REVALIDATE_MS;

export function createSavedPool(store: PoolStore, seeds: readonly string[], clock: Clock): SavedPool {
  // Other seeds may belong to another cluster.
  const key = `pool:${seeds.toSorted().join(',')}`;
  const outageKey = `outage:${key}`;
  let last = { text: '', atMs: 0 };
  return {
    load: async () => {
      const saved = parseJson(new TextDecoder().decode(await store.get(key)));
      return Array.isArray(saved) ? saved.flatMap(agentOf) : [];
    },
    save: (agents) => {
      const alive = agents.filter(({ isAlive }) => isAlive);
      const text = JSON.stringify(alive.map(({ name, role, url }) => ({ name, role, url })));
      if (text === last.text && clock.monotonicMs() - last.atMs < REWRITE_MS) return;
      last = { text, atMs: clock.monotonicMs() };
      void store.set(key, new TextEncoder().encode(text), TTL_MS);
    },
    loadOutage: async () => {
      const observedMs = parseJson(new TextDecoder().decode(await store.get(outageKey)));
      // After the clock has been set back, the observation's age is unknown.
      if (typeof observedMs !== 'number' || observedMs > clock.nowMs()) return Number.NEGATIVE_INFINITY;
      return clock.monotonicMs() - (clock.nowMs() - observedMs) + OUTAGE_TTL_MS;
    },
    saveOutage: (isOutage) => {
      const text = JSON.stringify(isOutage ? clock.nowMs() : null);
      void store.set(outageKey, new TextEncoder().encode(text), OUTAGE_TTL_MS);
    },
  };
}

function agentOf(entry: unknown): ListedAgent[] {
  if (!isRecord(entry)) return [];
  const { name, role, url } = entry;
  if (typeof name !== 'string' || typeof url !== 'string' || !URL.canParse(url)) return [];
  return role === 'server' || role === 'client' ? [{ name, role, url, isAlive: true, isLeader: false }] : [];
}

export interface SavedChoice<T> {
  load(): Promise<T | undefined>;
  save(choice: T | undefined): void;
}

export function createSavedCluster(
  store: PoolStore,
  seeds: readonly string[],
  clock: Clock,
): SavedChoice<KnownCluster> {
  return savedChoice(
    store,
    `cluster:${seeds.toSorted().join(',')}`,
    clock,
    parseStoredCluster,
    storedCluster,
  );
}

/** A saved cluster does not imply it: 0.9.0 saved one in front of Consul, as soon as a listed agent had moved. */
export function createSavedProduct(
  store: PoolStore,
  seeds: readonly string[],
  clock: Clock,
): SavedChoice<Product> {
  const parse = (stored: unknown) => (isProduct(stored) ? stored : undefined);
  return savedChoice<Product>(store, `product:${seeds.toSorted().join(',')}`, clock, parse, String);
}

function savedChoice<T>(
  store: PoolStore,
  key: string,
  clock: Clock,
  parse: (stored: unknown) => T | undefined,
  format: (choice: T) => unknown,
): SavedChoice<T> {
  let last = { text: '', atMs: 0 };
  return {
    load: async () => parse(parseJson(new TextDecoder().decode(await store.get(key)))),
    save: (choice) => {
      if (choice === undefined) return;
      const text = JSON.stringify(format(choice));
      if (text === last.text && clock.monotonicMs() - last.atMs < REWRITE_MS) return;
      last = { text, atMs: clock.monotonicMs() };
      void store.set(key, new TextEncoder().encode(text), TTL_MS);
    },
  };
}
