/**
 * Keeps pending reads from using up the browser's six connections. Without a leader, agents hold a default read for 7 s
 * and gateways for 30 s, which would leave no connection for the probe that detects it.
 */

import type { Clock } from '../../../shared/env.ts';
import { ApiError, type ApiRequest, type ApiResponse, type CallApi, NO_LEADER } from '../api.ts';

/** Beside two blocking queries, this leaves one connection for the probe and for writes. */
const MAX_READS = 3;
/** A probe that takes longer may be waiting for a connection. */
const STARVED_MS = 700;
/** How long a read that must be current waits for an election. */
const ELECTION_MS = 30_000;
/** No write or export is based on these reads. */
const DISPLAY_ONLY = /^\/v1\/(?:history|health\/|internal\/ui\/)/;

export interface ReadGateOptions {
  readonly call: CallApi;
  readonly clock: Clock;
  /** Whether other windows use the same connections. */
  readonly isShared: () => boolean;
  /** Called when the probe finds that the leader is gone or back. */
  readonly onLeaderChange: () => void;
}

interface Attempt {
  /** Aborting it makes the read start over. */
  readonly controller: AbortController;
  readonly isBlocking: boolean;
  readonly isFirst: boolean;
}

/**
 * The leader probe selects the state:
 *
 * - Normal: reads are sent, up to the limit.
 * - No leader (`!#hasLeader`): depending on its `withoutLeader`, a read is sent as stale, waits for an election or fails.
 * - Probe starved (`#isProbeStarved`, with or without a leader): other windows may be using all connections, so every
 *   read waits until a probe gets a response.
 *
 * Invariant: at most `MAX_READS` of `#sent` are not blocking. The end of a read or probe wakes `#waiting`.
 */
export class ReadGate {
  readonly #options: ReadGateOptions;
  readonly #sent = new Set<Attempt>();
  readonly #waiting = new Set<() => void>();
  #hasLeader = true;
  #isProbeStarved = false;

  constructor(options: ReadGateOptions) {
    this.#options = options;
  }

  readonly call: CallApi = (request) => {
    if (request.isProbe) return this.#probe(request);
    return (request.method ?? 'GET') === 'GET' ? this.#read(request) : this.#options.call(request);
  };

  async #probe(request: ApiRequest): Promise<ApiResponse> {
    const { call, clock, isShared, onLeaderChange } = this.#options;
    const timer = clock.setTimer(STARVED_MS, () => {
      this.#isProbeStarved = isShared();
      // Only first attempts are aborted, so that a read still completes on a slow link.
      if (isShared()) for (const { controller, isFirst } of this.#sent) if (isFirst) controller.abort();
    });
    let isStarved = false;
    try {
      const response = await call(request);
      const hasLeader = response.text.trim() !== '""';
      if (hasLeader === this.#hasLeader) return response;
      this.#hasLeader = hasLeader;
      if (!hasLeader) for (const { controller } of this.#sent) controller.abort();
      onLeaderChange();
      return response;
    } catch (error) {
      // Each window holds its reads until a probe gets through, or they would starve the probes of the others.
      isStarved = isShared() && error instanceof ApiError && error.status === 0;
      if (isStarved) for (const { controller } of this.#sent) controller.abort();
      throw error;
    } finally {
      timer.cancel();
      this.#isProbeStarved = isStarved;
      this.#wake();
    }
  }

  async #read(request: ApiRequest): Promise<ApiResponse> {
    const { call, clock } = this.#options;
    const { path, withoutLeader = DISPLAY_ONLY.test(path) ? 'stale' : 'wait' } = request;
    const deadlineMs = clock.monotonicMs() + (withoutLeader === 'wait' ? ELECTION_MS : 0);
    for (let isFirst = true; ;) {
      request.signal?.throwIfAborted();
      // A blocking query that started over would be overdue before its wait time ends.
      const query = isFirst ? { ...request.query } : { ...request.query, index: undefined, wait: undefined };
      const isBlocking = query.index !== undefined;
      const lacksLeader = !this.#hasLeader && withoutLeader !== 'stale';
      if (lacksLeader && clock.monotonicMs() >= deadlineMs) throw new ApiError(500, NO_LEADER);
      const isFull = !isBlocking && [...this.#sent].filter((each) => !each.isBlocking).length >= MAX_READS;
      if (lacksLeader || isFull || this.#isProbeStarved) {
        await new Promise<void>((resolve) => this.#waiting.add(resolve));
        continue;
      }
      const attempt = { controller: new AbortController(), isBlocking, isFirst };
      const { signal } = attempt.controller;
      const abort = () => attempt.controller.abort();
      const release = () => this.#sent.delete(attempt) && this.#wake();
      this.#sent.add(attempt);
      request.signal?.addEventListener('abort', abort);
      // A request that waits for a new sign-in does not end when it is aborted.
      signal.addEventListener('abort', release);
      try {
        return await call({
          ...request,
          signal,
          query: this.#hasLeader ? query : { ...query, stale: true },
        });
      } catch (error) {
        if (!signal.aborted) throw error;
        isFirst = false;
      } finally {
        request.signal?.removeEventListener('abort', abort);
        release();
      }
    }
  }

  #wake(): void {
    for (const resolve of this.#waiting) resolve();
    this.#waiting.clear();
  }
}
