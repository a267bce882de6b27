/** `client.service` and `client.fetch`: HTTP requests to the healthy instances of a service. */

import { parseZoneLabels, zoneLabels } from '../dns/question-name.ts';
import { type Route, sendBalanced } from './balanced-request.ts';
import { type Calls, errorReporter, pathSegment } from './calls.ts';
import { createHealthClient, type InstanceSelection } from './discovery.ts';
import { plainInit, urlOf } from './fetch-arguments.ts';
import { createInstancePool, type InstancePool } from './instance-pool.ts';
import { healthyInstances, type PoolOptions, type ServiceInstance } from './instances.ts';
import { type Resource, requirePositive } from './resource.ts';
import { LIVE_WATCH, type WatchOptions } from './watch.ts';

export interface ServiceOptions extends Omit<InstanceSelection, 'near'> {
  readonly datacenter?: string;
  /** Default: `http`. */
  readonly protocol?: 'http' | 'https';
  /** The name of one of the instance's `Ports`, or a number that replaces its port. Default: its `Port`. */
  readonly port?: string | number;
  /** Maximum attempts per request. Default: 3. */
  readonly attempts?: number;
  /** How long each attempt waits for response headers, or for a streamed body to advance. Default: 30 s. */
  readonly timeoutMs?: number;
  /** Sends the requests to instances. Default: the client's `instanceFetch` or the global `fetch`, never the client's `fetch`. */
  readonly fetch?: typeof fetch;
}

/**
 * The handle that `client.service` returns. `close()` stops the watch. Like an idle handle, a closed one resumes it on the next call.
 *
 * @example
 * const listOrders = (orders: ServiceClient) => orders.fetch('/orders?open');
 * for await (const instances of client.service('db').watch()) pool.setHosts(instances.map((each) => each.address));
 */
export interface ServiceClient extends Resource {
  /**
   * @param path starts with a slash, and may include a query
   * @param init can be a `Request`, whose URL is ignored
   * @throws NoHealthyInstanceError, InstanceUnavailableError, or the registry's error if no list is known
   */
  fetch(path: string, init?: RequestInit): Promise<Response>;
  /** The instances that the registry last reported as healthy. */
  instances(): Promise<readonly ServiceInstance[]>;
  /** Yields the healthy instances now and whenever they differ, until the loop is left or `signal` aborts. */
  watch(options?: WatchOptions): AsyncGenerator<readonly ServiceInstance[], void, void>;
}

export interface ServiceSettings {
  /** The DNS domain of service names. */
  readonly domain: string;
  /** Default options by service name. */
  readonly services: Readonly<Record<string, ServiceOptions>>;
  /** The platform's `fetch`. */
  readonly fetch: typeof fetch;
  readonly instanceFetch?: typeof fetch | undefined;
}

const MAX_POOLS = 1024;
const MAX_PORT = 65_535;

