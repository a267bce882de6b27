/**
 * Finds the running members that a restarted agent does not list yet. It starts alone, and may first rejoin only
 * agents that have restarted too.
 */

import { type Clock, sleep } from '../../shared/env.ts';
import type { GossipPool } from './types.ts';

/** After this long, a member that has not rejoined may belong to another pool. */
const MAX_REJOIN_MS = 90_000;
const WAIT_MS = 3000;
const POLL_MS = 50;

export interface Restart {
  /** On the monotonic clock. */
  readonly atMs: number;
  /** The members that were alive before it. */
  readonly names: readonly string[];
}

/**
 * Waits up to three seconds for those members, and returns the names of the rest. It joins nobody, because an address
 * may have passed to another pool.
 */
export async function awaitRejoiningMembers(
  pool: Pick<GossipPool, 'members' | 'peek' | 'recordedAddress'>,
  restart: Restart,
  clock: Clock,
): Promise<string[]> {
  const startMs = clock.monotonicMs();
  if (startMs - restart.atMs >= MAX_REJOIN_MS) return [];
  const unlisted = (names: readonly string[]) => {
    const alive = new Set(aliveNames(pool));
    // The record ends when a member is seen to fail or leave.
    return names.filter((name) => !alive.has(name) && pool.recordedAddress(name) !== undefined);
  };
  const candidates = unlisted(restart.names);
  if (candidates.length === 0) return [];
  const { members } = await pool.peek(
    candidates.flatMap((name) => pool.recordedAddress(name)?.address ?? []),
  );
  const reported = new Set(members.map(({ name }) => name));
  const running = candidates.filter((name) => reported.has(name));
  while (unlisted(running).length > 0 && clock.monotonicMs() - startMs < WAIT_MS) await sleep(clock, POLL_MS);
  return unlisted(running);
}

export function aliveNames(pool: Pick<GossipPool, 'members'>): string[] {
  return pool.members().flatMap(({ name, status }) => (status === 'alive' ? name : []));
}
