/** Caches the agent of each service and check ID, so that a heartbeat costs one request. */

import { LruCache } from '../../../../shared/collections/lru-cache.ts';
import type { Clock } from '../../../../shared/env.ts';
import { callerOf } from '../../../http/headers.ts';
import type { HeaderList } from '../../../http/message.ts';
import {
  AGENT_PARTS,
  isUnknownConsulHeader,
  isUnscoped,
  type Scope,
  scopeHeadersKey,
  scopePairs,
} from '../../../http/scope.ts';
import type { PoolNode } from '../../../upstream/node-pool.ts';
import type { OwnedKind } from './agents.ts';

const MAX_CACHED_OWNERS = 50_000;
/** The cached agent still accepts updates if a second agent has the ID. */
const MAX_AGE_MS = 60_000;
/** One host may have several addresses. With this many, as behind a pool of proxies, they tell nothing about hosts. */
export const MAX_CALLERS = 4;

export interface Owner {
  readonly node: PoolNode;
  /** Other agents have the ID too. */
  readonly isShared: boolean;
}

export interface CachedOwner extends Owner {
  /** Monotonic time after which the owner has to be looked up again. */
  readonly expiresMs: number;
  /** The addresses of the latest callers for which this agent was looked up. */
  readonly callers: readonly string[];
}

interface Key {
  readonly kind: OwnedKind;
  readonly id: string;
  readonly scope: Scope;
  readonly request: { readonly headers: HeaderList };
}

interface Entry extends CachedOwner {
  readonly deaths: number;
}

const newCache = () => new LruCache<string, Entry>(MAX_CACHED_OWNERS);

export class OwnerCache {
  readonly #owners = { service: newCache(), check: newCache() };
  readonly #clock: Clock;
  readonly #spreadMs: (entries: number) => number;

  /** @param spreadMs lengthens an entry's life */
  constructor(clock: Clock, spreadMs: (entries: number) => number) {
    this.#spreadMs = spreadMs;
    this.#clock = clock;
  }

  /** While an agent was down, its services may have been registered at another. */
  get(key: Key): CachedOwner | undefined {
    const owner = this.#owners[key.kind].peek(textOf(key));
    return owner?.node.isAlive && owner.deaths === owner.node.deaths ? owner : undefined;
  }

  set(key: Key, { node, isShared }: Owner): void {
    const nowMs = this.#clock.monotonicMs();
    const earlier = this.get(key);
    const caller = callerOf(key.request);
    const others = earlier?.node === node ? earlier.callers.filter((each) => each !== caller) : [];
    // Copies the strings, because a substring would retain its whole request.
    this.#owners[key.kind].set(structuredClone(textOf(key)), {
      node,
      isShared,
      expiresMs: nowMs + MAX_AGE_MS + this.#spreadMs(this.#owners[key.kind].size),
      callers: [structuredClone(caller), ...others].slice(0, MAX_CALLERS),
      deaths: node.deaths,
    });
  }

  delete(key: Key): void {
    this.#owners[key.kind].delete(textOf(key));
  }
}

/** An ID that imitates a prefix only gets a wrong guess, which the agent's 404 corrects. */
function textOf({ id, request, scope }: Key): string {
  if (isUnscoped(scope)) return id;
  const prefix =
    scopePairs(scope, AGENT_PARTS).join('&') + scopeHeadersKey(request.headers, isUnknownConsulHeader);
  return prefix === '' ? id : `${prefix} ${id}`;
}
