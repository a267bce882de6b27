/** The request pipeline: decode, normalize the path, route, authorize, handle, respond, log. */

import { type Admission, declaredBytes } from '../../shared/callers/admission.ts';
import type { CallerTable } from '../../shared/callers/caller-table.ts';
import { CLUSTER_HEADER, WRONG_CLUSTER_STATUS } from '../../shared/cluster-identity.ts';
import { ConsulError, toConsulError } from '../../shared/errors.ts';
import { withoutPorts } from '../../shared/http/forwarded-for.ts';
import { HeldRequests } from '../../shared/http/held-requests.ts';
import { endsInId } from '../../shared/http/id-paths.ts';
import { isWatchTarget } from '../../shared/load/ledger.ts';
import { createTokenEpochs } from '../acl/token-epochs.ts';
import { traced } from '../lib/telemetry.ts';
import { ChunkedBody } from '../rpc/chunked-body.ts';
import { type AccessRules, accessRules } from './access.ts';
import { beginAudit } from './audit.ts';
import { requirePermissions } from './authorize.ts';
import { SHUTTING_DOWN } from './blocking-query-tracker.ts';
import { NO_MEMORY } from './large-replies.ts';
import { countLookup } from './lookups.ts';
import type { Incoming, Outgoing } from './message.ts';
import type { HttpConfig, HttpDependencies } from './options.ts';
import { QuerySyntaxError } from './query-string.ts';
import {
  errorReply,
  hasToken,
  isStream,
  NOT_FOUND,
  type Reply,
  type StreamReply,
  textReply,
} from './reply.ts';
import { CLIENT_ADDRESS_HEADER, type HttpContext, HttpRequest } from './request.ts';
import { logFailed, logFinished, maskedUrl } from './request-log.ts';
import { apiCounters, countOutcome, requestTimers } from './request-metrics.ts';
import { redirectReply, sendReply, sendStream } from './respond.ts';
import type { Route, Router } from './router.ts';
import { unroutedReply } from './ui.ts';
import { passingWarner, rejectUnsupportedParameters } from './unsupported-parameters.ts';
import { cleanPath, escapePath, parseTarget, type RequestTarget } from './url-path.ts';

const NO_HEADERS: readonly string[] = [];
const EMPTY_FAILURE: Reply = { status: 500, headers: NO_HEADERS, body: '' };
/** Never sent. The status is nginx's for this case, and appears in the audit log. */
const CLIENT_GONE: Reply = { status: 499, headers: NO_HEADERS, body: '' };
const UNPRINTABLE: Reply = { status: 400, headers: NO_HEADERS, body: '' };
/** The response of Go's HTTP server to a malformed request. */
const BAD_REQUEST: Reply = { ...textReply(400, '400 Bad Request'), closes: true };

/** Handles requests under one configuration. A reload creates a new dispatcher. */
export interface Dispatcher {
  dispatch(incoming: Incoming, response: Outgoing): void;
}

