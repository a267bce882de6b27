/** Presents all agents as one: routes each `/v1/agent/*` request as the operation table declares. */

import type { Random } from '../../../shared/env.ts';
import type { Routing } from '../../../shared/model/api/operation.ts';
import { OPERATIONS } from '../../../shared/model/api/operations.ts';
import { derivedHeaders } from '../../http/headers.ts';
import { textResponse, type UpstreamResponse } from '../../http/message.ts';
import { splitTarget } from '../../http/target.ts';
import type { Dispatch, PoolRequest } from '../../upstream/request.ts';
import { createFanOut } from './fan-out.ts';
import { bodyValue, goField } from './json-members.ts';
import { sendToOwner } from './owner-calls.ts';
import { register } from './registration.ts';
import { remove } from './removal.ts';
import { createRouter, type Router, type VirtualAgentOptions } from './router.ts';

/** Directs a request to the named agent, overriding routing. */
export const NODE_HEADER = 'x-proconsul-node';

/** Marks a service or session as owned by the cluster. Only gateways set it; clients' values are stripped. */
export const FLOATING = ['X-Proconsul-Floating', '1'];

const withFloating = derivedHeaders((headers) => [...headers, ...FLOATING]);

const LEAVE_REFUSED =
  'This gateway represents all agents and cannot determine which one should leave. Call the agent directly, or name it in the header X-Proconsul-Node.';

/** A streamed body can be neither parsed for its ID nor sent to several agents. */
const TOO_LARGE = textResponse(
  413,
  'The request body is too large for this gateway. Raise GATEWAY_BODY_LIMIT (-body-limit).',
);

/** @param id the path's parameter */
type Strategy = (request: PoolRequest, id: string) => Promise<UpstreamResponse>;

export function createVirtualAgent(options: VirtualAgentOptions): Dispatch {
  const strategies = strategiesOf(createRouter(options));
  return (request) => {
    const [routing, id] = routingOf(request.method, splitTarget(request.target).path ?? '');
    if (request.body.kind === 'stream' && routing !== 'any-agent') return Promise.resolve(TOO_LARGE);
    return strategies[routing](request, id);
  };
}

/** Longest first, because a path may lie among the IDs of a shorter one. */
const ROUTES = Object.values(OPERATIONS)
  .flatMap(({ method, route, routing }) =>
    routing === undefined
      ? []
      : { method, routing, start: route.replace('*', ''), hasId: route.endsWith('*') },
  )
  .sort((a, b) => b.start.length - a.start.length);

/**
 * @param path decoded, starting with `/v1/agent/`
 * @returns 'any-agent' for unknown endpoints, wrong methods and empty IDs, which every agent rejects
 */
export function routingOf(method: string, path: string): readonly [routing: Routing, id: string] {
  for (const entry of ROUTES) {
    const { length } = entry.start;
    const fits = entry.hasId ? path.length > length && path[length - 1] === '/' : path.length === length;
    if (fits && entry.method === method && path.startsWith(entry.start))
      return [entry.routing, path.slice(length)];
  }
  return ['any-agent', ''];
}

function strategiesOf(router: Router): Readonly<Record<Routing, Strategy>> {
  const { clock, dispatch, poller, pool, sendTo, tokens, width, withKey } = router;
  const fanOut = createFanOut(pool, sendTo, tokens, () => clock.monotonicMs(), width);
  const nextHeartbeatId = heartbeatIds(router.random);
  return {
    'register-service': (request) => registerService(router, request),
    'register-check': (request) => registerCheck(router, request),
    'remove-service': (given, id) =>
      withKey((request) => remove(router, { kind: 'service', id, request }))(floating(given)),
    'remove-check': (given, id) => remove(router, { kind: 'check', id, request: floating(given) }),
    'service-owner': (request, id) => sendToOwner(router, { kind: 'service', id, request }),
    recheck: (request, id) => sendToOwner(router, { kind: 'service', id, request, isRelayable: true }),
    heartbeat: (given, id) => {
      const request = { ...given, requestId: nextHeartbeatId(), headers: poller.named(given.headers) };
      return sendToOwner(router, { kind: 'check', id, request, isRelayable: true });
    },
    'merge-lists': (request) => fanOut.mergeLists(floating(request)),
    'merge-health': fanOut.mergeHealth,
    'every-agent': fanOut.broadcast,
    'node-maintenance': fanOut.broadcast,
    'named-agent': async () => textResponse(403, LEAVE_REFUSED),
    'any-agent': (request) => dispatch(request),
  };
}

/** The IDs let an agent ignore an abandoned attempt that arrives after the relayed one. */
function heartbeatIds(random: Random): () => string {
  /** Drawn on first use, because Workers have no randomness in their global scope. */
  let prefix: string | undefined;
  let count = 0;
  return () => {
    prefix ??= random.next().toString(36).slice(2);
    return `${prefix}-${++count}`;
  };
}

function registerService(router: Router, given: PoolRequest): Promise<UpstreamResponse> {
  const id = fieldOf(given, 'ID', 'Name');
  if (id === '') return router.dispatch(given);
  const named = floating({ ...given, headers: router.poller.named(given.headers) });
  return router.withKey((request) => register(router, { kind: 'service', id, request }))(named);
}

/** A service's check goes to that service's agent. A node check goes to its current owner, or is placed by its ID. */
function registerCheck(router: Router, request: PoolRequest): Promise<UpstreamResponse> {
  const serviceId = fieldOf(request, 'ServiceID', 'service_id');
  if (serviceId !== '') return sendToOwner(router, { kind: 'service', id: serviceId, request });
  const id = fieldOf(request, 'ID', 'Name');
  return id === '' ? router.dispatch(request) : register(router, { kind: 'check', id, request });
}

function floating(request: PoolRequest): PoolRequest {
  return { ...request, headers: withFloating(request.headers) };
}

/** Returns the first non-empty field of `names`, decoded as an agent would, or ''. */
function fieldOf({ body }: PoolRequest, ...names: readonly string[]): string {
  const parsed = body.kind === 'bytes' ? bodyValue(body.bytes) : undefined;
  const values = names.map((name) => goField(parsed, name));
  return values.find((value) => typeof value === 'string' && value !== '')?.toString() ?? '';
}
