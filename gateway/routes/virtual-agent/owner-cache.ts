/** Caches the agent of each service and check ID, so that a heartbeat costs one request. */

import { LruCache } from '../../../shared/lru-cache.ts';
import type { PoolNode } from '../../upstream/node-pool.ts';
import type { OwnedKind } from './agents.ts';

const MAX_CACHED_OWNERS = 50_000;

export interface CachedOwner {
  readonly node: PoolNode;
  readonly isFloating: boolean;
}

export class OwnerCache {
  readonly #owners = new LruCache<string, CachedOwner & { readonly deaths: number }>(MAX_CACHED_OWNERS);

  /** An agent that has been reported dead may still accept updates for services that have moved away. */
  get(kind: OwnedKind, id: string): CachedOwner | undefined {
    const owner = this.#owners.get(`${kind} ${id}`);
    return owner?.node.isAlive && owner.deaths === owner.node.deaths ? owner : undefined;
  }

  set(kind: OwnedKind, id: string, node: PoolNode, isFloating: boolean): void {
    this.#owners.set(`${kind} ${id}`, { node, isFloating, deaths: node.deaths });
  }

  delete(kind: OwnedKind, id: string): void {
    this.#owners.delete(`${kind} ${id}`);
  }
}
