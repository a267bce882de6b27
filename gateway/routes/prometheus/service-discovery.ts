/**
 * `GET /v1/prometheus/sd`: serves `http_sd_configs` targets from views, with one upstream blocking query per
 * service.
 */

import { inParallel } from '../../../shared/async/in-parallel.ts';
import type { InstanceSummary } from '../../../shared/catalog/instance-lists.ts';
import { LruCache } from '../../../shared/collections/lru-cache.ts';
import { type Clock, realEnv } from '../../../shared/env.ts';
import { badRequest } from '../../../shared/errors.ts';
import { renderJson } from '../../../shared/formats/json.ts';
import { type Logger, silentLogger } from '../../../shared/log.ts';
import { readByName } from '../../cache/read-by-name.ts';
import { tokenOf } from '../../http/caller.ts';
import { parseJson } from '../../http/message.ts';
import { arrayPieces, joinedPieces, textStream } from '../../http/text-stream.ts';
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
import { portOf, targetsOf } from './targets.ts';

interface TargetSelection extends Selection {
  /** The name of the port to scrape, in lower case; '' for the default port. */
  readonly port: string;
}

const MAX_LOGGED_NAMES = 1000;

export function createServiceDiscovery(
  readFromView: ReadFromView,
  logger: Logger = silentLogger,
  concurrency = CONCURRENCY,
  checkAnonymous?: CheckAnonymous,
  clock: Clock = realEnv.clock,
): PrometheusRoute {
  const logged = new LruCache<string, true>(MAX_LOGGED_NAMES);
  /** Rendered targets, cached for as long as a view retains the body. */
  const rendered = new WeakMap<Uint8Array, Map<string, string>>();

  /** @returns the targets of a large service in pieces, which are rendered while the response is sent */
  const targetsText = async (
    service: string,
    selection: TargetSelection,
    read: ScrapeRead,
  ): Promise<string | Iterable<string>> => {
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
    const { body, list } = expectOk(response);
    if (list !== undefined) {
      // The path fixes the type of the items.
      const entries = list.items as readonly InstanceSummary[];
      const hasPort = ({ Service }: InstanceSummary) => portOf(Service, selection.port) !== undefined;
      return entries.some(hasPort)
        ? joinedPieces(entries, (some) => renderTargets(service, some, selection))
        : '';
    }
    const cached = rendered.get(body) ?? new Map<string, string>();
    rendered.set(body, cached);
    const { datacenter, hasMetaLabels, port, separator } = selection;
    const key = JSON.stringify([service, datacenter, hasMetaLabels, port, separator]);
    const found = cached.get(key) ?? renderTargets(service, entriesOf(body), selection);
    if (cached.size < 16) cached.set(key, found);
    return found;
  };

  return catalogRoute(readFromView, async (parameters, read, select, credentials) => {
    const selection = { ...parseSelection(parameters), port: portName(parameters) };
    const services = await select(selection, read);
    const texts = await inParallel(services, concurrency, (service) => targetsText(service, selection, read));
    const targets = texts.filter((text) => text !== '');
    if (!parameters.get('token') && tokenOf('', credentials) === '')
      await checkAnonymous?.(selection, targets.length > 0, read);
    const head = { status: 200, headers: ['Content-Type', 'application/json'] };
    if (targets.every((text) => typeof text === 'string'))
      return { ...head, body: new TextEncoder().encode(`[${targets.join(',')}]`) };
    const parts = targets.map((text) => (typeof text === 'string' ? [text] : text));
    return { ...head, body: textStream(arrayPieces(parts), clock) };
  });
}

/** @throws ConsulError 400 for several names, because the targets of one instance would have the same labels */
function portName(parameters: URLSearchParams): string {
  const [name = '', ...others] = parameters.getAll('port').filter((each) => each !== '');
  if (others.length > 0) throw badRequest('Name one port, and use another job for each other port.');
  return name.toLowerCase();
}

/** Agents are trusted to follow the API schema, so only the top-level array is checked. */
function entriesOf(body: Uint8Array): readonly InstanceSummary[] {
  const parsed = parseJson(new TextDecoder().decode(body));
  return Array.isArray(parsed) ? parsed : [];
}

function renderTargets(
  service: string,
  entries: readonly InstanceSummary[],
  selection: TargetSelection,
): string {
  const { datacenter, separator, hasMetaLabels, port } = selection;
  return renderJson(targetsOf(service, entries, datacenter, separator, hasMetaLabels, port), false).slice(
    1,
    -1,
  );
}
