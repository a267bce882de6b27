/** Restricting query parameters on endpoints that would ignore them. */

import type { Clock } from '../../shared/env.ts';
import { badRequest } from '../../shared/errors.ts';
import type { Logger } from '../../shared/log.ts';
import type { Operation } from '../../shared/model/api/operation.ts';
import { RESTRICTING_PARAMETERS, type Restriction } from '../../shared/model/api/parameters.ts';
import { isList, isMap } from '../../shared/model/schema.ts';
import type { Incoming } from './message.ts';
import type { Reply } from './reply.ts';
import type { HttpRequest } from './request.ts';
import { maskedUrl, peerOf } from './request-log.ts';

const WARNING = '?passing has no effect on this read; /v1/health/service/NAME?passing filters by health';
const LOG_INTERVAL_MS = 60_000;

export interface RefusedParameter {
  readonly name: string;
  readonly text: string;
}

type Declared = Pick<Operation, 'method'> & Partial<Pick<Operation, 'path' | 'query' | 'response'>>;

/** @param earlier the result for the other operations of the same route and method, whose parameters are accepted too */
export function refusedParameters(
  operation: Declared,
  earlier?: readonly RefusedParameter[],
): RefusedParameter[] {
  const supported: readonly string[] = operation.query ?? [];
  const candidates =
    earlier ??
    RESTRICTING_PARAMETERS.map((each) => ({ name: each.name, text: refusalText(operation, each) }));
  return candidates.filter(({ name }) => !supported.includes(name));
}

function refusalText(
  { method, path = '', query, response }: Declared,
  { name, example, filters }: Restriction,
): string {
  const text = `Invalid query parameter: "${name}" has no effect on this endpoint`;
  if (method !== 'GET') return text;
  const item =
    response && 'is' in response && (isList(response) || isMap(response)) ? response.of : undefined;
  const filter = item && query?.includes('filter') ? filters?.get(item) : undefined;
  const advice = `${text}\nRemove it for the unrestricted result`;
  if (filter) return `${advice}, or replace it with ?filter=${filter}`;
  return subjectOf(path) === subjectOf(example)
    ? `${advice}, or use an endpoint that has it, such as ${example}`
    : advice;
}

/** What a request is about: `services`, or else the first part of its path, such as `kv`. */
function subjectOf(request: string): string | undefined {
  return /\/v1\/(catalog|health|agent\/(health|service|check))/.test(request)
    ? 'services'
    : request.split('/')[2];
}

/**
 * @throws ConsulError 400 for a restricting parameter that other endpoints support but this one would ignore
 */
export function rejectUnsupportedParameters(
  request: HttpRequest,
  { refused }: { readonly refused: ReadonlyMap<string, readonly RefusedParameter[]> },
): void {
  const { method, query } = request;
  // An empty value counts as unset, except for `passing`, which needs no value.
  const isSet = ({ name }: RefusedParameter) =>
    name === 'passing' ? query.has(name) && !isCatalogRead(request) : query.text(name) !== '';
  const unknown = refused.get(method)?.find(isSet);
  if (unknown !== undefined) throw badRequest(unknown.text);
}

/** Programs written for Consul send `?passing` with any catalog read, so those that list no service's instances succeed with a warning. */
export function passingWarner(
  log: Logger,
  clock: Clock,
): (request: HttpRequest, incoming: Incoming, reply: Reply) => Reply {
  let nextLogMs = Number.NEGATIVE_INFINITY;
  return (request, incoming, reply) => {
    if (reply.status !== 200 || !isCatalogRead(request) || !request.query.has('passing')) return reply;
    if (/^\/v1\/catalog\/(?:service|connect)\//.test(request.path)) return reply;
    if (clock.monotonicMs() >= nextLogMs) {
      nextLogMs = clock.monotonicMs() + LOG_INTERVAL_MS;
      log.warn(WARNING, { url: maskedUrl(incoming.url ?? ''), from: peerOf(incoming) });
    }
    return withPassingWarning(reply);
  };
}

export function withPassingWarning(reply: Reply): Reply {
  return { ...reply, headers: [...reply.headers, 'X-Proconsul-Warning', WARNING] };
}

function isCatalogRead({ method, path }: HttpRequest): boolean {
  return method === 'GET' && path.startsWith('/v1/catalog/');
}
