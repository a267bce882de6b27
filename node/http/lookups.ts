/** Counts the lookups among an agent's HTTP requests, and notes the gateways that use the agent. */

import { LOOKUP_HEADER, RELAYED } from '../../shared/consumers/header.ts';
import { type Client, nameIn } from '../../shared/consumers/lookup.ts';
import type { LookupCounter } from '../../shared/consumers/lookup-counter.ts';
import { MAX_FIELD_LENGTH, MAX_REPORTED } from '../../shared/model/consumers.ts';
import type { HttpRequest } from './request.ts';
import type { Route } from './router.ts';

/**
 * @returns for a blocking query, the function to call when it ends
 * @throws QuerySyntaxError
 */
export function countLookup(
  counter: LookupCounter,
  request: HttpRequest,
  { lookup, path }: Route,
): (() => void) | undefined {
  if (lookup?.looksUp === undefined || request.method !== 'GET' || request.isFromGateway) return undefined;
  const endsInName = lookup.route.length === path.length + '*'.length;
  const name = endsInName ? request.rest : nameIn(lookup, request.path);
  const mark = request.header(LOOKUP_HEADER);
  if (name === '' || (mark !== undefined && mark !== RELAYED)) return undefined;
  const subject = { kind: lookup.looksUp, name, datacenter: request.datacenter() };
  if (request.query.has('index') && Number(request.query.text('index')) > 0)
    return counter.watch(subject, clientOf(request, mark));
  counter.count(subject, clientOf(request, mark));
  return undefined;
}

/** Call for a request that lists the pool. @param name from the report in the request, if any */
export function noteGateway(counter: LookupCounter, request: HttpRequest, name: string | undefined): void {
  const mark = request.header(LOOKUP_HEADER);
  // A request that a gateway only proxies has `X-Forwarded-For`.
  const isOld =
    request.isFromGateway && mark === undefined && request.header('x-forwarded-for') === undefined;
  if ((name !== undefined || mark === RELAYED || isOld) && counter.gateways.size < MAX_REPORTED)
    counter.gateways.add(name?.slice(0, MAX_FIELD_LENGTH) ?? request.remoteAddress);
}

function clientOf(request: HttpRequest, mark: string | undefined): Client {
  // A Unix socket has no address.
  const address = mark === RELAYED ? '' : request.remoteAddress || '127.0.0.1';
  return { protocol: 'http', address, token: request.token() };
}
