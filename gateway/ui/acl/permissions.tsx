/** Finds out what the token may do, so that pages offer only those actions. The servers still authorize each one. */

import { type ComponentChildren, createContext } from 'preact';
import { useContext, useEffect, useState } from 'preact/hooks';
import type { Clock } from '../../../shared/env.ts';
import { type CallApi, postJson } from '../api.ts';
import type { AclPermission } from '../components/denial-reason.tsx';
import { records } from '../model.ts';
import { AUTHORIZE } from './acl.ts';

export const writing = (Resource: string, Segment = ''): AclPermission => ({
  Resource,
  Access: 'write',
  Segment,
});
export const writingTree = (prefix: string): AclPermission => ({
  ...writing('key', prefix),
  Access: 'write-prefix',
});
/** Write access to at least one name. */
export const writingAny = (Resource: string): AclPermission => ({
  Resource,
  Access: 'write-any',
  Segment: '',
});

/** The agent's limit per request. */
const MAX_BATCH = 64;
const MAX_CACHED = 1000;
const RECHECK_MS = 30_000;

/** Batches and caches the checks of one token. If a check fails, the permission counts as granted. */
export class Permissions {
  readonly #call: CallApi;
  readonly clock: Clock;
  readonly #allowed = new Map<string, boolean>();
  readonly #queue = new Map<string, (() => void)[]>();

  constructor(call: CallApi, clock: Clock) {
    this.#call = call;
    this.clock = clock;
  }

  /** @param key a permission as JSON @returns undefined unless an agent has responded */
  isAllowed(key: string): boolean | undefined {
    return this.#allowed.get(key);
  }

  /** Updates `isAllowed`, and calls `done`. */
  check(key: string, done: () => void): void {
    if (this.#queue.size === 0) this.clock.setTimer(0, () => void this.#flush());
    this.#queue.set(key, [...(this.#queue.get(key) ?? []), done]);
  }

  async #flush(): Promise<void> {
    const queued = [...this.#queue];
    this.#queue.clear();
    if (this.#allowed.size > MAX_CACHED) this.#allowed.clear();
    // Consul and early releases reject a whole batch that contains `write-any`.
    const kinds = Map.groupBy(queued, ([key]) => key.includes('"Access":"write-any"'));
    for (const checks of kinds.values()) await this.#send(checks);
  }

  async #send(queued: readonly (readonly [key: string, waiting: (() => void)[]])[]): Promise<void> {
    for (let at = 0; at < queued.length; at += MAX_BATCH) {
      const batch = queued.slice(at, at + MAX_BATCH);
      const wanted = batch.map(([key]): unknown => JSON.parse(key));
      // Without a response, the last results stay in use.
      const results = records(await postJson(this.#call, AUTHORIZE, wanted).catch(() => []));
      for (const [i, [key, waiting]] of batch.entries()) {
        if (results[i] !== undefined) this.#allowed.set(key, results[i].Allow !== false);
        for (const done of waiting) done();
      }
    }
  }
}

/**
 * Undefined if ACLs are disabled, and for another datacenter, whose policies the agent cannot evaluate. `loading` until
 * both are known.
 */
export const PermissionsContext = createContext<Permissions | 'loading' | undefined>(undefined);

/** @returns undefined until the first check has ended */
export function useIsAllowed(permission: AclPermission): boolean | undefined {
  const context = useContext(PermissionsContext);
  const permissions = context === 'loading' ? undefined : context;
  const key = JSON.stringify(permission);
  const [checked, setChecked] = useState<{ readonly key: string; readonly isAllowed: boolean }>();
  const [round, setRound] = useState(0);
  useEffect(() => {
    permissions?.check(key, () => setChecked({ key, isAllowed: permissions.isAllowed(key) ?? true }));
    const timer = permissions?.clock.setTimer(RECHECK_MS, () => setRound(round + 1));
    return () => timer?.cancel();
  }, [permissions, key, round]);
  if (context === undefined) return true;
  return permissions?.isAllowed(key) ?? (checked?.key === key ? checked.isAllowed : undefined);
}

/** @returns why the token lacks the permission, or undefined if it may have it */
export function useDenial(permission: AclPermission): string | undefined {
  const { Resource, Segment } = permission;
  if (useIsAllowed(permission) !== false) return undefined;
  return `The token lacks ${Resource}:write${Segment && ` on “${Segment}”`}.`;
}

/** Shows actions once the token is known to be allowed to perform them. */
export function IfAllowed({ to, children }: { to: AclPermission; children: ComponentChildren }) {
  return useIsAllowed(to) ? children : null;
}
