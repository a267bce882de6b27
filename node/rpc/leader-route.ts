/** Keeps a client agent on a server through which it reaches the leader. */

import { type Env, pause, randomInt } from '../../shared/env.ts';
import { toConsulError } from '../../shared/errors.ts';
import type { ReadReply } from './backend.ts';
import { catalogNodeServices, statusLeader } from './endpoints.ts';
import { type RpcReply, type RpcRequest, requestOf } from './messages.ts';
import { mayRetry } from './rpc-errors.ts';
import type { ServerRotation } from './server-rotation.ts';

export interface LeaderRouteOptions {
  readonly env: Env;
  readonly servers: ServerRotation;
  readonly call: (address: string, request: RpcRequest, signal: AbortSignal) => Promise<RpcReply>;
  /** The time that a server needs to accept connections from all agents. It stretches every pause. */
  readonly backlogMs: () => number;
  /**
   * Called when the current server turns out to have a leader, so that requests can leave the other servers.
   *
   * @param isProbed whether a request has just reached the leader through it
   */
  readonly onConfirmed: (address: string, isProbed: boolean) => void;
}

// The timers of a search. One round, in a cluster too small for `backlogMs` to stretch it:
//
//   0            probe through the current server
//   SLOW_MS      probe through the standby
//   2 * SLOW_MS  probe through the other servers
//   ROUND_MS     give up, and start the next round after ROUND_PAUSE_MS
//
// If the watch starts the search, the current server gets no head start, so the first round's other probes are
// SLOW_MS earlier.

/** A request that takes longer starts a search. Also the delay between the probes of a round. */
export const SLOW_MS = 500;
/** A slower probe may have waited for an election, and then does not show that its server is the better one. */
const QUICK_PROBE_MS = 1000;
/** The current server is kept if it responds this soon after another. */
const GRACE_MS = 100;
/** Must exceed `2 * SLOW_MS + QUICK_PROBE_MS + GRACE_MS`, or a round could end before its last quick probe counts. */
const ROUND_MS = 3000;
const ROUND_PAUSE_MS = 250;
/**
 * How long requests wait to learn whether a newly chosen server has a leader. Exceeds `SLOW_MS + GRACE_MS`, so that
 * if it has none, the watch's search can find any other server first.
 */
const CONFIRMATION_MS = 1000;

// The timers of the watch. Its query returns as soon as the leader is lost, so a long wait does not delay a search.

const WATCH_WAIT_MS = 60_000;
/** The minimum interval between the watch's requests, which paces those that fail or return at once. */
const WATCH_INTERVAL_MS = 1000;

/** An agent with this many writes in `WRITE_PERIOD_MS` uses the leader. Few agents reach this rate. */
export const BUSY_WRITES = 100;
/** Independent of the other timers. */
const WRITE_PERIOD_MS = 5000;

const ANONYMOUS = { datacenter: '', token: '' } as const;
/** A cheap read that only the leader serves, and that needs no permission. */
const PROBE = requestOf('read', catalogNodeServices.name, { node: '', filter: '' }, ANONYMOUS);

/**
 * One blocking query learns when the current server loses its leader. That, or a slow request, starts a search, which
 * probes the leader through each server until one responds.
 *
 * Invariant: there is at most one watch and one search.
 */
export class LeaderRoute {
  readonly #options: LeaderRouteOptions;
  readonly #stop = new AbortController();
  #watch: { readonly address: string; readonly stop: AbortController } | undefined;
  #search: Promise<void> | undefined;
  #confirmation: PromiseWithResolvers<void> | undefined;
  /** The last leader contact of a server that has lost its leader. Undefined while the current one has a leader. */
  #lostSinceMs: number | undefined;
  /** The last server that named a leader while it reported having none. */
  #doubted: string | undefined;
  #writes = 0;
  #writePeriodEndMs = Number.NEGATIVE_INFINITY;

  constructor(options: LeaderRouteOptions) {
    this.#options = options;
  }

