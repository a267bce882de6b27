/** Decides when a client's held requests give way, because its other requests lack a connection. */

import { type Env, pause, type Timer } from '../env.ts';
import { isTimeout, RegistryUnavailableError } from './errors.ts';
import { classify, RequestError, type RequestInput, type Transport } from './transport.ts';

/** One attempt to hold a request. */
export interface Hold {
  /** How long another request may wait beside it. */
  readonly patienceMs: number;
  /** Whether its response has begun. */
  isOpen: boolean;
  release(): void;
}

/** The pauses after giving way repeatedly. The first ones are short, because a request can be slow for many reasons. */
const PAUSES_MS = [500, 5000, 30_000, 300_000, 1_800_000] as const;
/** A full proxy starts at this index, because an early return would fail other clients' requests. */
const FULL_PROXY_STEP = 3;
/** The pauses start over after this long without trouble. */
const FORGET_MS = 600_000;
/** Lets pending I/O arrive before a decision: a response after an event-loop stall, or the end of a dead server's streams. */
const SETTLE_MS = 100;

/** Shared by all registrations of a client. */
export interface Congestion {
  readonly holds: { add(hold: Hold): void; delete(hold: Hold): void };
  /** How long to wait before holding a request, ≥ 0. */
  readonly pauseMs: number;
  observing(transport: Transport): Transport;
}

/** Keeps the class out of the declarations, where its private fields would fail TypeScript 5's default target. */
export function createCongestion(env: Env): Congestion {
  return new CongestionTracker(env);
}

/** Invariant: no request is held before `#resumeMs`. */
class CongestionTracker implements Congestion {
  readonly holds = new Set<Hold>();
  readonly #env: Env;
  #resumeMs = Number.NEGATIVE_INFINITY;
  /** The index of the next pause. */
  #step = 0;
  #sent = 0;
  /** The highest serial number of a request that has succeeded. */
  #succeeded = 0;
  #succeededMs = Number.NEGATIVE_INFINITY;

  constructor(env: Env) {
    this.#env = env;
  }

  get pauseMs(): number {
    return Math.max(0, this.#resumeMs - this.#env.clock.monotonicMs());
  }

  /** Blocking queries and streams are slow by design. If they lack a connection, so does the next heartbeat. */
  observing({ send, stream }: Transport): Transport {
    return { stream, send: (input) => (isBlocking(input) ? send(input) : this.#observe(send(input))) };
  }

  async #observe<T>(response: Promise<T>): Promise<T> {
    const [oldest] = this.holds;
    const serial = ++this.#sent;
    const timer = oldest && this.#giveWayIfStuck(serial, oldest.patienceMs);
    try {
      const result = await response;
      this.#succeeded = Math.max(this.#succeeded, serial);
      this.#succeededMs = this.#env.clock.monotonicMs();
      return result;
    } catch (error) {
      if (isProxyErrorPage(error)) this.#giveWay(FULL_PROXY_STEP);
      else if (this.holds.size > 0 && isPathFailure(error)) void this.#failed(error);
      throw error;
    } finally {
      timer?.cancel();
    }
  }

  /** A request is not stuck in a queue if a later one has overtaken it, or while earlier ones keep succeeding. */
  #giveWayIfStuck(serial: number, patienceMs: number): Timer {
    const { clock } = this.#env;
    const settle = () => {
      timer = clock.setTimer(SETTLE_MS, decide);
    };
    const decide = () => {
      if (this.#succeeded > serial) return;
      if (clock.monotonicMs() - this.#succeededMs >= patienceMs && [...this.holds].some(isOpen))
        this.#giveWay(0);
      else timer = clock.setTimer(patienceMs, settle);
    };
    let timer = clock.setTimer(patienceMs, settle);
    return { cancel: () => timer.cancel() };
  }

  async #failed(error: unknown): Promise<void> {
    const beside = [...this.holds];
    await pause(this.#env.clock, SETTLE_MS, undefined, false);
    if (beside.some(isOpen)) this.#giveWay(isProxyFull(error) ? FULL_PROXY_STEP : 0);
    // An unanswered attempt may be waiting for the address that the transport has just left.
    for (const hold of beside) hold.release();
  }

  #giveWay(minStep: number): void {
    if (this.pauseMs > 0) return;
    const { clock, random } = this.#env;
    const nowMs = clock.monotonicMs();
    const step = Math.max(minStep, nowMs - this.#resumeMs < FORGET_MS ? this.#step : 0);
    this.#step = step + 1;
    this.#resumeMs = nowMs + (PAUSES_MS[step] ?? Math.max(...PAUSES_MS)) * (0.8 + 0.4 * random.next());
    for (const hold of this.holds) hold.release();
  }
}

/** A proxy or agent without a free connection closes the client's, or responds with an error. */
export function isProxyFull(error: unknown): boolean {
  if (classify(error) === 'connection-limit') return true;
  return error instanceof RegistryUnavailableError
    ? ['UND_ERR_SOCKET', 'ECONNRESET', 'EPIPE'].includes(Object(error.cause).code)
    : isProxyErrorPage(error);
}

/** The registry's own errors are plain text, and a proxy reports an unavailable registry with another status. */
export function isProxyErrorPage(error: unknown): boolean {
  return error instanceof RequestError && error.status === 500 && /<html/i.test(error.reason);
}

function isOpen(hold: Hold): boolean {
  return hold.isOpen;
}

function isPathFailure(error: unknown): boolean {
  return error instanceof RequestError
    ? [502, 503, 504].includes(error.status)
    : error instanceof RegistryUnavailableError || isTimeout(error);
}

function isBlocking({ options, query }: RequestInput): boolean {
  return Boolean(options?.index || query?.index || query?.hash);
}
