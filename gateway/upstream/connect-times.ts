/** Times TCP connections to the agents, and extends the time to open a connection on a long link. */

import type { Socket } from 'node:net';
import type { buildConnector } from 'undici';
import type { Clock, Timer } from '../../shared/env.ts';
import { distanceOf } from './round-trips.ts';

/** After this time, a slower connection replaces the fastest, because the link may have changed. */
const MAX_AGE_MS = 10_000;
const MAX_ORIGINS = 4096;
/** An agent that has accepted the connection is busy rather than gone. */
const TLS_GRACE_MS = 500;
/** TCP and TLS 1.3. */
export const TRIPS_PER_HANDSHAKE = 2;

/** The agent's kernel completes a TCP connection, however busy the agent is. Through a proxy, this measures only the first hop. */
export class ConnectTimes {
  readonly #clock: Clock;
  readonly #fastest = new Map<string, { readonly tookMs: number; readonly atMs: number }>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** See `distanceOf`. It is 0 before the first connection. */
  readonly distanceMs = (baseUrl: string): number =>
    distanceOf(this.#fastest.get(new URL(baseUrl).origin)?.tookMs ?? 0);

  /** @param connect must return its socket, as those of `buildConnector` do, and needs no timeout of its own */
  limiting(connect: buildConnector.connector, timeoutMs: number): buildConnector.connector {
    return (target, callback) => {
      const origin = `${target.protocol}//${target.host}`;
      let startMs = this.#clock.monotonicMs();
      const socket = connect(target, (...result) => {
        limit.cancel();
        callback(...result);
      }) as unknown as Socket;
      socket.once('lookup', () => {
        startMs = this.#clock.monotonicMs();
      });
      socket.once('connect', () => this.#record(origin, this.#clock.monotonicMs() - startMs));
      const limit = setExtendedTimer(
        this.#clock,
        timeoutMs,
        () => (socket.connecting ? 0 : TLS_GRACE_MS + TRIPS_PER_HANDSHAKE * this.distanceMs(origin)),
        () => socket.destroy(connectTimeout(target.host, timeoutMs)),
      );
    };
  }

  #record(origin: string, tookMs: number): void {
    const atMs = this.#clock.monotonicMs();
    const known = this.#fastest.get(origin);
    if (known !== undefined && known.tookMs < tookMs && atMs - known.atMs < MAX_AGE_MS) return;
    if (this.#fastest.size >= MAX_ORIGINS) this.#fastest.clear();
    this.#fastest.set(origin, { tookMs, atMs });
  }
}

/**
 * Fires after `delayMs` plus `extraMs`, which is read only then, because the first connection measures the link. The
 * second timer also lets a process that has stalled read its sockets first.
 */
export function setExtendedTimer(
  clock: Clock,
  delayMs: number,
  extraMs: () => number,
  fire: () => void,
): Timer {
  let timer = clock.setTimer(delayMs, () => {
    timer = clock.setTimer(extraMs(), fire);
  });
  return { cancel: () => timer.cancel() };
}

/** Worded like undici's. */
function connectTimeout(address: string | undefined, timeoutMs: number): Error {
  const error = new Error(`Connect Timeout Error (attempted address: ${address}, timeout: ${timeoutMs}ms)`);
  return Object.assign(error, { code: 'UND_ERR_CONNECT_TIMEOUT' });
}
