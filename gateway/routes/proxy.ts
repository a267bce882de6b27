/** The catch-all route: `/v1/agent/*` goes to the virtual agent, and everything else through the caches to the pool. */

import { warningHeaders } from '../../shared/http/warning-header.ts';
import { absenceText, type Backend, lacks } from '../../shared/model/api/support.ts';
import { type AddressBlocks, addressOf } from '../http/caller.ts';
import { exchangeOf, executionContextOf, respond } from '../http/context.ts';
import type { Exchange } from '../http/exchange.ts';
import { CLIENT_ADDRESS_HEADER, requestHeaders } from '../http/headers.ts';
import { type HeaderList, headerOf, type UpstreamResponse } from '../http/message.ts';
import { kindOf } from '../http/request-kind.ts';
import type { Route } from '../http/route.ts';
import { clientOf } from '../telemetry/consumers.ts';
import type { Upstream } from '../upstream/attempt.ts';
import { type Dispatch, type PoolRequest, poolRequest, withWait } from '../upstream/request.ts';
import { asksForPassing, listPassing } from './passing-instances.ts';
import { listServices } from './tagged-services.ts';
import { withSessionWarning } from './virtual-agent/consul/sessions.ts';
import { NODE_HEADER, type VirtualAgent } from './virtual-agent/virtual-agent.ts';

export interface AgentCallDependencies extends Upstream {
  readonly virtualAgent: VirtualAgent;
}

interface Dependencies extends AgentCallDependencies {
  readonly cached: Dispatch;
}

type ClientRequest = Pick<
  Exchange,
  'method' | 'target' | 'kind' | 'headers' | 'clientAddress' | 'body' | 'gone'
> &
  Partial<Pick<Exchange, 'admission'>>;

/** Marks a session as owned by the cluster. Only gateways set it; clients' values are stripped. */
const FLOATING = ['X-Proconsul-Floating', '1'];

/** Clients allow for a shorter delay, and an unchanged target is cheaper to forward. */
const LONG_QUEUE_MS = 1000;

export function proxy(services: Dependencies): Route {
  const { isLongRunning, lookups, poller, settings } = services;
  const toPoolRequest = poolRequests(settings.trustedProxies);
  /** Apart from the route, so that a waiting request keeps no more than these arguments. */
  const whenSettled = (pending: Promise<UpstreamResponse>, exchange: Exchange, endWatch?: () => void) =>
    pending.then(
      (response) => {
        endWatch?.();
        return respond(exchange, withAbsenceWarning(response, exchange, poller.backend()));
      },
      endWatch &&
        ((error: unknown) => {
          endWatch();
          throw error;
        }),
    );
  return (c) => {
    const exchange = exchangeOf(c);
    const request = withRemainingWait(toPoolRequest(exchange), exchange);
    const pending = request.kind.isAgentCall
      ? services.virtualAgent(request, headerOf(exchange.headers, NODE_HEADER))
      : callServers(services, request);
    const { subject, blocking } = request.kind;
    const client = lookups && subject && clientOf(exchange, 'http', settings.trustedProxies);
    if (lookups !== undefined && subject !== undefined && client !== undefined) {
      if (blocking !== undefined) return whenSettled(pending, exchange, lookups.watch(subject, client));
      lookups.count(subject, client);
    }
    // Lets a write finish on Workers after its client has disconnected.
    if (!isLongRunning && !request.kind.isRead)
      executionContextOf(c)?.waitUntil(Promise.allSettled([pending]));
    return whenSettled(pending, exchange);
  };
}

/** Consul's 404 for an operation that it lacks may have no body, and would read as an empty result. */
function withAbsenceWarning(
  response: UpstreamResponse,
  { method, kind }: Exchange,
  backend: Backend,
): UpstreamResponse {
  if (response.status !== 404 && response.status !== 405) return response;
  const { origin, path } = kind.operation ?? {};
  if (origin === undefined || !lacks(backend, origin)) return response;
  const warning = warningHeaders([`${method} ${path}: ${absenceText(backend, origin)}`]);
  return { ...response, headers: [...response.headers, ...warning] };
}

/** Sends a `/v1/agent/*` request as the proxy would, for routes that call an agent on a client's behalf. */
export function agentCalls(services: AgentCallDependencies): Dispatch<Omit<ClientRequest, 'kind'>> {
  const toPoolRequest = poolRequests(services.settings.trustedProxies);
  return (request) => {
    const kind = kindOf(request.method, request.target);
    return services.virtualAgent(toPoolRequest({ ...request, kind }), headerOf(request.headers, NODE_HEADER));
  };
}

/**
 * A client's timeout runs from when it sent the blocking query, and allows little more than its wait. Without `wait`, only the
 * agent knows how long that is.
 */
function withRemainingWait(request: PoolRequest, { admission }: Exchange): PoolRequest {
  const { blocking } = request.kind;
  if (blocking === undefined || admission === undefined) return request;
  const { ageMs } = admission;
  const { requestedMs, waitMs } = blocking;
  const plannedMs = requestedMs ? admission.plannedWaitMs(waitMs, request.target) : waitMs;
  return withWait(request, plannedMs - (ageMs < LONG_QUEUE_MS ? 0 : ageMs));
}

function poolRequests(trustedProxies: AddressBlocks): (exchange: ClientRequest) => PoolRequest {
  // Transports cache the encoding of a header list by its identity, so a client's writes share one list.
  const writeHeaders = new WeakMap<HeaderList, HeaderList>();
  const withClientAddress = (endToEnd: HeaderList, { clientAddress, headers }: ClientRequest): HeaderList => {
    const address = addressOf(clientAddress, headers, trustedProxies);
    const list = address === '' ? endToEnd : [...endToEnd, CLIENT_ADDRESS_HEADER, address];
    writeHeaders.set(endToEnd, list);
    return list;
  };
  return (exchange) => {
    const { method, target, kind, body, gone } = exchange;
    let headers = requestHeaders(exchange.headers, exchange.clientAddress);
    // Which instance an ID means can depend on the caller.
    if (!kind.isRead || kind.operation?.routing === 'service-owner')
      headers = writeHeaders.get(headers) ?? withClientAddress(headers, exchange);
    // The client did not choose the agent, so its session must not depend on that agent.
    if (kind.prefer.kind === 'client') headers = [...headers, ...FLOATING];
    return poolRequest({
      method,
      target,
      headers,
      body,
      kind: body.kind === 'stream' ? { ...kind, replay: 'never' } : kind,
      cancel: gone,
      mayWait: kind.isShareable && body.kind !== 'stream',
      reader: exchange.admission,
    });
  };
}

function callServers({ cached, poller }: Dependencies, request: PoolRequest): Promise<UpstreamResponse> {
  if (request.kind.operation?.listsServices) return listServices(cached, request);
  if (poller.backend().kind === 'consul' && asksForPassing(request)) return listPassing(cached, request);
  const pending = cached(request);
  if (request.kind.prefer.kind !== 'client') return pending;
  return pending.then((response) =>
    poller.backend().kind === 'consul' ? withSessionWarning(request, response) : response,
  );
}
