/**
 * A successor's indexes repeat those of the former cluster, so a changed result can have the index that a watcher already
 * holds. Prometheus ignores such a response, and would keep its outdated targets until the next change.
 */

import { headerOf, type UpstreamResponse, withoutHeaders } from '../http/message.ts';
import { type AwaitedServices, withShortWait } from '../upstream/awaited-services.ts';
import type { Layer, PoolRequest } from '../upstream/request.ts';
import { minIndexText } from './min-index.ts';

/** Clients act on the index of other reads: they use it for check-and-set, reload their configuration or repeat events. */
const DISCOVERY_PATH = /^\/v1\/(health|catalog)\//;
/**
 * Prometheus sends Go's default name, as do Consul's watch plans, which also skip an equal index. The client library and the
 * web UI compare values instead, and a lower index would make them report an unchanged result.
 */
const GO_CLIENT = /^Go-http-client\//;
const INDEX: ReadonlySet<string> = new Set(['x-consul-index']);

/**
 * While clients may hold a former index, reports an equal one as the index before it. The client then takes the result,
 * and gets the true index with its next query. Only clients may see the lower index: to a view it would mean a restore.
 */
export function lowerEqualIndexes(awaited: Pick<AwaitedServices, 'expectsFormerIndexes'>): Layer {
  return (next) => (request) =>
    request.kind.blocking !== undefined && awaited.expectsFormerIndexes() && mayLower(request)
      ? next(withShortWait(request)).then((response) => lowered(response, request))
      : next(request);
}

function mayLower({ headers, target }: PoolRequest): boolean {
  return (
    DISCOVERY_PATH.test(target) &&
    GO_CLIENT.test(headerOf(headers, 'user-agent') ?? '') &&
    minIndexText(headers) === undefined
  );
}

function lowered(response: UpstreamResponse, { kind }: PoolRequest): UpstreamResponse {
  const { headers } = response;
  const index = Number(headerOf(headers, 'x-consul-index'));
  // No index is below 1, and a stored response is one that the client may have from the former cluster.
  if (index !== Number(kind.blocking?.seen) || index === 1 || headerOf(headers, 'x-proconsul-stale'))
    return response;
  return { ...response, headers: [...withoutHeaders(headers, INDEX), 'X-Consul-Index', String(index - 1)] };
}
