/** The HTTP/1.1 connections to one agent, and their keepalive. */

import { type buildConnector, Client, Pool } from 'undici';
import type { Clock } from '../../shared/env.ts';
import { KEEPALIVE_TIMEOUT_MS, Keepalive } from '../../shared/wire/keepalive.ts';
import { TRIPS_PER_HANDSHAKE } from './connect-times.ts';
import { PING } from './transport.ts';

export interface AgentConnectionsOptions {
  /** Connections per agent for short requests, ≥ 1. */
  readonly maxConnections: number;
  /** Connections per agent for blocking queries and streams, ≥ 1. */
  readonly maxBlockingQueries: number;
  /** See `ConnectTimes`. Default: 0. */
  readonly distanceMs?: (baseUrl: string) => number;
  /** Maximum size of the response headers. */
  readonly maxHeaderBytes: number;
  readonly connect: buildConnector.connector;
  readonly clock: Clock;
}

/** The kernel closes a single dead connection after 9 s of silence. Before Node.js 26.4, it sends ten probes. */
const TCP_KEEPALIVE = [4000, 1000, 5] as const;
/** Concurrent TLS handshakes per pool that need no evidence of the agent's capacity. */
const MIN_HANDSHAKES = 8;
/** Further ones start only if they can be expected to end within this time, which is half of the connect timeout. */
const HANDSHAKE_TARGET_MS = 1000;
/** Bounds the step on a long link, because other gateways and processes see the same idle agent. */
const MAX_WINDOW = 128;
const NO_RANGE: readonly [number, number] = [Number.POSITIVE_INFINITY, 0];
/** These count as responses, because an agent that is shutting down or at its connection limit still serves requests. */
const REFUSALS: readonly unknown[] = ['ECONNREFUSED', 'ECONNRESET', 'UND_ERR_SOCKET'];

/**
 * HTTP/1.1 cannot ping a connection that waits for a response. Pings therefore use a connection of their own, which shares
 * the fate of the others when a link, a firewall or the agent's host fails.
 */
export class AgentConnections {
  readonly short: Pool;
  /** A separate pool, so that blocking queries cannot starve short requests. */
  readonly waits: Pool;
  readonly #openClient: () => Client;
  readonly #pings: Client;
  readonly #keepalive: Keepalive;
  readonly #closed: () => void;
  #isClosed = false;

  /** @param closed called once, when the connections are dead, unused or destroyed */
  constructor(baseUrl: string, options: AgentConnectionsOptions, closed: () => void) {
    const connect: buildConnector.connector = (target, callback) =>
      options.connect(target, (...result) => {
        result[1]?.setKeepAlive(true, ...TCP_KEEPALIVE);
        callback(...result);
      });
    const settings: Client.Options = {
      pipelining: 1,
      headersTimeout: 0,
      bodyTimeout: 0,
      keepAliveTimeout: 30_000,
      maxHeaderSize: options.maxHeaderBytes,
      allowH2: false,
      connect,
    };
    const isLimited = baseUrl.startsWith('https:');
    const poolOf = (connections: number) =>
      new Pool(baseUrl, {
        ...settings,
        connections,
        connect: isLimited
          ? limitHandshakes(connect, options.clock, () => options.distanceMs?.(baseUrl) ?? 0)
          : connect,
      });
    this.short = poolOf(options.maxConnections);
    this.waits = poolOf(options.maxBlockingQueries);
    this.#openClient = () => new Client(baseUrl, settings);
    this.#pings = this.#openClient();
    this.#closed = closed;
    this.#keepalive = new Keepalive({
      clock: options.clock,
      timeoutMs: KEEPALIVE_TIMEOUT_MS,
      ping: () => void (this.#isUnused() ? this.destroy() : this.#ping()),
      overdue: () => void this.#compareWithNewConnection(options.clock),
      dead: () => void this.destroy(),
    });
    void this.#ping();
  }

  /** Closes each connection once it is idle. */
  drain(): void {
    // Closing a destroyed pool rejects.
    for (const pool of [this.short, this.waits]) pool.close().catch(() => undefined);
  }

  /** Fails the pending requests. */
  async destroy(): Promise<void> {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#keepalive.stop();
    this.#closed();
    const error = new Error('i/o timeout');
    await Promise.all([this.short, this.waits, this.#pings].map((each) => each.destroy(error)));
  }

  #isUnused(): boolean {
    return [this.short, this.waits].every(({ stats }) => stats.connected === 0 && stats.size === 0);
  }

  async #ping(): Promise<void> {
    if (this.#pings.stats.size === 0 && (await responds(this.#pings))) this.#keepalive.heard();
  }

  /** A busy agent is silent on a new connection too. */
  async #compareWithNewConnection(clock: Clock): Promise<void> {
    const client = this.#openClient();
    const limit = clock.setTimer(KEEPALIVE_TIMEOUT_MS, () => void client.destroy());
    if ((await responds(client)) && this.#keepalive.isOverdue && !this.#isClosed) this.#keepalive.probe();
    limit.cancel();
    await client.destroy();
  }
}

