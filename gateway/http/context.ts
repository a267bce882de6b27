/** Connects Hono's context to the request's exchange. */

import type { Context } from 'hono';
import { getPath } from 'hono/utils/url';
import { Cancellation } from '../upstream/cancellation.ts';
import { EXCHANGE, type Exchange, type ExchangeBindings } from './exchange.ts';
import { responseHeaders } from './headers.ts';
import { EMPTY, hasNoBody, isBuffered, type UpstreamResponse } from './message.ts';
import { splitTarget } from './target.ts';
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

/** Routes match the path as agents do: fully decoded, but with its dot segments, which are the agent's to redirect. */
export function routingPath(request: Request, options?: { env?: unknown }): string {
  const bindings = options?.env as ExchangeBindings | undefined;
  const target = bindings?.[EXCHANGE]?.target;
  if (target === undefined) return getPath(request);
  const end = target.indexOf('?');
  const raw = end === -1 ? target : target.slice(0, end);
  return raw.includes('%') ? (splitTarget(raw).path ?? raw) : raw;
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
