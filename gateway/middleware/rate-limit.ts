/** Responds to requests beyond the rate limits with 429 and `Retry-After`. */

import { exchangeOf, respond } from '../http/context.ts';
import type { Wrapper } from '../http/route.ts';
import type { CheckLimits } from '../rate-limits.ts';

export function rateLimit(check: CheckLimits | undefined): Wrapper {
  if (check === undefined) return (next) => next;
  return (next) => async (c) => {
    const exchange = exchangeOf(c);
    const refusal = await check(exchange);
    return refusal === undefined ? next(c) : respond(exchange, refusal);
  };
}