/**
 * Hundreds of simultaneous handshakes share the agent's CPU until all of them time out, and so do their retries. As in
 * TCP's slow start, a quick one makes room for two, so that a long link does not serialize them. The pool's size bounds
 * the queue. A failure also fails the queue, so that a dead agent costs one timeout.
 *
 * On a long link, each doubling would take a second. There the first handshakes open the window in one step.
 *
 * @param distanceMs the link's round trip, or 0 if it is short
 */
export function limitHandshakes(
  connect: buildConnector.connector,
  clock: Clock,
  distanceMs: () => number = () => 0,
): buildConnector.connector {
  const waiting: Parameters<buildConnector.connector>[] = [];
  let running = 0;
  /** The range of this burst's handshakes that did not wait, which includes the link's jitter. */
  let [minMs, maxMs] = NO_RANGE;
  /** How many may run without further evidence. */
  let window = MIN_HANDSHAKES;
  /** The completed handshakes in that range. */
  let measured = 0;
  const resize = (hasWaited: boolean, tookMs: number): void => {
    const linkMs = TRIPS_PER_HANDSHAKE * distanceMs();
    if (!hasWaited && ++measured === MIN_HANDSHAKES) window = windowOf(minMs, maxMs, linkMs);
    if (tookMs - linkMs > HANDSHAKE_TARGET_MS) window = MIN_HANDSHAKES;
  };
  const start = (hasWaited: boolean, ...[target, callback]: Parameters<buildConnector.connector>): void => {
    const startMs = clock.monotonicMs();
    const position = ++running;
    connect(target, (...result) => {
      running--;
      const [error] = result;
      if (error !== null) for (const [, fail] of waiting.splice(0)) fail(error, null);
      const tookMs = clock.monotonicMs() - startMs;
      if (error === null && !hasWaited) [minMs, maxMs] = [Math.min(minMs, tookMs), Math.max(maxMs, tookMs)];
      // A handshake that takes twice the middle of that range has waited in the agent's queue.
      const isQuick = tookMs < minMs + maxMs && (tookMs / position) * (running + 2) < HANDSHAKE_TARGET_MS;
      if (error === null) resize(hasWaited, tookMs);
      for (const next of waiting.splice(0, Math.max(isQuick ? 2 : 0, window - running))) start(true, ...next);
      if (running === 0) [minMs, maxMs, window, measured] = [...NO_RANGE, MIN_HANDSHAKES, 0];
      callback(...result);
    });
  };
  return (...attempt) =>
    running < window ? start(running >= MIN_HANDSHAKES, ...attempt) : void waiting.push(attempt);
}

/** What the fastest and the slowest of the first handshakes took beyond `linkMs` includes the agent's work for one and for all. */
function windowOf(minMs: number, maxMs: number, linkMs: number): number {
  // A handshake that beats its round trips shows that a lost packet has inflated them.
  if (linkMs === 0 || minMs < 0.9 * linkMs) return MIN_HANDSHAKES;
  const eachMs = Math.max(1, minMs - linkMs, (maxMs - linkMs) / MIN_HANDSHAKES);
  return Math.max(MIN_HANDSHAKES, Math.min(MAX_WINDOW, Math.floor(HANDSHAKE_TARGET_MS / eachMs)));
}

function responds(client: Client): Promise<boolean> {
  return client
    .request({ method: PING.method, path: PING.target })
    .then(({ body }) => body.dump())
    .then(
      () => true,
      ({ code }: NodeJS.ErrnoException) => REFUSALS.includes(code),
    );
}
