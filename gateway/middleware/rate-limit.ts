/** Per-token and per-address rate limits. Excess requests get 429 with `Retry-After`. */

import type { MiddlewareHandler } from 'hono';
import type { Clock } from '../../shared/env.ts';
import type { RateLimit } from '../../shared/token-bucket.ts';
import { type AddressBlocks, addressKey, addressOf, tokenOf } from '../http/caller.ts';
import { exchangeOf, respond } from '../http/context.ts';
import type { Exchange } from '../http/exchange.ts';
import { textResponse, type UpstreamResponse } from '../http/message.ts';
import { createLimiter, type SharedBuckets } from '../rate-limiter.ts';
import type { Services } from '../services.ts';

/**
 * Counts a request.
 * @returns the 429 response, or undefined if the request is allowed
 */
export type CheckLimits = (exchange: Exchange) => Promise<UpstreamResponse | undefined>;

export type LimitedBy = 'token' | 'address';

export interface RateLimitsOptions {
  readonly tokenLimit: RateLimit | 'none';
  readonly addressLimit: RateLimit | 'none';
  readonly trustedProxies: AddressBlocks;
  readonly shared: SharedBuckets | undefined;
  readonly clock: Clock;
  readonly onRefused: (by: LimitedBy) => void;
}

const SUBJECTS: Readonly<Record<LimitedBy, string>> = {
  token: 'with this ACL token',
  address: 'from this address',
};

export function rateLimit({ settings, sharedBuckets, counters, clock }: Services): MiddlewareHandler {
  const check = createRateLimits({
    ...settings,
    shared: sharedBuckets,
    clock,
    onRefused: (by) => counters.limited.add(by),
  });
  return async (c, next) => {
    const exchange = exchangeOf(c);
    const refusal = await check?.(exchange);
    return refusal === undefined ? next() : respond(exchange, refusal);
  };
}

/** @returns undefined when nothing is limited */
export function createRateLimits(options: RateLimitsOptions): CheckLimits | undefined {
  const { trustedProxies, shared, clock, onRefused } = options;
  const limit = (by: LimitedBy, rate: RateLimit | 'none', keyOf: (exchange: Exchange) => string) =>
    rate === 'none' ? [] : [{ by, rate, whoSends: keyOf, admit: createLimiter(rate, shared, clock) }];
  const limits = [
    ...limit('address', options.addressLimit, ({ clientAddress, headers }) =>
      addressKey(addressOf(clientAddress, headers, trustedProxies)),
    ),
    // Anonymous requests are limited by their address alone.
    ...limit('token', options.tokenLimit, ({ target, headers }) => tokenOf(target, headers)),
  ];
  if (limits.length === 0) return undefined;
  return async (exchange) => {
    for (const { by, rate, whoSends, admit } of limits) {
      const key = whoSends(exchange);
      const waitMs = by === 'token' && key === '' ? 0 : await admit(`${by}:${key}`);
      if (waitMs === 0) continue;
      onRefused(by);
      const seconds = Math.max(1, Math.ceil(waitMs / 1000));
      const text = `Too many requests ${SUBJECTS[by]}: this gateway allows ${rate.perSecond} per second with a burst of ${rate.burst}. Try again in ${seconds} s.`;
      return textResponse(429, text, ['Retry-After', String(seconds)]);
    }
    return undefined;
  };
}
