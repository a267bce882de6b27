/** `GET /v1/catalog/services?tag=`. Consul would ignore the tags, so the gateway applies them to the whole list. */

import {
  confirmedServices,
  type ServiceTags,
  sameInstanceFilter,
  servicesWithTags,
} from '../../shared/catalog/tagged-services.ts';
import { ConsulError } from '../../shared/errors.ts';
import { renderJson } from '../../shared/formats/json.ts';
import {
  headerOf,
  isRecord,
  parseJson,
  textResponse,
  type UpstreamResponse,
  withoutHeaders,
} from '../http/message.ts';
import { splitTarget, withoutQuery, withQuery } from '../http/target.ts';
import { type Dispatch, type PoolRequest, redirected, withoutWait } from '../upstream/request.ts';

const ENCODING = new Set(['accept-encoding']);
const REPLACED = new Set(['content-length', 'x-consul-index']);
const CANNOT_FILTER =
  'This Consul cannot tell whether several tags are on one instance. List the services with one tag, or read each with /v1/catalog/service/NAME?tag=A&tag=B.';
const MATCHES_NOTHING = 'ServiceID == a and ServiceID != a';

export function listServices(read: Dispatch, request: PoolRequest): Promise<UpstreamResponse> {
  const parameters = new URLSearchParams(splitTarget(request.target).query);
  const tags = parameters.getAll('tag').filter((tag) => tag !== '');
  return tags.length === 0 || request.method !== 'GET'
    ? read(request)
    : listTagged(read, request, tags, parameters);
}

async function listTagged(
  read: Dispatch,
  request: PoolRequest,
  tags: readonly string[],
  parameters: URLSearchParams,
): Promise<UpstreamResponse> {
  const headers = withoutHeaders(request.headers, ENCODING);
  const untagged = redirected({ ...request, headers }, withoutQuery(request.target, 'tag'));
  const whole = await read(untagged);
  if (whole.status !== 200) return whole;
  const respond = (services: ServiceTags, index: number) => ({
    status: 200,
    headers: [...withoutHeaders(whole.headers, REPLACED), 'X-Consul-Index', `${index}`],
    body: new TextEncoder().encode(renderJson(services, parameters.has('pretty'))),
  });
  const readFiltered = (filter: string) =>
    read(
      withoutWait({ ...untagged, target: withQuery(untagged.target, 'filter', encodeURIComponent(filter)) }),
    );

  const candidates = servicesWithTags(await servicesIn(whole), tags);
  const filter = sameInstanceFilter(candidates, tags, parameters.get('filter') ?? '');
  if (filter === undefined) return respond(candidates, indexOf(whole));
  const narrowed = await readFiltered(filter);
  if (narrowed.status !== 200) return narrowed;
  const filtered = await servicesIn(narrowed);
  // A filter that has removed no candidate does not show that it was applied.
  if (Object.keys(filtered).length >= Object.keys(candidates).length) {
    const probe = await readFiltered(MATCHES_NOTHING);
    if (probe.status !== 200) return probe;
    if (Object.keys(await servicesIn(probe)).length > 0) return textResponse(400, CANNOT_FILTER);
  }
  // A stale second response may be the older one. Its index makes a watcher read again.
  const index = Math.min(indexOf(whole), indexOf(narrowed));
  return respond(confirmedServices(candidates, filtered), index);
}

/** Agents are trusted to follow the API schema, so only the top-level object is checked. */
async function servicesIn({ body }: UpstreamResponse): Promise<ServiceTags> {
  const parsed = parseJson(await new Response(body as BodyInit).text());
  if (!isRecord(parsed)) throw new ConsulError('refused', 502, "The agent's service list is not valid JSON.");
  return parsed as ServiceTags;
}

function indexOf({ headers }: UpstreamResponse): number {
  return Number(headerOf(headers, 'x-consul-index') ?? 1);
}