  /** The time since the last leader contact of a server that has reported losing its leader; otherwise 0. */
  get lostForMs(): number {
    return this.#lostSinceMs === undefined ? 0 : this.#options.env.clock.monotonicMs() - this.#lostSinceMs;
  }

  /** Call before each request. @returns a promise while a newly chosen server is being checked. It never rejects. */
  ready(): Promise<void> | undefined {
    // During a search no server is known to be better, so there is nothing to wait for.
    if (this.#watchCurrent() && this.#search === undefined && this.#confirmation === undefined) {
      const confirmation = Promise.withResolvers<void>();
      const timer = this.#options.env.clock.setTimer(CONFIRMATION_MS, () => this.#endConfirmation());
      void confirmation.promise.then(() => timer.cancel());
      this.#confirmation = confirmation;
    }
    return this.#confirmation?.promise;
  }

  /** Checks the route, because a request has taken `SLOW_MS` or found no leader. */
  suspect(): void {
    if (this.#options.servers.size > 1) void this.#find(SLOW_MS);
  }

  /** Moves to a random server if that reaches the leader, which spreads the load again after restarts. Never rejects. */
  async rebalance(): Promise<void> {
    const { env, servers } = this.#options;
    await this.#moveTo(servers.addresses()[randomInt(env.random, servers.size)]);
  }

  /** Call for each write. Moving to the leader saves a follower from forwarding them. */
  countWrite(): void {
    const nowMs = this.#options.env.clock.monotonicMs();
    if (nowMs >= this.#writePeriodEndMs)
      [this.#writes, this.#writePeriodEndMs] = [0, nowMs + WRITE_PERIOD_MS];
    if (++this.#writes === BUSY_WRITES) void this.#moveToLeader();
  }

  stop(): void {
    this.#stop.abort();
    this.#watch?.stop.abort();
    this.#endConfirmation();
  }

  async #moveToLeader(): Promise<void> {
    const { backlogMs, env } = this.#options;
    const { signal } = this.#stop;
    // After a restore, all agents may be busy at once.
    if (backlogMs() > 0) await pause(env.clock, backlogMs() * env.random.next(), signal, false);
    if (this.#watch === undefined || this.#search !== undefined) return;
    const status = await this.#leaderStatus(this.#watch.address, 0, signal);
    if (typeof status?.value === 'string') await this.#moveTo(status.value);
  }

  async #moveTo(address: string | undefined): Promise<void> {
    const { servers } = this.#options;
    const isOther = address !== undefined && servers.addresses().indexOf(address) > 0;
    if (!isOther || !(await this.#isUsable(address, this.#stop.signal))) return;
    servers.prefer(address);
    this.#watchCurrent();
  }

  /** @returns whether a new watch has started */
  #watchCurrent(): boolean {
    const { servers } = this.#options;
    const address = servers.size > 1 ? servers.current()?.address : undefined;
    if (address === this.#watch?.address || this.#stop.signal.aborted) return false;
    this.#watch?.stop.abort();
    this.#watch = address === undefined ? undefined : { address, stop: new AbortController() };
    if (this.#watch !== undefined) void this.#runWatch(this.#watch.address, this.#watch.stop.signal);
    return this.#watch !== undefined;
  }

  async #runWatch(address: string, signal: AbortSignal): Promise<void> {
    const { backlogMs, env } = this.#options;
    for (let minIndex = 0; !signal.aborted;) {
      const startMs = env.clock.monotonicMs();
      const { meta, value } = (await this.#leaderStatus(address, minIndex, signal)) ?? {};
      if (signal.aborted) return;
      if (meta?.knownLeader !== true) {
        if (meta !== undefined) this.#lostSinceMs ??= env.clock.monotonicMs() - meta.lastContactMs;
        if (value) this.#doubted = address;
        await this.#find(0);
      } else if (minIndex === 0) {
        this.#confirm(address, false);
        minIndex = 1;
        continue;
      }
      await pause(
        env.clock,
        startMs + WATCH_INTERVAL_MS + backlogMs() - env.clock.monotonicMs(),
        signal,
        false,
      );
    }
  }

  /** Blocks while the server has a leader, if `minIndex` is set. @returns undefined if the request fails */
  #leaderStatus(
    address: string,
    minIndex: number,
    signal: AbortSignal,
  ): Promise<ReadReply<unknown> | undefined> {
    const request = requestOf(
      'read',
      statusLeader.name,
      {},
      { ...ANONYMOUS, minIndex, waitMs: WATCH_WAIT_MS },
    );
    return this.#options.call(address, request, signal).then(
      (reply) => (reply.kind === 'read' ? reply.reply : undefined),
      () => undefined,
    );
  }

  /** @param headStartMs how long only the current server is probed */
  #find(headStartMs: number): Promise<void> {
    this.#search ??= this.#runSearch(headStartMs).finally(() => {
      this.#search = undefined;
    });
    return this.#search;
  }

  async #runSearch(firstHeadStartMs: number): Promise<void> {
    const { backlogMs, env, servers } = this.#options;
    const { signal } = this.#stop;
    for (let headStartMs = firstHeadStartMs; !signal.aborted; headStartMs = SLOW_MS) {
      const address = await this.#probeAll(headStartMs);
      if (address !== undefined) {
        servers.prefer(address);
        this.#watchCurrent();
        return this.#confirm(address, true);
      }
      await pause(env.clock, ROUND_PAUSE_MS + backlogMs() * env.random.next(), signal, false);
    }
  }

