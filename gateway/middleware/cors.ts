/** Cross-origin policy: the gateway's own allowed origins, the agents' CORS headers, and the guard against all others. */

import type { Context, Handler, MiddlewareHandler } from 'hono';
import { cors as honoCors } from 'hono/cors';
import { browserRefusal, isFromBrowser } from '../../shared/http/cross-origin.ts';
import type { Logger } from '../../shared/log.ts';
import type { TokenValidator } from '../cache/token-validator.ts';
import { hasToken } from '../http/caller.ts';
import { exchangeOf, respond } from '../http/context.ts';
import type { Exchange } from '../http/exchange.ts';
import { EMPTY, headerOf, textResponse, toHeaders } from '../http/message.ts';
import { callRoute, type Route, type Wrapper } from '../http/route.ts';
import type { Upstream } from '../upstream/attempt.ts';
import { errorHandler } from './error-handler.ts';

const ALLOW_ORIGIN = 'access-control-allow-origin';
const PREFLIGHT_MAX_AGE_SECONDS = 600;
const REMEDY = 'add it to GATEWAY_CORS_ORIGINS (-cors-origins)';

/** Allows `origins`. Hono's middleware handles only preflights, because it copies every other response into a stream. */
export function cors(origins: readonly string[]): MiddlewareHandler {
  const preflight = honoCors({
    origin: (origin) => allowed(origins, origin),
    maxAge: PREFLIGHT_MAX_AGE_SECONDS,
  });
  return async (c, next) => {
    const { headers } = exchangeOf(c);
    const origin = allowed(origins, headerOf(headers, 'origin'));
    if (isPreflight(c) && origin !== undefined) return preflight(c, next);
    await next();
    c.res.headers.append('Vary', 'Origin');
    if (origin === undefined) return;
    c.res.headers.set(ALLOW_ORIGIN, origin);
    c.res.headers.set('Access-Control-Expose-Headers', '*');
  };
}

/** Gives the gateway's own `/v1` routes the CORS headers of the agents' `http_config.response_headers`. */
export function agentCors({ poller, logger }: Upstream & { readonly logger: Logger }): Wrapper {
  const errorResponse = errorHandler(logger);
  return (next) => async (c) => {
    const headers = poller.commonHeaders();
    if (headerOf(headers, ALLOW_ORIGIN) === undefined) return next(c);
    if (c.req.method === 'OPTIONS') return respond(exchangeOf(c), { status: 204, headers, body: EMPTY });
    const response = await callRoute(next, c).catch((error: unknown) => errorResponse(error, c));
    for (const [name, value] of toHeaders(headers)) response.headers.set(name, value);
    return response;
  };
}

interface GuardDependencies extends Upstream {
  readonly tokens: TokenValidator;
  readonly hostName?: string | undefined;
}

/** Refuses requests from foreign web pages, including DNS rebinding, unless CORS allows their origin or they have a valid token. */
export function originGuard({ hostName, poller, settings, tokens }: GuardDependencies): Wrapper {
  const refusalOf = (exchange: Exchange): string | undefined => {
    const header = (name: string) => headerOf(exchange.headers, name);
    if (!isFromBrowser(header)) return undefined;
    const ofAgents = headerOf(poller.commonHeaders(), ALLOW_ORIGIN);
    const allowedOrigins = settings.corsOrigins.concat(ofAgents ?? []);
    const { localAddress, method } = exchange;
    return browserRefusal(method, header, { allowedOrigins, localAddress, hostName, remedy: REMEDY });
  };
  const refuseUnlessAdmitted = async (c: Context, next: Route): Promise<Response> => {
    const exchange = exchangeOf(c);
    // The first listing brings the origin that the agents allow.
    await poller.refreshIfStale();
    const text = refusalOf(exchange);
    if (text === undefined) return next(c);
    if (!hasToken(exchange)) return respond(exchange, textResponse(403, text));
    const refusal = await tokens.refusal(exchange, true);
    if (refusal !== undefined) return respond(exchange, refusal);
    // Without ACLs any token is accepted, so a page could invent one.
    return tokens.aclsEnabled() === true ? next(c) : respond(exchange, textResponse(403, text));
  };
  return (next) => (c) => (refusalOf(exchangeOf(c)) !== undefined ? refuseUnlessAdmitted(c, next) : next(c));
}

/** Leaves CORS preflights to the following routes. */
export function exceptPreflights(handler: Handler): Handler {
  return (c, next) => (isPreflight(c) ? next() : handler(c, next));
}

function isPreflight(c: Context): boolean {
  const { method, headers } = exchangeOf(c);
  return method === 'OPTIONS' && headerOf(headers, 'access-control-request-method') !== undefined;
}

/** The value of `Access-Control-Allow-Origin` for a request's origin, if it is allowed. */
function allowed(origins: readonly string[], origin: string | undefined): string | undefined {
  return origins.find((each) => each === '*' || each === origin);
}
