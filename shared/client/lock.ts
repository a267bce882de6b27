/** Distributed locks and leader election, with the key format of Consul's Go client. */

import { LOCK_FLAGS } from '../catalog/lock-flags.ts';
import { type Clock, pause, sleep, type Timer } from '../env.ts';
import type { KvEntry } from '../model/kv.ts';
import { type Calls, errorReporter } from './calls.ts';
import { isTimeout } from './errors.ts';
import { createKvClient, prefixPath, readEntries } from './kv.ts';
import { type Resource, requirePositive, resource, withTimeout } from './resource.ts';
import { createSessionClient, type SessionClient } from './session.ts';
import { RequestError } from './transport.ts';
import { isRetryable } from './watch.ts';

export interface LockOptions {
  /** Stored in the key, for example the leader's address. */
  readonly value?: string | Uint8Array;
  /** The session's TTL, at least the servers' `session_ttl_min`. Default: 15 s. */
  readonly ttlMs?: number;
  /** How long the lock stays unavailable if its session ends without a release. Default: the TTL, up to 60 s. */
  readonly lockDelayMs?: number;
  /** Cancels the wait. It has no effect on a lock that has been acquired. */
  readonly signal?: AbortSignal | undefined;
  /** Receives errors that are retried, and those of the release. Default: the client's `onError`. */
  readonly onError?: (error: unknown) => void;
}

/**
 * A held lock. `close()` releases it.
 *
 * @example
 * await using lock = await client.lock('locks/report');
 * await saveReport({ fencingToken: lock.fencingToken, signal: lock.signal });
 */
export interface Lock extends Resource {
  /** Aborts when the lock is released or may be lost. Reading this property also checks the clock. */
  readonly signal: AbortSignal;
  /** Greater than the token of every earlier holder of the key. */
  readonly fencingToken: number;
  /** The ID of the session that holds the lock. */
  readonly session: string;
}

const RETRY_MS = 1000;
/** A session outlasts any outage of the registry, because a new leader restarts its TTL. */
const RELEASE_FOR_MS = 24 * 3_600_000;
const MAX_LOCK_DELAY_MS = 60_000;
/** The share of the TTL for which a renewal is trusted. The rest allows for clock drift and late timers. */
const TRUSTED_SHARE = 0.9;

/**
 * Waits for the lock.
 *
 * @param failsFast whether a failure of the first request is thrown, so that a wrong address does not hang
 */
export async function acquireLock(
  calls: Calls,
  key: string,
  options: LockOptions = {},
  failsFast = true,
): Promise<Lock> {
  const { ttlMs = 15_000, lockDelayMs = Math.min(ttlMs, MAX_LOCK_DELAY_MS), signal } = options;
  const { onError = errorReporter(calls, `lock ${key}`) } = options;
  requirePositive({ ttlMs });
  if (!(lockDelayMs >= 0 && lockDelayMs <= MAX_LOCK_DELAY_MS))
    throw new RangeError(`lockDelayMs must be from 0 to ${MAX_LOCK_DELAY_MS}`);
  if (key === '') throw new RangeError('a key must not be empty');
  const sessions = createSessionClient(calls);
  // A failing node check would end the session without the holder's knowledge.
  // Callers who cannot read the key see the session's name.
  const request = { Name: 'Lock', TTL: `${ttlMs}ms`, LockDelay: `${lockDelayMs}ms`, NodeChecks: [] };
  for (let mayRetry = !failsFast; ;) {
    signal?.throwIfAborted();
    const lease = new Lease(calls.env.clock, ttlMs);
    try {
      const create = (signal: AbortSignal | undefined) => sessions.create(request, { signal });
      const session = await (mayRetry
        ? withTimeout(calls.env.clock, lease.intervalMs, signal, create)
        : create(signal));
      mayRetry = true;
      void lease.keepAlive(sessions, session, onError);
      return await hold(calls, key, session, lease, { ...options, onError });
    } catch (error) {
      lease.end(error);
      signal?.throwIfAborted();
      if (!mayRetry || isPermanent(error)) throw error;
      onError(error);
      await pause(calls.env.clock, RETRY_MS, signal);
    }
  }
}

/** Yields the lock once per term of leadership, and releases it when the loop body ends. */
export async function* elect(
  calls: Calls,
  key: string,
  options: LockOptions = {},
): AsyncGenerator<Lock, void, void> {
  const { signal } = options;
  for (;;) {
    const lock = await acquireLock(calls, key, options, false).catch((error: unknown) =>
      signal?.aborted ? undefined : Promise.reject(error),
    );
    if (lock === undefined) return;
    // Stopping the election asks the leader to finish. The lock stays held until it has.
    const term = signal ? AbortSignal.any([lock.signal, signal]) : lock.signal;
    try {
      yield {
        ...lock,
        get signal() {
          return lock.signal.aborted ? lock.signal : term;
        },
      };
    } finally {
      await lock.close();
    }
    // Lets another candidate take over.
    await pause(calls.env.clock, RETRY_MS, signal);
  }
}

function isPermanent(error: unknown): boolean {
  return (
    error instanceof RangeError ||
    !isRetryable(error) ||
    (error instanceof RequestError && error.reason.includes('Session TTL'))
  );
}

