/** Sends HTTP requests to the healthy instances of a service. */

import type { Clock, Timer } from '../env.ts';
import type { HealthEntry } from '../model/catalog.ts';
import { Balancer } from './balancer.ts';
import { type Calls, createCalls, pathSegment } from './calls.ts';
import { createHealthClient, type HealthClient, type InstanceSelection } from './discovery.ts';
import { abortable, type Resource, requirePositive, withTimeout } from './resource.ts';

export interface ServiceInstance {
  readonly id: string;
  /** The origin, such as `http://10.0.0.5:8080`. */
  readonly url: string;
  readonly weight: number;
}

export interface ServiceOptions extends Omit<InstanceSelection, 'near'> {
  readonly datacenter?: string;
  /** Default: `http`. */
  readonly protocol?: 'http' | 'https';
  /** Maximum attempts per request. Default: 3. */
  readonly attempts?: number;
  /** How long each attempt waits for response headers. Default: 30 s. */
  readonly timeoutMs?: number;
  /** Sends the requests to instances. Default: the global `fetch`, not the client's. */
  readonly fetch?: typeof fetch;
}

/** `close()` stops the watch. Like an idle handle, a closed one resumes it on the next call. */
export interface ServiceClient extends Resource {
  /**
   * @param path starts with a slash, and may include a query
   * @throws Error if the service has no healthy instance, or the error of the last attempt
   */
  fetch(path: string, init?: RequestInit): Promise<Response>;
  /** The instances that the registry last reported as healthy. */
  instances(): Promise<readonly ServiceInstance[]>;
}

const MAX_POOLS = 1024;
/** An open blocking query keeps the process alive, so an unused watch stops after this time. */
const IDLE_MS = 5000;
/** How long a resumed watch delays requests before they use the last list. */
const REFRESH_MS = 1000;
/** Bounds the time for which a dead connection to the registry goes unnoticed. */
const WAIT_MS = 30_000;
/** RFC 9110, section 9.2.2. */
const IDEMPOTENT = /^(?:GET|HEAD|OPTIONS|PUT|DELETE)$/i;
const RETRIED_STATUSES = [502, 503, 504];

/** Returns `client.service`. Calls with equal arguments share a watch and its balancing state. */
export function createServiceClients(
  calls: Calls,
): (name: string, options?: ServiceOptions) => ServiceClient {
  const { clock, random } = calls.env;
  // The watch's backoff must not keep the process alive.
  const background: Clock = {
    nowMs: () => clock.nowMs(),
    monotonicMs: () => clock.monotonicMs(),
    setTimer: (delayMs, fire) => clock.setTimer(delayMs, fire),
  };
  const health = createHealthClient(createCalls(calls, { clock: background, random }));
  const pools = new Map<string, InstancePool>();
  return (name, { attempts = 3, timeoutMs = 30_000, fetch = globalThis.fetch, ...selection } = {}) => {
    requirePositive({ attempts, timeoutMs });
    const key = JSON.stringify([pathSegment(name), selection]);
    const pool = pools.get(key) ?? new InstancePool(health, clock, name, selection);
    if (!pools.has(key) && pools.size >= MAX_POOLS) pools.clear();
    pools.set(key, pool);
    const close = () => pool.close();
    return {
      fetch: (path, init = {}) => send(pool, clock, { attempts, timeoutMs, fetch }, path, init),
      instances: () => pool.instances(),
      close,
      [Symbol.asyncDispose]: close,
    };
  };
}

type RequestOptions = Required<Pick<ServiceOptions, 'attempts' | 'timeoutMs' | 'fetch'>>;
type PoolOptions = Omit<ServiceOptions, keyof RequestOptions>;

