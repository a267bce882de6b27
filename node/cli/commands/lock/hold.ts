/**
 * Acquires and monitors a lock or a semaphore slot. It uses the protocols of Consul's Go client, so both can
 * contend for the same lock.
 */

import type { Backoff } from '../../../../shared/async/backoff.ts';
import { runBlockingLoop } from '../../../../shared/async/blocking-loop.ts';
import { prefixPath, readEntries } from '../../../../shared/client/kv.ts';
import { type Answer, failedWith, type ReadOptions } from '../../../../shared/client/transport.ts';
import { pause } from '../../../../shared/env.ts';
import { withErrorPrefix } from '../../../../shared/errors.ts';
import type { KvEntry } from '../../../../shared/model/kv.ts';
import type { ApiClient } from '../../../cli-runtime/api-client.ts';
import type { CliIo } from '../../../cli-runtime/io.ts';
import { openSession } from '../../live-session.ts';

/** A locking protocol on top of KV entries. */
export interface LockKind {
  /** A key, or a prefix that ends in a slash. */
  readonly path: string;
  /** Creates the contender entry before waiting. @throws Error */
  readonly contend?: (session: string) => Promise<void>;
  /** Removes the contender entry after a failed acquisition. */
  readonly withdraw?: (session: string) => Promise<unknown>;
  /**
   * @returns `held` if other sessions hold the lock, so the caller should wait for a change. @throws Error
   */
  readonly take: (entries: readonly KvEntry[], session: string) => Promise<'taken' | 'held' | 'refused'>;
  readonly isHeld: (entries: readonly KvEntry[], session: string) => boolean;
  /** Releases the lock. @throws Error */
  readonly release: (session: string) => Promise<void>;
  /** Deletes the lock entry if it is unused. @returns false if it is in use */
  readonly cleanUp: (entries: readonly KvEntry[]) => Promise<boolean>;
}

export interface HoldOptions {
  readonly sessionName: string;
  /** Acquisition timeout; 0 means no limit. */
  readonly timeoutMs: number;
  /** Number of times that monitoring is retried after a server failure. */
  readonly monitorRetries: number;
}

export interface HeldLock {
  /** Aborted when the lock is lost or can no longer be monitored. */
  readonly lost: AbortSignal;
  readonly release: () => Promise<void>;
  readonly cleanUp: () => Promise<boolean>;
}

/** Maximum wait of one blocking query. */
const WAIT_MS = 15_000;
/** The end of a lock-delay does not wake blocking queries, so acquisition polls at this interval. */
const LOCK_DELAY_RETRY_MS = 5000;
const MONITOR_BACKOFF: Backoff = { initialMs: 1000, maxMs: 1000 };
const RETRIED = ['no-response', 'connection-limit', 'no-leader', 'leader-change', 'server-error'] as const;

/** @returns undefined on interrupt or timeout. @throws Error */
export async function acquireLock(
  kind: LockKind,
  client: ApiClient,
  options: HoldOptions,
  { clock, interrupted }: CliIo,
): Promise<HeldLock | undefined> {
  const isPrefix = kind.path.endsWith('/');
  const read = (readOptions: ReadOptions, waitMs?: number): Promise<Answer<KvEntry[]>> => {
    const query = { recurse: isPrefix, wait: waitMs && `${Math.max(1, Math.round(waitMs))}ms` };
    return readEntries(client, prefixPath(kind.path), query, readOptions);
  };
  const readOrFail = (readOptions: ReadOptions, waitMs?: number) =>
    withErrorPrefix(`failed to read ${isPrefix ? 'prefix' : 'lock'}`, read(readOptions, waitMs));
  const opened = openSession(client, options.sessionName, 'release', clock);
  const session = await withErrorPrefix('failed to create session', opened);

  async function take(): Promise<boolean> {
    await kind.contend?.(session.id);
    const startedMs = clock.monotonicMs();
    let index: bigint | undefined;
    let refusedAt: bigint | undefined;
    for (;;) {
      const leftMs = options.timeoutMs - (clock.monotonicMs() - startedMs);
      if (interrupted.aborted || (options.timeoutMs > 0 && leftMs <= 0)) return false;
      const waitMs = options.timeoutMs === 0 ? WAIT_MS : Math.min(WAIT_MS, leftMs);
      const response = await readOrFail({ index, signal: interrupted }, waitMs);
      const outcome = await kind.take(response.value, session.id);
      if (outcome === 'taken') return true;
      // A read blocks only with an index above 0.
      index = outcome === 'held' ? response.index || 1n : undefined;
      if (outcome !== 'refused') continue;
      if (response.index === refusedAt)
        await pause(clock, Math.min(LOCK_DELAY_RETRY_MS, waitMs), interrupted);
      refusedAt = response.index;
    }
  }

  function monitorLock(released: AbortSignal, lost: AbortController): Promise<void> {
    const signal = AbortSignal.any([released, lost.signal]);
    return runBlockingLoop<Answer<KvEntry[]>, bigint>(
      { ...client.env, clock },
      {
        signal,
        backoff: MONITOR_BACKOFF,
        query: (index) => read({ index, signal, consistency: 'consistent' }),
        onReply({ index, value }, sentIndex = 0n) {
          if (!kind.isHeld(value, session.id)) lost.abort();
          // A lower index means that the servers' state was reset.
          return { index: index < sentIndex ? undefined : index };
        },
        onFailure(error, _delayMs, failures) {
          if (!failedWith(error, ...RETRIED) || failures > options.monitorRetries) lost.abort();
        },
      },
    );
  }

  let isTaken = false;
  try {
    isTaken = await take();
  } catch (error) {
    if (!interrupted.aborted) throw error;
  } finally {
    if (!isTaken) {
      await kind.withdraw?.(session.id).catch(() => undefined);
      await session.end();
    }
  }
  if (!isTaken) return undefined;
  const released = new AbortController();
  const lost = new AbortController();
  void monitorLock(released.signal, lost);
  return {
    lost: lost.signal,
    async release() {
      released.abort();
      await kind.release(session.id).finally(session.end);
    },
    cleanUp: async () => kind.cleanUp((await readOrFail({})).value),
  };
}
