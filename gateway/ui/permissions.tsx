/** Finds out what the token may do, so that pages offer only those actions. The servers still authorize each one. */

import { type ComponentChildren, createContext } from 'preact';
import { useContext, useEffect, useState } from 'preact/hooks';
import type { Clock } from '../../shared/env.ts';
import { type CallApi, postJson } from './api.ts';
import { records } from './model.ts';
import { AUTHORIZE } from './sign-in/account.ts';
import type { AclPermission } from './why.tsx';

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

/** Batches and caches the checks of one token. A permission counts as granted unless an agent has denied it. */
export class Permissions {
  readonly #call: CallApi;
  readonly clock: Clock;
  readonly #denied = new Set<string>();
  readonly #queue = new Map<string, (() => void)[]>();

  constructor(call: CallApi, clock: Clock) {
    this.#call = call;
    this.clock = clock;
  }

  /** @param key a permission as JSON */
  isDenied(key: string): boolean {
    return this.#denied.has(key);
  }

  /** Updates `isDenied`, and calls `done`. */
  check(key: string, done: () => void): void {
    if (this.#queue.size === 0) this.clock.setTimer(0, () => void this.#flush());
    this.#queue.set(key, [...(this.#queue.get(key) ?? []), done]);
  }

  async #flush(): Promise<void> {
    const queued = [...this.#queue];
    this.#queue.clear();
    if (this.#denied.size > MAX_CACHED) this.#denied.clear();
    for (let at = 0; at < queued.length; at += MAX_BATCH) {
      const batch = queued.slice(at, at + MAX_BATCH);
      const wanted = batch.map(([key]): unknown => JSON.parse(key));
      // Without a response, the last results stay in use.
      const results = records(await postJson(this.#call, AUTHORIZE, wanted).catch(() => []));
      for (const [i, [key, waiting]] of batch.entries()) {
        if (results[i]?.Allow === false) this.#denied.add(key);
        if (results[i]?.Allow === true) this.#denied.delete(key);
        for (const done of waiting) done();
      }
    }
  }
}

/** Undefined if ACLs are disabled, and for another datacenter, whose policies the agent cannot evaluate. */
export const PermissionsContext = createContext<Permissions | undefined>(undefined);

/** @returns why the token lacks the permission, or undefined if it may have it */
export function useDenial(permission: AclPermission): string | undefined {
  const permissions = useContext(PermissionsContext);
  const key = JSON.stringify(permission);
  const [, redraw] = useState<boolean>();
  const [round, setRound] = useState(0);
  useEffect(() => {
    permissions?.check(key, () => redraw(permissions.isDenied(key)));
    const timer = permissions?.clock.setTimer(RECHECK_MS, () => setRound(round + 1));
    return () => timer?.cancel();
  }, [permissions, key, round]);
  const { Resource, Segment } = permission;
  if (!permissions?.isDenied(key)) return undefined;
  return `The token lacks ${Resource}:write${Segment && ` on “${Segment}”`}.`;
}

/** Hides actions that the token may not perform. */
export function IfAllowed({ to, children }: { to: AclPermission; children: ComponentChildren }) {
  return useDenial(to) === undefined ? children : null;
}