/** @throws Error when a setting cannot be used, such as a malformed CIDR block */
export function createDispatcher(
  router: Router,
  dependencies: HttpDependencies,
  config: HttpConfig,
  lifetime: Pick<HttpContext, 'waits' | 'cache'>,
): Dispatcher {
  const tokenEpochs = createTokenEpochs(dependencies.callers, dependencies.env.clock);
  const holds = new HeldRequests(dependencies.env);
  const context: HttpContext = { dependencies, config, tokenEpochs, holds, dispatch, ...lifetime };
  const rules = accessRules(config);
  const { audit, callerTable, log, env, lookups, metrics } = dependencies;
  const requestTimer = metrics === undefined ? () => undefined : requestTimers(metrics, router.routes);
  const countersOf = metrics === undefined ? () => undefined : apiCounters(metrics, config.nodeName);
  const warningOfPassing = passingWarner(log, env.clock);

  /** @param callers undefined for the parts of a batch, which was admitted as a whole */
  function dispatch(incoming: Incoming, response: Outgoing, callers?: CallerTable): void {
    const target = parseTarget(incoming.url ?? '/');
    const early = target === undefined ? BAD_REQUEST : replyBeforeRouting(incoming, target);
    if (target === undefined || early !== undefined) {
      sendReply(incoming, response, early ?? BAD_REQUEST, NO_HEADERS, false);
      return;
    }
    const match = router.match(target.path, incoming.method);
    if (match === undefined || match === 'add-slash') {
      const method = incoming.method ?? 'GET';
      const reply =
        match === undefined
          ? unroutedReply(incoming, target.path, config)
          : redirectReply(method, withQuery(`${escapePath(target.path)}/`, target.rawQuery));
      sendPage(incoming, response, reply, target.path.startsWith('/v1/') ? rules.unrouted : rules.configured);
      return;
    }
    serve(incoming, response, target, match, callers);
  }

  function sendPage(incoming: Incoming, response: Outgoing, reply: Reply, headers: readonly string[]): void {
    try {
      sendReply(incoming, response, reply, headers, false);
    } catch (error) {
      // For example, an invalid configured header.
      logFailed(log, incoming, toConsulError(error));
      sendReply(incoming, response, reply, NO_HEADERS, false);
    }
  }

  function replyBeforeRouting(incoming: Incoming, target: RequestTarget): Reply | undefined {
    if (target.mayBeUnclean && endsInId(target.path)) return undefined;
    if (!target.isPrintable && !config.disableHttpUnprintableCharFilter) return UNPRINTABLE;
    if (!target.path.startsWith('/')) return NOT_FOUND;
    if (!target.mayBeUnclean) return undefined;
    const clean = cleanPath(target.path);
    if (clean === target.path) return undefined;
    const slash = router.match(clean) === 'add-slash' ? '/' : '';
    return redirectReply(incoming.method ?? 'GET', withQuery(escapePath(clean) + slash, target.rawQuery));
  }

  function serve(
    incoming: Incoming,
    response: Outgoing,
    target: RequestTarget,
    match: Route,
    callers: CallerTable | undefined,
  ): void {
    const isLogged = log.isEnabled('DEBUG');
    const timer = requestTimer(incoming.method ?? 'GET', match);
    const counters = countersOf(match, incoming.method ?? 'GET');
    counters?.calls.add();
    const startedMs = isLogged || timer !== undefined ? env.clock.monotonicMs() : 0;
    const request = new HttpRequest(incoming, response, target, match.path, context);
    const audited = audit && beginAudit(audit, env.clock, request, incoming);
    let endWatch: (() => void) | undefined;
    let admission: Admission | undefined;
    const respond = (reply: Reply | StreamReply): void => {
      // A chunked body is counted while it is written.
      if (!isStream(reply) && !(reply.body instanceof ChunkedBody)) admission?.countBytes(reply.body.length);
      endWatch?.();
      endWatch = undefined;
      request.release();
      audited?.(reply.status);
      const isGone = response.destroyed;
      // A cancelled read is no failure of the agent.
      if (counters !== undefined && !(isGone && reply.status >= 500 && request.method === 'GET'))
        countOutcome(counters, reply);
      try {
        if (isStream(reply)) sendStream(response, reply, rules.headers);
        else {
          sendReply(
            incoming,
            response,
            closingWhenDone(reportingLostLeader(request, warningOfPassing(request, incoming, reply))),
            rules.headers,
            true,
            admission,
          );
        }
      } catch (error) {
        // For example, an invalid configured header. Fail this request without crashing the agent.
        logFailed(log, incoming, toConsulError(error));
        response.destroy();
      }
      if (!isStream(reply) && reply.error !== undefined && reply.error !== SHUTTING_DOWN && !isGone)
        logFailed(log, incoming, reply.error, request.isFromGateway, !hasToken(request.token()));
      if (!isLogged && timer === undefined) return;
      const tookMs = env.clock.monotonicMs() - startedMs;
      timer?.add(tookMs);
      if (isLogged) logFinished(log, incoming, tookMs);
    };
    try {
      if (lookups !== undefined) endWatch = countLookup(lookups, request, match);
      admission = callers && admit(callers, incoming, request, match, response);
      if (callers && !admission) return void respond({ ...NO_MEMORY, closes: true });
      const run = config.isTracing ? tracedHandle : handle;
      const reply =
        admission?.ready?.then((mayRun) => (mayRun ? run(request, match, rules) : CLIENT_GONE)) ??
        run(request, match, rules);
      // While a client agent holds a read, another cluster can replace its own.
      const finish = (late: Reply | StreamReply) =>
        respond((request.method === 'GET' && !isStream(late) && misdirected(request)) || late);
      if (reply instanceof Promise)
        (admission?.paced(reply) ?? reply).then(finish, (error: unknown) => respond(failureReply(error)));
      else respond(reply);
    } catch (error) {
      respond(failureReply(error));
    }
  }

  /** A stale read shows that its server has lost the leader, even if the endpoint has no query metadata. */
  function reportingLostLeader({ rawQuery }: HttpRequest, reply: Reply): Reply {
    if (!STALE_PARAMETER.test(rawQuery) || dependencies.backend.leaderlessMs?.() === undefined) return reply;
    if (reply.headers.includes('X-Consul-Knownleader')) return reply;
    return { ...reply, headers: [...reply.headers, 'X-Consul-Knownleader', 'false'] };
  }

  /** Disables keep-alive during shutdown. */
  function closingWhenDone(reply: Reply): Reply {
    return lifetime.waits.isClosing ? { ...reply, closes: true } : reply;
  }

  return { dispatch: (incoming, response) => dispatch(incoming, response, callerTable) };
}

