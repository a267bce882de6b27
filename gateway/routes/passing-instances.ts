/** `?passing` on the catalog's lists of instances, in front of Consul, which would ignore it. */

import { ConsulError } from '../../shared/errors.ts';
import { renderJson } from '../../shared/formats/json.ts';
import type { HealthEntry, ServiceNode } from '../../shared/model/catalog.ts';
import { headerOf, parseJson, type UpstreamResponse, withoutHeaders } from '../http/message.ts';
import { queryValue, splitTarget, withoutQuery } from '../http/target.ts';
import { type Dispatch, type PoolRequest, redirected, withoutWait } from '../upstream/request.ts';

const INSTANCE_LIST = /^\/v1\/catalog\/(service|connect)\//;
const ENCODING = new Set(['accept-encoding']);
const LENGTH = new Set(['content-length']);

export function asksForPassing({ method, target }: PoolRequest): boolean {
  return (
    method === 'GET' &&
    INSTANCE_LIST.test(target) &&
    queryValue(splitTarget(target).query, 'passing') !== undefined
  );
}

/** The health read blocks and gives the index, because only its index follows the checks. The catalog gives the entries. */
export async function listPassing(read: Dispatch, request: PoolRequest): Promise<UpstreamResponse> {
  const plain = { ...request, headers: withoutHeaders(request.headers, ENCODING) };
  const healthTarget = withoutQuery(request.target, 'filter', 'near').replace(
    INSTANCE_LIST,
    '/v1/health/$1/',
  );
  const health = await read(redirected(plain, healthTarget));
  if (health.status !== 200) return health;
  const passing = new Set(
    (await listIn<HealthEntry>(health)).map(({ Node, Service }) => keyOf(Node.Node, Service.ID)),
  );

  // A stale catalog could lack an instance that the index includes, and a watcher would not learn of it.
  const hasLeader = headerOf(health.headers, 'x-consul-knownleader') !== 'false';
  const target = withoutQuery(
    request.target,
    'passing',
    ...(hasLeader ? ['stale', 'max_stale', 'cached'] : []),
  );
  const catalog = await read(withoutWait({ ...plain, target }));
  if (catalog.status !== 200) return catalog;
  const kept = (await listIn<ServiceNode>(catalog)).filter(({ Node, ServiceID }) =>
    passing.has(keyOf(Node, ServiceID)),
  );
  const isPretty = queryValue(splitTarget(target).query, 'pretty') !== undefined;
  return {
    status: 200,
    headers: withoutHeaders(health.headers, LENGTH),
    body: new TextEncoder().encode(renderJson(kept, isPretty)),
  };
}

function keyOf(node: string, serviceId: string): string {
  return JSON.stringify([node, serviceId]);
}

/** Agents are trusted to follow the API schema, so only the top-level list is checked. */
async function listIn<Entry>({ body }: UpstreamResponse): Promise<Entry[]> {
  const parsed = parseJson(await new Response(body as BodyInit).text());
  if (!Array.isArray(parsed))
    throw new ConsulError('refused', 502, "The agent's list of instances is not valid JSON.");
  return parsed;
}
