/** Counts the lookups among an agent's HTTP requests, and notes the gateways that use the agent. */

import { LOOKUP_HEADER, RELAYED } from '../../shared/consumers/header.ts';
import { type Client, nameIn, type Subject } from '../../shared/consumers/lookup.ts';
import type { LookupCounter } from '../../shared/consumers/lookup-counter.ts';
import { plainAddress } from '../../shared/ip.ts';
import type { HttpRequest } from './request.ts';
import type { Route } from './router.ts';

/**
 * @returns for a blocking query, the function to call when it ends
 * @throws QuerySyntaxError
 */
export function countLookup(
  counter: LookupCounter,
  request: HttpRequest,
  route: Route,
): (() => void) | undefined {
  const subject = subjectOf(request, route);
  if (subject === undefined) return undefined;
  const client = clientOf(request, request.remoteAddress);
  if (request.rawQuery !== '' && Number(request.query.text('index')) > 0)
    return counter.watch(subject, client);
  counter.count(subject, client);
  return undefined;
}

/** Counts the repetitions of a request that a worker thread has served from its cache, by address. */
export function countCachedLookups(
  counter: LookupCounter,
  request: HttpRequest,
  route: Route,
  times: ReadonlyMap<string, number>,
): void {
  const subject = subjectOf(request, route);
  if (subject === undefined) return;
  for (const [address, count] of times)
    counter.count(subject, clientOf(request, plainAddress(address)), count);
}

/** Call for a request that lists the pool. @param name from the report in the request, if any */
export function noteGateway(counter: LookupCounter, request: HttpRequest, name: string | undefined): void {
  const mark = request.header(LOOKUP_HEADER);
  if (name !== undefined) counter.noteGateway(name, 'current');
  else if (mark === RELAYED) counter.noteGateway(request.remoteAddress, 'workers');
  // A request that the gateway only proxies has `X-Forwarded-For`.
  else if (request.isFromGateway && mark === undefined && request.header('x-forwarded-for') === undefined)
    counter.noteGateway(request.remoteAddress, 'old');
}

function subjectOf(request: HttpRequest, { lookup }: Route): Subject | undefined {
  if (lookup?.looksUp === undefined || request.method !== 'GET' || request.isFromGateway) return undefined;
  const name = nameIn(lookup, request.path);
  const isCounted = name !== '' && (request.header(LOOKUP_HEADER) ?? RELAYED) === RELAYED;
  return isCounted ? { kind: lookup.looksUp, name, datacenter: request.datacenter() } : undefined;
}

/** @param peer '' for a Unix socket */
function clientOf(request: HttpRequest, peer: string): Client {
  const address = request.header(LOOKUP_HEADER) === RELAYED ? '' : peer || '127.0.0.1';
  return { protocol: 'http', address, token: request.token() };
}