/** @returns undefined if the request is refused for lack of memory @throws QuerySyntaxError */
function admit(
  callers: CallerTable,
  incoming: Incoming,
  request: HttpRequest,
  route: Route,
  response: Outgoing,
): Admission | undefined {
  const { isFromGateway, method, rawTarget } = request;
  // A gateway's own requests have no such header. It only selects a queue, so a forged one gains no permission.
  const forwardedFor = isFromGateway ? request.header('x-forwarded-for') : undefined;
  // A gateway cancels a write on purpose, and may retry it elsewhere.
  const isWrite = method !== 'GET' && !isFromGateway;
  const isBuffered = 'body' in incoming && incoming.body instanceof Uint8Array;
  const bodyBytes = method === 'GET' ? 0 : declaredBytes(request.header('content-length'));
  const caller = callers.of(
    request.token(),
    forwardedFor === undefined ? request.remoteAddress || '127.0.0.1' : withoutPorts(forwardedFor),
  );
  const arrival = {
    isForwarded: isFromGateway,
    isWatcher: route.isEndless || (method === 'GET' && isWatchTarget(rawTarget)),
    isWrite,
    isBodyPending:
      isWrite && !isBuffered && (bodyBytes > 0 || request.header('transfer-encoding') !== undefined),
    bodyBytes,
  };
  if (!caller.admits(arrival)) return undefined;
  const admission = callers.admit(caller, arrival);
  request.admission = admission;
  response.once('close', () => admission.end());
  return admission;
}

const STALE_PARAMETER = /(?:^|&)(?:max_)?stale(?:[=&]|$)/;

/** A forged header can only restrict access further. */
function sendersOf(request: HttpRequest): readonly string[] {
  const client = request.header(CLIENT_ADDRESS_HEADER);
  return client === undefined ? [request.remoteAddress] : [request.remoteAddress, client];
}

/** Refuses a gateway's request that is meant for another cluster. */
function misdirected(request: HttpRequest): Reply | undefined {
  const wanted = request.header(CLUSTER_HEADER);
  const problem = wanted && request.context.dependencies.agent.cluster?.requestProblem(wanted);
  return problem ? textReply(WRONG_CLUSTER_STATUS, problem) : undefined;
}

/** Runs the checks that precede the handler, in the same order as Consul. */
function handle(
  request: HttpRequest,
  match: Route,
  rules: AccessRules,
): Reply | StreamReply | Promise<Reply | StreamReply> {
  const refusal = misdirected(request);
  if (refusal !== undefined) return refusal;
  if (request.rawQuery !== '') request.query;
  const foreign = rules.originRefusal(request);
  if (foreign !== undefined) return textReply(403, foreign);
  if (rules.isBlocked(request.path))
    throw new ConsulError('permission-denied', 403, 'Endpoint is blocked by agent configuration');
  const { method } = request;
  const handler = match.handlers.get(method) ?? match.anyMethod;
  if (handler === undefined) {
    if (method === 'OPTIONS') return { status: 200, headers: ['Allow', match.allow], body: '' };
    // This path would otherwise name the service `register/…`.
    const hint = request.path.startsWith('/v1/agent/service/register/')
      ? '\nTo register a service, use /v1/agent/service/register without a trailing slash or ID.'
      : '';
    const error = new ConsulError('method-not-allowed', 405, `method ${method} not allowed${hint}`);
    return errorReply(error, ['Allow', match.allow]);
  }
  const isWrite = method !== 'GET' && method !== 'OPTIONS' && method !== 'HEAD';
  if (isWrite && !sendersOf(request).every(rules.mayWrite))
    throw new ConsulError('permission-denied', 403, 'Access is restricted');
  request.refusePartition();
  if (request.rawQuery !== '') rejectUnsupportedParameters(request, match);
  const needs = match.needs.get(method);
  const authorized = needs && requirePermissions(request, needs(request.context.config.nodeName));
  return authorized === undefined ? handler(request) : authorized.then(() => handler(request));
}

function tracedHandle(request: HttpRequest, match: Route, rules: AccessRules): Promise<Reply | StreamReply> {
  const attributes = {
    'http.request.method': request.method,
    'http.route': match.path,
    'url.path': maskedUrl(request.path),
  };
  const work = async () => handle(request, match, rules);
  return traced(`${request.method} ${match.path}`, 'server', attributes, work, request.header('traceparent'));
}

function failureReply(error: unknown): Reply {
  return error instanceof QuerySyntaxError ? EMPTY_FAILURE : errorReply(error);
}

function withQuery(path: string, rawQuery: string): string {
  return rawQuery === '' ? path : `${path}?${rawQuery}`;
}
