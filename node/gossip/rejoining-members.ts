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
const PARALLEL_CONTACTS = 8;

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
  const running = await possiblyRunning(pool, candidates);
  while (unlisted(running).length > 0 && clock.monotonicMs() - startMs < WAIT_MS) await sleep(clock, POLL_MS);
  return unlisted(running);
}

/** Those that a former member lists, and those that neither respond nor refuse the connection, like a paused process. */
async function possiblyRunning(
  pool: Pick<GossipPool, 'peek' | 'recordedAddress'>,
  names: readonly string[],
): Promise<string[]> {
  const found = new Set<string>();
  const isFound = (name: string) => found.has(name);
  for (let from = 0; from < names.length && !names.some(isFound); from += PARALLEL_CONTACTS) {
    const contacts = names.slice(from, from + PARALLEL_CONTACTS).map(async (name) => {
      const address = pool.recordedAddress(name)?.address;
      if (address === undefined) return;
      const { isComplete, isRefused, members } = await pool.peek([address]);
      for (const member of members) found.add(member.name);
      if (!isComplete && !isRefused) found.add(name);
    });
    await Promise.all(contacts);
  }
  return names.filter(isFound);
}

export function aliveNames(pool: Pick<GossipPool, 'members'>): string[] {
  return pool.members().flatMap(({ name, status }) => (status === 'alive' ? name : []));
}