async function send(
  pool: InstancePool,
  clock: Clock,
  { attempts, timeoutMs, fetch }: RequestOptions,
  path: string,
  init: RequestInit,
): Promise<Response> {
  if (!path.startsWith('/')) throw new TypeError(`the path must begin with a slash: ${path}`);
  const { balancer } = pool;
  const isIdempotent = IDEMPOTENT.test(init.method ?? 'GET');
  // After a redirect, a refused connection no longer proves that the request was not processed.
  const redirect = init.redirect ?? (isIdempotent ? 'follow' : 'manual');
  const isStream = init.body instanceof ReadableStream || Symbol.asyncIterator in Object(init.body);
  await abortable(pool.instances(), init.signal);
  const tried: string[] = [];
  let origin = balancer.pick(clock.monotonicMs(), tried);
  if (origin === undefined)
    throw new Error(`service ${pool.name} has no healthy instance that the token can read`);
  for (;;) {
    const url: string = origin + path;
    const mayRetry: boolean = tried.push(origin) < attempts && !isStream;
    try {
      const response = await withTimeout(clock, timeoutMs, init.signal, (signal) =>
        fetch(url, { ...init, redirect, signal }),
      );
      balancer.report(clock.monotonicMs(), origin, response.status >= 500 ? 'server-error' : 'success');
      const next: string | false | undefined =
        mayRetry &&
        isIdempotent &&
        RETRIED_STATUSES.includes(response.status) &&
        balancer.pick(clock.monotonicMs(), tried);
      if (!next) return response;
      // The response is discarded, so an error in its body is irrelevant.
      response.body?.cancel().catch(() => undefined);
      origin = next;
    } catch (error) {
      init.signal?.throwIfAborted();
      // Throws for invalid arguments, which are not the instance's fault.
      if (!isStream) new Request(url, init);
      balancer.report(clock.monotonicMs(), origin, 'no-response');
      if (!mayRetry || !(isIdempotent || (redirect !== 'follow' && isUnsent(error)))) throw error;
      // The same instance may only have closed an idle connection.
      origin = balancer.pick(clock.monotonicMs(), tried) ?? origin;
    }
  }
}

/** Whether no connection was established. Always false on runtimes that do not expose the cause. */
function isUnsent(error: unknown): boolean {
  const { code, syscall, cause, errors } = Object(error);
  if (Array.isArray(errors)) return errors.every(isUnsent);
  return (
    syscall === 'connect' ||
    syscall === 'getaddrinfo' ||
    code === 'UND_ERR_CONNECT_TIMEOUT' ||
    (cause !== undefined && isUnsent(cause))
  );
}

/** Watches a service while it is in use. Invariant: at most one watch runs, and `#starting` belongs to it. */
class InstancePool {
  readonly name: string;
  readonly balancer = new Balancer();
  readonly #health: HealthClient;
  readonly #clock: Clock;
  readonly #options: PoolOptions;
  #instances: readonly ServiceInstance[] = [];
  #watch: AbortController | undefined;
  #starting: Promise<void> | undefined;
  #idle: Timer | undefined;

  constructor(health: HealthClient, clock: Clock, name: string, options: PoolOptions) {
    this.#health = health;
    this.#clock = clock;
    this.name = name;
    this.#options = options;
  }

  async instances(): Promise<readonly ServiceInstance[]> {
    this.#idle?.cancel();
    this.#idle = this.#clock.setTimer(IDLE_MS, () => void this.close());
    // An empty list is read again, so that an instance is usable as soon as its registration resolves.
    if (this.#watch === undefined || this.#instances.length === 0)
      this.#starting ??= this.#start().finally(() => {
        this.#starting = undefined;
      });
    await this.#starting;
    return this.#instances;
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
    this.#watch = new AbortController();
    const { signal } = this.#watch;
    const { protocol = 'http', ...selection } = this.#options;
    return new Promise((resolve, reject) => {
      const hasList = this.#instances.length > 0;
      if (hasList) this.#clock.setTimer(REFRESH_MS, resolve);
      const onRetry = hasList ? () => resolve() : reject;
      const follow = async () => {
        for await (const { value } of this.#health.watch(this.name, {
          ...selection,
          waitMs: WAIT_MS,
          signal,
          onRetry,
        })) {
          this.#instances = healthyInstances(value, protocol);
          this.balancer.update(this.#instances);
          resolve();
        }
      };
      follow().catch((error: unknown) => {
        // The error is permanent, such as a revoked token. The next call reads again and reports it.
        this.#instances = [];
        reject(error);
      });
    });
  }
}

/** The instances without a critical check, weighted as in DNS. */
function healthyInstances(entries: readonly HealthEntry[], protocol: string): ServiceInstance[] {
  return entries.flatMap(({ Node, Service, Checks }) => {
    const has = (status: string) => Checks.some(({ Status }) => Status === status);
    const weight = Service.Weights?.[has('warning') ? 'Warning' : 'Passing'] ?? 1;
    const host = Service.Address || Node.Address;
    const url = `${protocol}://${/^[^[]*:/.test(host) ? `[${host}]` : host}${Service.Port ? `:${Service.Port}` : ''}`;
    return has('critical') || weight === 0 || !URL.canParse(url) ? [] : [{ id: Service.ID, url, weight }];
  });
}
