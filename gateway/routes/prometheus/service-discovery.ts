/**
 * `GET /v1/prometheus/sd`: serves `http_sd_configs` targets from views, with one upstream blocking query per
 * service.
 */

import { renderJson } from '../../../shared/json.ts';
import { type Logger, silentLogger } from '../../../shared/log.ts';
import { LruCache } from '../../../shared/lru-cache.ts';
import type { HealthEntry } from '../../../shared/model/catalog.ts';
import { readByName } from '../../cache/read-by-name.ts';
import { type HeaderList, parseJson } from '../../http/message.ts';
import { inParallel } from '../../in-parallel.ts';
import {
  CONCURRENCY,
  catalogRoute,
  expectOk,
  IDLE_MS,
  type PrometheusRoute,
  parseSelection,
  type ReadFromView,
  type Selection,
  selectedServices,
} from './selection.ts';
import { targetsOf } from './targets.ts';

const MAX_LOGGED_NAMES = 1000;
<<<<<<< HEAD
const MAX_SERVICES = 20_000;

interface Selection {
  /** Undefined selects all services. */
  readonly services: readonly string[] | undefined;
  readonly tags: readonly string[];
  readonly datacenter: string;
  readonly separator: string;
  readonly hasMetaLabels: boolean;
  /** Query string of the per-service health read, without the question mark. */
  readonly instanceQuery: string;
  readonly catalogQuery: string;
}
=======
>>>>>>> a979d0dc (Serve the health of services as Prometheus metrics)

export function createServiceDiscovery(
  read: ReadFromView,
  logger: Logger = silentLogger,
  concurrency = CONCURRENCY,
): PrometheusRoute {
  const logged = new LruCache<string, true>(MAX_LOGGED_NAMES);
  /** Rendered targets, cached for as long as a view retains the body. */
  const rendered = new WeakMap<Uint8Array, Map<string, string>>();

  const targetsText = async (service: string, selection: Selection, headers: HeaderList): Promise<string> => {
    const response = await readByName(service, (segment) =>
      read(`/v1/health/service/${segment}?${selection.instanceQuery}`, headers, IDLE_MS),
    );
    if (response === undefined) {
      const name = service.slice(0, 256);
      if (!logged.get(name))
        logger.warn('Prometheus discovery skips a service whose name is not valid in a URL path', {
          service: name,
        });
      logged.set(name, true);
      return '';
    }
    const { body } = expectOk(response);
    const cached = rendered.get(body) ?? new Map<string, string>();
    rendered.set(body, cached);
    const key = `${service}\n${selection.datacenter}\n${selection.hasMetaLabels}\n${selection.separator}`;
    const found = cached.get(key) ?? renderTargets(service, body, selection);
    if (cached.size < 16) cached.set(key, found);
    return found;
  };

<<<<<<< HEAD
  return async ({ method, target, headers }) => {
    if (method !== 'GET' && method !== 'HEAD') return textResponse(405, `method ${method} not allowed`);
    const selection = parseSelection(splitTarget(target).query);
    const sent = onlyHeaders(headers, CREDENTIALS);
    try {
      const catalog = () => read(`/v1/catalog/services?${selection.catalogQuery}`, sent, IDLE_MS);
      const services = selection.services ?? servicesOf(expectOk(await catalog()), selection.tags);
      const texts = await inParallel(services, concurrency, (service) =>
        targetsText(service, selection, sent),
      );
      const body = new TextEncoder().encode(`[${texts.filter((text) => text !== '').join(',')}]`);
      return { status: 200, headers: ['Content-Type', 'application/json'], body };
    } catch (error) {
      if (error instanceof UnexpectedResponse) return error.response;
      throw error;
    }
  };
}

function parseSelection(query: string): Selection {
  const parameters = new URLSearchParams(query);
  const services = parameters.getAll('service').filter((name) => name !== '');
  const tags = parameters.getAll('tag').filter((tag) => tag !== '');
  const common = ['stale', ...pairsOf(parameters, ['dc', 'ns', 'token', 'node-meta'])];
  for (const pair of parameters.getAll('node_meta')) common.push(`node-meta=${encodeURIComponent(pair)}`);
  const isSet = (name: string): boolean => !/^(?:0|f|false)$/i.test(parameters.get(name) ?? 'false');
  const instances = [
    ...common,
    ...pairsOf(parameters, ['tag', 'filter']),
    ...(isSet('passing') ? ['passing'] : []),
  ];
  return {
    services: services.length === 0 ? undefined : [...new Set(services)].sort(),
    tags,
    datacenter: parameters.get('dc') ?? '',
    separator: parameters.get('tag_separator') || ',',
    hasMetaLabels: isSet('meta-labels'),
    instanceQuery: instances.join('&'),
    catalogQuery: common.join('&'),
  };
}

function pairsOf(parameters: URLSearchParams, names: readonly string[]): string[] {
  return names.flatMap((name) =>
    parameters
      .getAll(name)
      .filter((value) => value !== '')
      .map((value) => `${name}=${encodeURIComponent(value)}`),
  );
}

/**
 * Returns the services whose combined tags include all of `tags`. The per-service read then filters
 * instances.
 */
function servicesOf({ body }: BufferedResponse, tags: readonly string[]): readonly string[] {
  const parsed = parseJson(new TextDecoder().decode(body));
  if (!isRecord(parsed))
    throw new UnexpectedResponse(textResponse(502, "The agent's service list is not valid JSON."));
  const names = Object.keys(parsed).filter((name) => {
    const own = parsed[name];
    return tags.every((tag) => Array.isArray(own) && own.includes(tag));
=======
  return catalogRoute(async (parameters, sent) => {
    const selection = parseSelection(parameters);
    const services = await selectedServices(selection, (target) => read(target, sent, IDLE_MS));
    const texts = await inParallel(services, concurrency, (service) => targetsText(service, selection, sent));
    const body = new TextEncoder().encode(`[${texts.filter((text) => text !== '').join(',')}]`);
    return { status: 200, headers: ['Content-Type', 'application/json'], body };
>>>>>>> a979d0dc (Serve the health of services as Prometheus metrics)
  });
}

function renderTargets(service: string, body: Uint8Array, selection: Selection): string {
  const { datacenter, separator, hasMetaLabels } = selection;
  const parsed = parseJson(new TextDecoder().decode(body));
  // Agents are trusted to follow the API schema, so only the top-level array is checked.
  const entries = Array.isArray(parsed) ? (parsed as readonly HealthEntry[]) : [];
  return renderJson(targetsOf(service, entries, datacenter, separator, hasMetaLabels), false).slice(1, -1);
}