/** Acquires the key for the session, and ends the lease if the key is taken away. Destroys the session on failure. */
async function hold(
  calls: Calls,
  key: string,
  session: string,
  lease: Lease,
  options: LockOptions,
): Promise<Lock> {
  const { value = '', onError } = options;
  const { clock } = calls.env;
  const kv = createKvClient(calls);
  let mayHold = false;
  const lock = resource(() => {
    lease.end(new DOMException('the lock was released', 'AbortError'));
    const inTime = (request: (signal: AbortSignal) => Promise<unknown>) =>
      withTimeout(clock, lease.intervalMs, undefined, request);
    return releaseEventually(clock, lease.ttlMs, onError, async () => {
      // An explicit release spares the next holder the lock delay, so the session stays until it has succeeded.
      if (mayHold)
        await inTime((signal) => kv.put(key, value, { flags: LOCK_FLAGS, release: session, signal })).catch(
          (error: unknown) => (isRetryable(error) ? Promise.reject(error) : onError?.(error)),
        );
      mayHold = false;
      await inTime((signal) => createSessionClient(calls).destroy(session, { signal }));
    });
  });

  async function acquire(signal: AbortSignal): Promise<number> {
    for (let index = 0n; ;) {
      const read = { consistency: 'consistent', index, waitMs: lease.ttlMs, signal } as const;
      const response = await readEntries<KvEntry>(calls, prefixPath(key), {}, read);
      const [entry] = response.value;
      if (entry !== undefined && BigInt(entry.Flags) !== LOCK_FLAGS)
        throw new RangeError(`the key ${JSON.stringify(key)} exists and is not a lock`);
      // Unlike LockIndex, ModifyIndex keeps increasing when the key is deleted and created again.
      if (entry?.Session === session) return Number(entry.ModifyIndex);
      index = entry?.Session ? response.index : 0n;
      if (entry?.Session) continue;
      mayHold = true;
      mayHold = await kv.put(key, value, { flags: LOCK_FLAGS, acquire: session, signal });
      // The end of a lock delay wakes no blocking query.
      if (!mayHold) await pause(clock, RETRY_MS * calls.env.random.next(), signal);
    }
  }

  async function monitor(): Promise<never> {
    for await (const { value } of kv.watch(key, {
      consistency: 'consistent',
      waitMs: lease.ttlMs,
      signal: lease.signal,
    }))
      if (value?.Session !== session) break;
    throw new Error('the lock is lost: its key was released or deleted');
  }

  try {
    const fencingToken = await acquire(
      options.signal ? AbortSignal.any([options.signal, lease.signal]) : lease.signal,
    );
    lease.signal.throwIfAborted();
    monitor().catch((reason: unknown) => lease.end(reason));
    return {
      ...lock,
      fencingToken,
      session,
      get signal() {
        return lease.signal;
      },
    };
  } catch (error) {
    await lock.close();
    throw error;
  }
}

/**
 * Retries a release until it succeeds. Waits up to `patienceMs` for a slow registry, and not at all for one that is
 * down. Later attempts run in the background, and do not keep the process alive.
 */
async function releaseEventually(
  clock: Clock,
  patienceMs: number,
  onError: LockOptions['onError'],
  release: () => Promise<void>,
): Promise<void> {
  const startMs = clock.monotonicMs();
  const elapsedMs = () => clock.monotonicMs() - startMs;
  const attempt = () =>
    release().then(
      () => 'ended' as const,
      (error: unknown) => {
        onError?.(error);
        return isTimeout(error) ? 'slow' : isRetryable(error) ? 'down' : 'ended';
      },
    );
  let outcome = await attempt();
  while (outcome === 'slow' && elapsedMs() < patienceMs) outcome = await attempt();
  void (async () => {
    while (outcome !== 'ended' && elapsedMs() < RELEASE_FOR_MS) {
      await sleep(clock, RETRY_MS);
      outcome = await attempt();
    }
  })();
}

/**
 * The time for which a session cannot have expired. Invariant: it counts from when the last successful creation or
 * renewal was sent, and an ended lease never resumes.
 */
class Lease {
  readonly ttlMs: number;
  /** The time between renewals, which is also the timeout of a request that is retried. */
  readonly intervalMs: number;
  readonly #clock: Clock;
  readonly #ended = new AbortController();
  #remainingMs: () => number;
  #timer: Timer | undefined;

  constructor(clock: Clock, ttlMs: number) {
    this.#clock = clock;
    this.ttlMs = ttlMs;
    this.intervalMs = ttlMs / 4;
    this.#remainingMs = this.#startCountdown();
  }

  /** Checks the clock, because timers fire late after a pause of the process. */
  get signal(): AbortSignal {
    if (this.#remainingMs() <= 0) this.#expire();
    return this.#ended.signal;
  }

  end(reason: unknown): void {
    this.#timer?.cancel();
    this.#ended.abort(reason);
  }

  async keepAlive(sessions: SessionClient, id: string, onError: LockOptions['onError']): Promise<void> {
    const { intervalMs } = this;
    for (let delayMs = intervalMs; !this.signal.aborted;) {
      this.#timer?.cancel();
      this.#timer = this.#clock.setTimer(this.#remainingMs(), () => this.#expire());
      await pause(this.#clock, delayMs, this.signal);
      const countdown = this.#startCountdown();
      try {
        const session = await withTimeout(this.#clock, intervalMs, this.signal, (signal) =>
          sessions.renew(id, { signal }),
        );
        if (session === undefined) this.end(new Error('the lock is lost: its session has ended'));
        else this.#remainingMs = countdown;
        delayMs = intervalMs;
      } catch (error) {
        if (!this.signal.aborted) onError?.(error);
        delayMs = Math.min(intervalMs / 4, RETRY_MS);
      }
    }
  }

  /** Uses both clocks, because the monotonic one stops while the machine is suspended. */
  #startCountdown(): () => number {
    const clock = this.#clock;
    const [monotonicMs, wallMs] = [clock.monotonicMs(), clock.nowMs()];
    return () =>
      this.ttlMs * TRUSTED_SHARE - Math.max(clock.monotonicMs() - monotonicMs, clock.nowMs() - wallMs);
  }

  #expire(): void {
    this.end(new Error('the lock may be lost: its session was not renewed in time'));
  }
}
