/**
 * `GET /v1/prometheus/sd`: serves `http_sd_configs` targets from views, with one upstream blocking query per
 * service.
 */

import { inParallel } from '../../../shared/async/in-parallel.ts';
import { LruCache } from '../../../shared/collections/lru-cache.ts';
import { renderJson } from '../../../shared/formats/json.ts';
import { type Logger, silentLogger } from '../../../shared/log.ts';
import type { HealthEntry } from '../../../shared/model/catalog.ts';
import { readByName } from '../../cache/read-by-name.ts';
import { tokenOf } from '../../http/caller.ts';
import { parseJson } from '../../http/message.ts';
import type { CheckAnonymous } from './missing-token.ts';
import {
  CONCURRENCY,
  catalogRoute,
  expectOk,
  type PrometheusRoute,
  parseSelection,
  type ReadFromView,
  type ScrapeRead,
  type Selection,
} from './selection.ts';
import { targetsOf } from './targets.ts';

const MAX_LOGGED_NAMES = 1000;

export function createServiceDiscovery(
  readFromView: ReadFromView,
  logger: Logger = silentLogger,
  concurrency = CONCURRENCY,
  checkAnonymous?: CheckAnonymous,
): PrometheusRoute {
  const logged = new LruCache<string, true>(MAX_LOGGED_NAMES);
  /** Rendered targets, cached for as long as a view retains the body. */
  const rendered = new WeakMap<Uint8Array, Map<string, string>>();

  const targetsText = async (service: string, selection: Selection, read: ScrapeRead): Promise<string> => {
    const response = await readByName(service, (segment) =>
      read(`/v1/health/service/${segment}?${selection.instanceQuery}`),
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

  return catalogRoute(readFromView, async (parameters, read, select, credentials) => {
    const selection = parseSelection(parameters);
    const services = await select(selection, read);
    const texts = await inParallel(services, concurrency, (service) => targetsText(service, selection, read));
    const targets = texts.filter((text) => text !== '');
    if (!parameters.get('token') && tokenOf('', credentials) === '')
      await checkAnonymous?.(selection, targets.length > 0, read);
    const body = new TextEncoder().encode(`[${targets.join(',')}]`);
    return { status: 200, headers: ['Content-Type', 'application/json'], body };
  });
}

function renderTargets(service: string, body: Uint8Array, selection: Selection): string {
  const { datacenter, separator, hasMetaLabels } = selection;
  const parsed = parseJson(new TextDecoder().decode(body));
  // Agents are trusted to follow the API schema, so only the top-level array is checked.
  const entries = Array.isArray(parsed) ? (parsed as readonly HealthEntry[]) : [];
  return renderJson(targetsOf(service, entries, datacenter, separator, hasMetaLabels), false).slice(1, -1);
}
