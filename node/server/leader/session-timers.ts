/** Expires sessions that are not renewed. Runs only on the leader; a new leader resets every TTL. */

import { type Backoff, backoffMs } from '../../../shared/async/backoff.ts';
import type { Timer } from '../../../shared/env.ts';
import { logRetried } from '../../../shared/failure-log.ts';
import { DurationSyntaxError, NS_PER_MS, parseDurationNs } from '../../../shared/formats/durations.ts';
import type { Session } from '../../../shared/model/session.ts';
import { sessionGet } from '../../rpc/endpoints.ts';
import { sessionEnded } from '../endpoints/session.ts';
import { notLeader } from '../leadership.ts';
import type { LeaderContext } from './leader-context.ts';
import { INVALIDATE_TIME, startTiming } from './leader-metrics.ts';

/** A session lives at least this many TTLs after its last renewal: covers clock skew, slow networks, elections. */
const TTL_MULTIPLIER = 2;
const MAX_ATTEMPTS = 6;
const BACKOFF: Backoff = { initialMs: 10_000, maxMs: Number.POSITIVE_INFINITY };

/** Invariant: at most one timer per session; none after `stop`. */
export class SessionTimers {
  readonly #parts: LeaderContext;
  readonly #onExpired: () => void;
  readonly #timers = new Map<string, Timer>();
  /** The expiries that have been proposed, and cannot be withdrawn, by session ID. */
  readonly #expiries = new Map<string, Promise<unknown>>();
  #isStopped = false;

  /** @param onExpired called after a session expires, which may have deleted its keys */
  constructor(parts: LeaderContext, onExpired: () => void) {
    this.#parts = { ...parts, log: parts.log.named('session') };
    this.#onExpired = onExpired;
  }

  get size(): number {
    return this.#timers.size;
  }

  /** Starts or resets a session's timer. A session without a TTL never expires. */
  restart(session: Pick<Session, 'ID' | 'TTL'>): void {
    const lifeMs = lifetimeMs(session.TTL, this.#parts.sessionTtlMinMs);
    if (lifeMs === undefined || this.#isStopped) return;
    this.#set(session.ID, lifeMs, 0);
  }

  /**
   * Resets a session's timer, or waits for the outcome of its expiry if that has been proposed.
   *
   * @returns false if the session has expired
   * @throws ConsulError `not-leader` if the expiry failed. It may still commit, so the next leader must decide.
   */
  async renew(session: Pick<Session, 'ID' | 'TTL'>): Promise<boolean> {
    const expiry = this.#expiries.get(session.ID);
    if (expiry === undefined) this.restart(session);
    else await expiry.catch(() => Promise.reject(notLeader()));
    return expiry === undefined;
  }

  forget(id: string): void {
    this.#timers.get(id)?.cancel();
    this.#timers.delete(id);
  }

  forgetAll(): void {
    for (const timer of this.#timers.values()) timer.cancel();
    this.#timers.clear();
  }

  stop(): void {
    this.#isStopped = true;
    this.forgetAll();
  }

  #set(id: string, delayMs: number, attempt: number): void {
    this.#timers.get(id)?.cancel();
    this.#timers.set(
      id,
      this.#parts.env.clock.setTimer(delayMs, () => void this.#expire(id, attempt)),
    );
  }

  async #expire(id: string, attempt: number): Promise<void> {
    this.#timers.delete(id);
    const { env, log, propose, state } = this.#parts;
    try {
      // The session may already have been invalidated.
      if (state.read(sessionGet, { id }).length === 0) return;
      const ended = startTiming(this.#parts, INVALIDATE_TIME);
      const expiry = propose(sessionEnded({ id, nowMs: env.clock.nowMs() }));
      this.#expiries.set(id, expiry);
      await expiry;
      ended();
      this.#onExpired();
      log.debug('Session TTL expired', { session: id });
    } catch (error) {
      if (this.#isStopped || this.#timers.has(id)) return;
      logRetried(log, 'Invalidation failed', error);
      if (attempt + 1 < MAX_ATTEMPTS) this.#set(id, backoffMs(BACKOFF, attempt), attempt + 1);
      else log.error('maximum revoke attempts reached for session', { error: id });
    } finally {
      this.#expiries.delete(id);
    }
  }
}

/**
 * A session's lifetime without renewal, in milliseconds, or undefined if it never expires.
 *
 * @param ttl a Go duration string
 */
export function lifetimeMs(ttl: string, ttlMinMs: number): number | undefined {
  if (ttl === '') return undefined;
  const ms = durationMs(ttl);
  if (ms <= 0) return undefined;
  return TTL_MULTIPLIER * Math.max(ms, ttlMinMs);
}

/** An invalid TTL can come only from a restored snapshot, and is treated as no TTL. */
function durationMs(ttl: string): number {
  try {
    return parseDurationNs(ttl) / NS_PER_MS;
  } catch (error) {
    if (error instanceof DurationSyntaxError) return 0;
    throw error;
  }
}
