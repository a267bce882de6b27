/** Responds to requests beyond the rate limits with 429 and `Retry-After`. */

import type { MiddlewareHandler } from 'hono';
import { exchangeOf, respond } from '../http/context.ts';
import type { CheckLimits } from '../rate-limits.ts';

export function rateLimit(check: CheckLimits): MiddlewareHandler {
  return async (c, next) => {
    const exchange = exchangeOf(c);
    const refusal = await check(exchange);
    return refusal === undefined ? next() : respond(exchange, refusal);
  };
}
