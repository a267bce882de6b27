/** Connects Hono's context to the request's exchange. */

import type { Context } from 'hono';
import { getPath } from 'hono/utils/url';
import { Cancellation } from '../upstream/cancellation.ts';
import { EXCHANGE, type Exchange, type ExchangeBindings } from './exchange.ts';
import { responseHeaders } from './headers.ts';
import { EMPTY, hasNoBody, isBuffered, type UpstreamResponse } from './message.ts';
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

/** With an adapter's exchange, routes match the raw path: `/v1/kv/../../health` is the agent's to redirect. */
export function routingPath(request: Request, options?: { env?: unknown }): string {
  const bindings = options?.env as ExchangeBindings | undefined;
  const target = bindings?.[EXCHANGE]?.target;
  if (target === undefined) return getPath(request);
  const end = target.indexOf('?');
  return end === -1 ? target : target.slice(0, end);
}

/** Turns an upstream response into a `Response`, without its hop-by-hop headers. */
export function respond(exchange: Exchange, upstream: UpstreamResponse): Response {
  const headers = responseHeaders(upstream.headers);
  if (isBuffered(upstream)) exchange.responseBytes = upstream.body.length;
  else {
    if (exchange.method === 'HEAD' || hasNoBody(upstream.status)) {
      // The stream is unwanted, so its failure is too.
      upstream.body.cancel().catch(() => undefined);
      return exchange.toResponse({ status: upstream.status, headers, body: EMPTY });
    }
    exchange.streamEnd = new Cancellation();
  }
  return exchange.toResponse(headers === upstream.headers ? upstream : { ...upstream, headers });
}