/** Calls with equal arguments share a watch and its balancing state. */
export function createServiceClients(
  calls: Calls,
  settings: ServiceSettings,
): { service(name: string, options?: ServiceOptions): ServiceClient; fetch: typeof globalThis.fetch } {
  const { clock } = calls.env;
  const zone = zoneLabels(settings.domain).join('.');
  if (zone === '') throw new RangeError('domain must not be empty');
  const defaults = new Map(Object.entries(settings.services).map(([name, own]) => [name.toLowerCase(), own]));
  const pools = new Map<string, InstancePool>();
  /**
   * The arguments of each response, by its body, which can outlive it. Node.js stops forwarding an abort once a
   * `Request` or the signal of `AbortSignal.timeout` is garbage-collected.
   */
  const retained = new WeakMap<object, unknown>();

  function routeTo(name: string, options: ServiceOptions): Route & { readonly selection: PoolOptions } {
    const { attempts = 3, timeoutMs = 30_000, fetch: own, ...selection } = options;
    const fetch = own ?? settings.instanceFetch ?? settings.fetch;
    const outside = own === undefined && settings.instanceFetch !== undefined ? settings.fetch : undefined;
    requirePositive({ attempts, timeoutMs });
    const { port = '' } = selection;
    if (typeof port !== 'string' && !(Number.isInteger(port) && port > 0 && port <= MAX_PORT))
      throw new RangeError(`port must be a name or a number from 1 to ${MAX_PORT}, not ${port}`);
    const key = JSON.stringify([pathSegment(name), selection]);
    const pool = pools.get(key) ?? createInstancePool(calls, name, selection);
    if (!pools.has(key) && pools.size >= MAX_POOLS) pools.clear();
    pools.set(key, pool);
    return { pool, selection, clock, attempts, timeoutMs, fetch, outside, routeOf };
  }

  function routeOf(url: URL): Route | undefined {
    const target = targetOf(url, zone, defaults);
    if (target === undefined) return undefined;
    if (url.username || url.password) throw new TypeError('a URL must not include credentials');
    return routeTo(...target);
  }

  function service(name: string, options: ServiceOptions = {}): ServiceClient {
    const route = routeTo(name, { ...defaults.get(name.toLowerCase()), ...options });
    const close = () => route.pool.close();
    return {
      async fetch(path, init) {
        if (typeof path !== 'string')
          throw new TypeError('expected a path; client.fetch takes URLs and requests');
        if (!path.startsWith('/')) throw new TypeError(`the path must begin with a slash: ${path}`);
        const response = await sendBalanced(route, path, await plainInit(clock, path, init));
        retained.set(response.body ?? response, init);
        return response;
      },
      instances: () => route.pool.instances(),
      watch: (watching) => watchInstances(calls, name, route.selection, watching),
      close,
      [Symbol.asyncDispose]: close,
    };
  }

  async function fetch(input: string | URL | Request, init?: RequestInit): Promise<Response> {
    const url = URL.canParse(urlOf(input)) ? new URL(urlOf(input)) : undefined;
    const route = url && routeOf(url);
    if (url === undefined || route === undefined) return settings.fetch(input, init);
    const { redirect = 'follow', ...plain } = await plainInit(clock, input, init);
    const response = await sendBalanced(route, url.pathname + url.search, { ...plain, redirect }, url.origin);
    retained.set(response.body ?? response, [input, init]);
    return response;
  }

  return { service, fetch };
}

/** Reads a host name as the DNS interface does. @returns undefined unless it names a service */
function targetOf(
  url: URL,
  zone: string,
  defaults: ReadonlyMap<string, ServiceOptions>,
): [name: string, options: ServiceOptions] | undefined {
  const host = url.hostname.replace(/\.$/, '');
  if (!/^https?:$/.test(url.protocol) || !host.endsWith(`.${zone}`)) return undefined;
  const target = parseZoneLabels(host.slice(0, -zone.length - 1).split('.'), 0, '');
  if (target.kind !== 'service' || target.lookup.kind !== 'service') return undefined;
  const { service, tag, datacenter } = target.lookup;
  const port = url.port === '' ? target.port : Number(url.port);
  const options = defaults.get(service);
  return [
    service,
    {
      ...options,
      // An http URL does not downgrade a service that is configured for HTTPS.
      ...(url.protocol === 'https:' && { protocol: 'https' }),
      ...(tag !== undefined && { tags: [...(options?.tags ?? []), tag] }),
      ...(datacenter !== '' && { datacenter }),
      ...(port !== undefined && { port }),
    },
  ];
}

async function* watchInstances(
  calls: Calls,
  name: string,
  pool: PoolOptions,
  options: WatchOptions = {},
): AsyncGenerator<readonly ServiceInstance[], void, void> {
  const { protocol: _protocol, port: _port, ...selection } = pool;
  const backoff = { ...LIVE_WATCH.backoff, ...calls.defaults.backoff, ...options.backoff };
  const onRetry = errorReporter(calls, `watch of ${name}`);
  const watching = { waitMs: LIVE_WATCH.waitMs, onRetry, ...selection, ...options, backoff };
  let last: string | undefined;
  for await (const { value } of createHealthClient(calls).watch(name, watching)) {
    const instances = healthyInstances(value, pool);
    // The index also changes with the output of a check.
    const json = JSON.stringify(instances);
    if (json !== last) yield instances;
    last = json;
  }
}
