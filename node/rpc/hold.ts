/**
 * The RPC hold timeout, which limits how long a request is retried. Time spent in a healthy blocking query
 * does not count.
 */

import type { Env } from '../../shared/env.ts';
import { type ConsulError, type ErrorCode, noClusterLeader } from '../../shared/errors.ts';
import { mayRetry, type RetryKind, wasInterrupted } from './rpc-errors.ts';

/** Consul's rpc_hold_timeout. */
export const DEFAULT_HOLD_MS = 7000;
/** One pause between attempts is at most this fraction of the hold time. */
const PAUSE_FRACTION = 16;
/** Failures that end a request without reaching the state machine, so they say nothing about earlier attempts. */
const UNDELIVERED: readonly ErrorCode[] = [
  'no-servers',
  'no-path-to-datacenter',
  'rate-limited',
  'permission-denied',
];

/**
 * Invariant: `#failingSinceMs` is when the current run of failures began; for a blocking query, the first failure
 * begins a run, as does an attempt that lasted longer than the hold time (its server died after a while).
 */
export class Hold {
  readonly #env: Env;
  readonly #holdMs: number;
  readonly #isBlocking: boolean;
  #failingSinceMs: number;
  #attemptAtMs: number;
  #hasFailed = false;
  /** The failure of an attempt that may have been applied, which no later "not applied" error may hide. */
  #interruption: ConsulError | undefined;

  /** @param isBlocking whether an attempt may legitimately exceed the hold timeout */
  constructor(env: Env, holdMs: number, isBlocking = false) {
    this.#env = env;
    this.#holdMs = holdMs;
    this.#isBlocking = isBlocking;
    this.#failingSinceMs = env.clock.monotonicMs();
    this.#attemptAtMs = this.#failingSinceMs;
  }

  /** Returns a random pause before the next attempt, ≥ 1. */
  pauseMs(): number {
    return 1 + (this.#env.random.next() * this.#holdMs) / PAUSE_FRACTION;
  }

  /** The time until a failure is no longer retried, ≥ 1. */
  leftMs(): number {
    return Math.max(1, this.#failingSinceMs + this.#holdMs - this.#env.clock.monotonicMs());
  }

  beginAttempt(): void {
    this.#attemptAtMs = this.#env.clock.monotonicMs();
  }

  /** The error for the caller of a request that ends with this failure. */
  reported(failure: ConsulError): ConsulError {
    return UNDELIVERED.includes(failure.code) ? (this.#interruption ?? failure) : failure;
  }

  /**
   * Returns if another attempt is allowed.
   *
   * @throws the error for the caller if the failure is not retryable or the timeout has expired
   */
  checkRetry(failure: ConsulError, kind: RetryKind): void {
    if (!mayRetry(failure, kind)) throw this.reported(failure);
    if (kind === 'keyed-write' && wasInterrupted(failure)) this.#interruption ??= failure;
    const nowMs = this.#env.clock.monotonicMs();
    const isFirstFailure = !this.#hasFailed;
    const wasHealthy = isFirstFailure || nowMs - this.#attemptAtMs >= this.#holdMs;
    this.#hasFailed = true;
    if (this.#isBlocking && wasHealthy) this.#failingSinceMs = nowMs;
    if (nowMs - this.#failingSinceMs < this.#holdMs) return;
    // Keepalive takes longer than the hold timeout to detect a hung server, and the next one has not been tried.
    if (isFirstFailure && wasInterrupted(failure)) return;
    if (this.#interruption !== undefined) throw this.#interruption;
    throw failure.code === 'not-leader' || failure.code === 'no-leader' ? noClusterLeader() : failure;
  }
}
