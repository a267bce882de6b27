/** Keeps the list of a service's healthy instances current while it is in use. */

import type { Clock, Timer } from '../env.ts';
import type { HealthEntry } from '../model/catalog.ts';
import { Balancer } from './balancer.ts';
import { type Calls, createCalls, errorReporter } from './calls.ts';
import { createHealthClient, type HealthClient } from './discovery.ts';
import { healthyInstances, type PoolOptions, type ServiceInstance } from './instances.ts';
import { withTimeout } from './resource.ts';
import { LIVE_WATCH } from './watch.ts';

/** An open blocking query keeps the process alive, so an unused watch stops after this time. */
const IDLE_MS = 5000;
/** How long a resumed watch delays requests before they use the last list. */
const REFRESH_MS = 1000;
/** Without a watch: how long a list is used, and the timeout of a refresh and the pause after a failed one. */
const MAX_AGE_MS = 1000;
const POLL_TIMEOUT_MS = 3000;

/** Invariant: `balancer` has the instances of `list`, which is the last that the registry reported. */
export abstract class InstancePool {
  readonly name: string;
  readonly balancer = new Balancer();
  protected readonly health: HealthClient;
  protected readonly clock: Clock;
  protected readonly selection: Omit<PoolOptions, 'protocol' | 'port'>;
  /** Receives the errors that callers do not see because the last list is used instead. */
  protected readonly onError: (error: unknown) => void;
  protected list: readonly ServiceInstance[] = [];
  readonly #options: PoolOptions;

  constructor(calls: Calls, name: string, options: PoolOptions) {
    const { clock, random } = calls.env;
    // The watch's backoff must not keep the process alive.
    const background: Clock = {
      nowMs: () => clock.nowMs(),
      monotonicMs: () => clock.monotonicMs(),
      setTimer: (delayMs, fire) => clock.setTimer(delayMs, fire),
    };
    const { protocol: _protocol, port: _port, ...selection } = options;
    const { defaults } = calls;
    const backoff = { ...LIVE_WATCH.backoff, ...defaults.backoff };
    this.health = createHealthClient(createCalls(calls, { clock: background, random }, { backoff }));
    this.clock = clock;
    this.name = name;
    this.selection = selection;
    this.onError = errorReporter(calls, `using the last known instances of ${name}`);
    this.#options = options;
  }

  abstract instances(): Promise<readonly ServiceInstance[]>;
  abstract close(): Promise<void>;

  protected update(entries: readonly HealthEntry[]): void {
    this.list = healthyInstances(entries, this.#options);
    this.balancer.update(this.list);
  }
}

export function createInstancePool(calls: Calls, name: string, options: PoolOptions): InstancePool {
  const isWorkers = globalThis.navigator?.userAgent === 'Cloudflare-Workers';
  return new (isWorkers ? PolledPool : WatchedPool)(calls, name, options);
}

/** Shares one blocking query. Invariant: at most one watch runs, and `#starting` belongs to it. */
class WatchedPool extends InstancePool {
  #watch: AbortController | undefined;
  #starting: Promise<void> | undefined;
  #idle: Timer | undefined;
  #usedAtMs = 0;

  async instances(): Promise<readonly ServiceInstance[]> {
    // A frozen process, such as a serverless function between requests, runs neither the timer nor the watch.
    const wasIdle = this.clock.nowMs() - this.#usedAtMs > IDLE_MS;
    this.#usedAtMs = this.clock.nowMs();
    this.#idle?.cancel();
    this.#idle = this.clock.setTimer(IDLE_MS, () => void this.close());
    // An empty list is read again, so that an instance is usable as soon as its registration resolves.
    if (this.#watch === undefined || wasIdle || this.list.length === 0)
      this.#starting ??= this.#start().finally(() => {
        this.#starting = undefined;
      });
    await this.#starting;
    return this.list;
  }

  async close(): Promise<void> {
    // The callers of `instances` receive this error.
    if (this.#starting !== undefined) await this.#starting.catch(() => undefined);
    this.#idle?.cancel();
    this.#watch?.abort();
    this.#watch = undefined;
  }

  /** Settles on the first response or error. */
  #start(): Promise<void> {
    this.#watch?.abort();
    const watch = new AbortController();
    this.#watch = watch;
    return new Promise((resolve, reject) => {
      if (this.list.length > 0) this.clock.setTimer(REFRESH_MS, resolve);
      const onRetry = (error: unknown) => {
        if (this.list.length === 0) return reject(error);
        resolve();
        this.onError(error);
      };
      const options = { ...this.selection, waitMs: LIVE_WATCH.waitMs, signal: watch.signal, onRetry };
      const follow = async () => {
        for await (const { value } of this.health.watch(this.name, options)) {
          this.update(value);
          resolve();
        }
      };
      follow().catch((error: unknown) => {
        // The watch does not retry this error, such as a revoked token, so a later call starts another.
        this.clock.setTimer(REFRESH_MS, () => {
          if (this.#watch === watch) this.#watch = undefined;
        });
        onRetry(error);
      });
    });
  }
}

/**
 * For Workers, where promises, timers and connections end with the request that created them. Each request
 * refreshes an expired list itself, and only plain values are shared.
 */
class PolledPool extends InstancePool {
  #readAtMs = Number.NEGATIVE_INFINITY;
  /** Set while the registry is failing. */
  #retryAtMs: number | undefined;

  async instances(): Promise<readonly ServiceInstance[]> {
    const startMs = this.clock.monotonicMs();
    const hasList = this.list.length > 0;
    if (hasList && startMs < (this.#retryAtMs ?? this.#readAtMs + MAX_AGE_MS)) return this.list;
    // During an outage, one request at a time waits for the registry.
    if (this.#retryAtMs !== undefined) this.#retryAtMs = startMs + POLL_TIMEOUT_MS;
    const read = (signal?: AbortSignal) => this.health.service(this.name, { ...this.selection, signal });
    try {
      const entries = await (hasList ? withTimeout(this.clock, POLL_TIMEOUT_MS, undefined, read) : read());
      if (startMs >= this.#readAtMs) this.update(entries);
      this.#readAtMs = Math.max(this.#readAtMs, startMs);
      this.#retryAtMs = undefined;
    } catch (error) {
      if (!hasList) throw error;
      this.#retryAtMs = this.clock.monotonicMs() + POLL_TIMEOUT_MS;
      this.onError(error);
    }
    return this.list;
  }

  async close(): Promise<void> {
    this.#readAtMs = Number.NEGATIVE_INFINITY;
  }
}
