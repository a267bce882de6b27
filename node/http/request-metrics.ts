/**
 * Request metrics under Consul's names: catalog call counts by outcome (such as `client.api.catalog_nodes`)
 * and latency by method and route (such as `http.GET.v1.kv._`).
 */

import {
  bothCounters,
  bothSamples,
  type Counter,
  defineMetric,
  named,
  type Sample,
} from '../lib/metric-definitions.ts';
import type { Metrics } from '../lib/metrics.ts';
import type { Reply, StreamReply } from './reply.ts';
import type { Route } from './router.ts';

const counted = (path: string, name: string) => {
  const counter = (kind: string, help: string) =>
    defineMetric('counter', `client.${kind}.${name}`, 'requests', help);
  const counters = {
    calls: counter('api', `Requests to \`${path}\`.`),
    successes: counter('api.success', `Requests to \`${path}\` that succeeded.`),
    failures: counter('rpc.error', `Requests to \`${path}\` that failed at the servers.`),
  };
  return [path, counters] as const;
};

const COUNTED = [
  counted('/v1/catalog/register', 'catalog_register'),
  counted('/v1/catalog/deregister', 'catalog_deregister'),
  counted('/v1/catalog/datacenters', 'catalog_datacenters'),
  counted('/v1/catalog/nodes', 'catalog_nodes'),
  counted('/v1/catalog/services', 'catalog_services'),
  counted('/v1/catalog/service/', 'catalog_service_nodes'),
  counted('/v1/catalog/connect/', 'catalog_connect_service_nodes'),
  counted('/v1/catalog/node/', 'catalog_node_services'),
  counted('/v1/catalog/node-services/', 'catalog_node_service_list'),
  counted('/v1/catalog/gateway-services/', 'catalog_gateway_services'),
];

const SERVICE_PATH = '/v1/catalog/service/';
const SERVICE_ERRORS = defineMetric(
  'counter',
  'client.api.error.catalog_service_nodes',
  'requests',
  'The same as `client.rpc.error.catalog_service_nodes`.',
);

export interface ApiCounters {
  readonly calls: Counter;
  readonly successes: Counter;
  /** The servers returned an error or were unreachable. */
  readonly failures: Counter;
}

/**
 * @param node the agent's node name, used as a label. @returns a lookup that yields undefined for uncounted
 * routes
 */
export function apiCounters(
  metrics: Metrics,
  node: string,
): (match: Route, method: string) => ApiCounters | undefined {
  const labels = { node };
  const counters = new Map<string, ApiCounters>(
    COUNTED.map(([path, { calls, failures, successes }]) => [
      path,
      {
        calls: metrics.counter(calls, labels),
        successes: metrics.counter(successes, labels),
        failures:
          path === SERVICE_PATH
            ? bothCounters(metrics.counter(failures, labels), metrics.counter(SERVICE_ERRORS, labels))
            : metrics.counter(failures, labels),
      },
    ]),
  );
  return ({ path, handlers }, method) => (handlers.has(method) ? counters.get(path) : undefined);
}

export function countOutcome(counters: ApiCounters, { status }: Reply | StreamReply): void {
  if (status < 400) counters.successes.add();
  else if (status >= 500) counters.failures.add();
}

const TIME = defineMetric(
  'sample',
  'http.<method>.<route>',
  'ms',
  'Request latency, including the wait time of blocking queries. A `_` in the route stands for any name: `http.GET.v1.kv._`.',
);

const LABELLED_TIME = defineMetric(
  'sample',
  'api.http',
  'ms',
  'Request latency as in `http.<method>.<route>`, with the labels `method` and `path`, such as `v1_kv_`.',
);

/**
 * Caches samples by route object, so that no metric name is built per request. Only `api.http` starts at 0 for all
 * routes, because a name for each would double the size of a scrape.
 */
export function requestTimers(
  metrics: Metrics,
  routes: Iterable<Route>,
): (method: string, match: Route) => Sample | undefined {
  const labelled = (method: string, { path }: Route) =>
    metrics.sample(LABELLED_TIME, { method, path: path.slice(1).replaceAll('/', '_') });
  for (const route of routes) for (const method of route.handlers.keys()) labelled(method, route);
  const samples = new Map<Route, Map<string, Sample>>();
  return (method, match) => {
    const found = samples.get(match)?.get(method);
    if (found !== undefined) return found;
    if (!match.handlers.has(method)) return undefined;
    const sample = bothSamples(
      metrics.sample({ ...named(TIME, method, label(match.path)), isTransient: true }),
      labelled(method, match),
    );
    samples.set(match, (samples.get(match) ?? new Map<string, Sample>()).set(method, sample));
    return sample;
  };
}

/** Replaces slashes with dots. A prefix route ends in the `_` wildcard. */
function label(path: string): string {
  return path
    .slice(1)
    .split('/')
    .map((part) => (part === '' ? '_' : part))
    .join('.');
}
