/** Connects Hono's context to the request's exchange. */

import type { Context, ExecutionContext } from 'hono';
import { Cancellation } from '../../shared/async/cancellation.ts';
import { EXCHANGE, type Exchange, type ExchangeBindings } from './exchange.ts';
import { responseHeaders } from './headers.ts';
import { EMPTY, hasNoBody, isBuffered, type UpstreamResponse } from './message.ts';
import { splitTarget, targetOfUrl } from './target.ts';
import { openWebExchange } from './web-exchange.ts';

const derived = new WeakMap<Context, Exchange>();

export function exchangeOf(c: Context): Exchange {
  const bindings: ExchangeBindings | undefined = c.env;
  const known = bindings?.[EXCHANGE] ?? derived.get(c);
  if (known !== undefined) return known;
  const exchange = openWebExchange(c);
  derived.set(c, exchange);
  return exchange;
}

/** Undefined except on Workers, and there if the application called `fetch` without one. */
export function executionContextOf(c: Context): ExecutionContext | undefined {
  try {
    return c.executionCtx;
  } catch {
    // Hono has no other way to tell.
    return undefined;
  }
}

/** Routes match the path as agents do: fully decoded, but with its dot segments, which are the agent's to redirect. */
export function routingPath(request: Request, options?: { env?: unknown }): string {
  const bindings = options?.env as ExchangeBindings | undefined;
  return routedPathOf(bindings?.[EXCHANGE]?.target ?? targetOfUrl(request.url));
}

export function routedPathOf(target: string): string {
  const end = target.indexOf('?');
  const raw = end === -1 ? target : target.slice(0, end);
  if (!raw.includes('%')) return raw;
  // Hono's wildcard does not match a line break, which a key or an ID may contain.
  return splitTarget(raw).path?.replace(/[\n\r\u2028\u2029]/g, encodeURIComponent) ?? raw;
}

/** Turns an upstream response into a `Response`, without its hop-by-hop headers. */
export function respond(exchange: Exchange, upstream: UpstreamResponse): Response {
  const headers = responseHeaders(upstream.headers);
  if (isBuffered(upstream)) exchange.responseBytes = upstream.body.length;
  else {
    if (exchange.method === 'HEAD' || hasNoBody(upstream.status)) {
      // The stream is discarded, so its errors are ignored.
      upstream.body.cancel().catch(() => undefined);
      return exchange.toResponse({ status: upstream.status, headers, body: EMPTY });
    }
    exchange.streamEnd = new Cancellation();
  }
  return exchange.toResponse(headers === upstream.headers ? upstream : { ...upstream, headers });
}
