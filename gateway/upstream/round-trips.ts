/** Measures how far away the agents are, so that time limits meant for a local network do not take distance for failure. */

import type { Clock } from '../../shared/env.ts';
import type { UpstreamResponse } from '../http/message.ts';
import type { PoolNode } from './node-pool.ts';
import type { Get } from './pool-listing.ts';

/** Below this, the limits for a local network suffice. */
const MIN_DISTANCE_MS = 100;
/** Bounds how much a slow agent can delay the detection of its failure. */
export const MAX_DISTANCE_MS = 1000;
/** The minimum of these ignores pauses, bursts and new connections, and follows a longer link within seconds. */
const SAMPLES = 4;
/** A request on a new connection: TCP, TLS and the request itself. */
const TRIPS_PER_REQUEST = 3;

/** While no agent has ever responded, one request per this time gets the limit for the longest link. */
const TRIAL_INTERVAL_MS = 60_000;

/** The part of a round trip by which time limits are extended: none on a local network, and at most a second. */
export function distanceOf(roundTripMs: number): number {
  return roundTripMs < MIN_DISTANCE_MS ? 0 : Math.min(roundTripMs, MAX_DISTANCE_MS);
}

const heldMs = new WeakMap<UpstreamResponse, number>();

/** Keeps the time for which the gateway has held back a response out of its round trip. */
export function noteHeld(response: UpstreamResponse, ms: number): void {
  heldMs.set(response, ms);
}

/**
 * Times the gateway's own requests. Unlike the time to connect, that includes proxies and the link behind a client agent.
 * It holds only plain values, so the requests of a Worker can share it.
 */
export class RoundTrips {
  readonly #clock: Pick<Clock, 'monotonicMs'>;
  readonly #samples = new WeakMap<PoolNode, readonly number[]>();
  /** The agent that last responded to a poll, which is normally the leader. */
  #polled: PoolNode | undefined;
  #hasTimedOut = false;
  #trialMs = Number.NEGATIVE_INFINITY;

  constructor(clock: Pick<Clock, 'monotonicMs'>) {
    this.#clock = clock;
  }

  /** Until an agent has responded, a distant cluster looks like a silent one. */
  get isKnown(): boolean {
    return this.#polled !== undefined;
  }

  /** See `distanceOf`. The last polled agent stands in for one that is not given, or has never responded. */
  distanceMs(node?: PoolNode): number {
    const samples = (node && this.#samples.get(node)) ?? (this.#polled && this.#samples.get(this.#polled));
    return samples === undefined ? 0 : distanceOf(Math.min(...samples));
  }

  /** The extra time allowed for one request. */
  allowanceMs(node?: PoolNode): number {
    return TRIPS_PER_REQUEST * this.distanceMs(node);
  }

  /** The extra timeout of the next own request. With `fetch`, that includes opening a connection. */
  takeTimeoutAllowanceMs(): number {
    const nowMs = this.#clock.monotonicMs();
    if (this.isKnown || !this.#hasTimedOut || nowMs - this.#trialMs < TRIAL_INTERVAL_MS)
      return this.allowanceMs();
    this.#trialMs = nowMs;
    return TRIPS_PER_REQUEST * MAX_DISTANCE_MS;
  }

  noteTimeout(): void {
    this.#hasTimedOut = true;
  }

  /** Wraps `get` to time the agent's responses, including those of abandoned requests. */
  timing(node: PoolNode, get: Get, purpose: 'poll' | 'probe'): Get {
    return async (url, target) => {
      const startMs = this.#clock.monotonicMs();
      const response = await get(url, target);
      // An error may have waited for a leader, or come from a proxy.
      if (url !== node.url || response.status >= 500) return response;
      const earlier = this.#samples.get(node)?.slice(1 - SAMPLES) ?? [];
      const tookMs = this.#clock.monotonicMs() - startMs - (heldMs.get(response) ?? 0);
      this.#samples.set(node, [...earlier, tookMs]);
      if (purpose === 'poll' || this.#polled === undefined) this.#polled = node;
      return response;
    };
  }
}