  /** @returns the server to use, or undefined if this round does not tell */
  async #probeAll(headStartMs: number): Promise<string | undefined> {
    const { backlogMs, env, servers } = this.#options;
    const { clock, random } = env;
    const round = new AbortController();
    const signal = AbortSignal.any([round.signal, this.#stop.signal]);
    const found = Promise.withResolvers<string | undefined>();
    const probes = servers.addresses().map(async (address, rank) => {
      // Only the standby has an open connection, and all agents may be searching at once.
      const dialDelayMs = rank > 1 ? SLOW_MS + (backlogMs() * (1 + random.next())) / 2 : 0;
      if (rank > 0) await pause(clock, headStartMs + dialDelayMs, signal, false);
      const startMs = clock.monotonicMs();
      if (signal.aborted || !(await this.#isUsable(address, signal))) return;
      const isQuick = clock.monotonicMs() - startMs < QUICK_PROBE_MS;
      if (rank > 0) await pause(clock, GRACE_MS, signal, false);
      found.resolve(rank === 0 || isQuick ? address : undefined);
    });
    void Promise.race([Promise.all(probes), pause(clock, ROUND_MS + backlogMs(), signal, false)]).then(() =>
      found.resolve(undefined),
    );
    const address = await found.promise;
    round.abort();
    return address;
  }

  /** A server that is behind still forwards to the leader, but reports that it has none. */
  async #isUsable(address: string, signal: AbortSignal): Promise<boolean> {
    if (!(await this.#reachesLeader(address, signal))) return false;
    if (address !== this.#doubted) return true;
    return (await this.#leaderStatus(address, 0, signal))?.meta.knownLeader === true;
  }

  #reachesLeader(address: string, signal: AbortSignal): Promise<boolean> {
    return this.#options.call(address, PROBE, signal).then(
      () => true,
      (thrown: unknown) => {
        const error = toConsulError(thrown);
        // Any other error ends the search, because no server would respond differently.
        return !signal.aborted && !mayRetry(error, 'read') && error.code !== 'rate-limited';
      },
    );
  }

  #confirm(address: string, isProbed: boolean): void {
    this.#lostSinceMs = undefined;
    this.#endConfirmation();
    this.#options.onConfirmed(address, isProbed);
  }

  #endConfirmation(): void {
    this.#confirmation?.resolve();
    this.#confirmation = undefined;
  }
}
