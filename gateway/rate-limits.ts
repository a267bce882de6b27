/** Per-token and per-address rate limits, for HTTP requests and DNS queries. */

import type { RateLimit } from '../shared/async/token-bucket.ts';
import type { Clock } from '../shared/env.ts';
import { type AddressBlocks, addressKey, addressOf, tokenOf } from './http/caller.ts';
import type { Exchange } from './http/exchange.ts';
import { textResponse, type UpstreamResponse } from './http/message.ts';
import { createLimiter, type SharedBuckets } from './rate-limiter.ts';

type Source = Pick<Exchange, 'clientAddress' | 'headers' | 'target'>;

/**
 * Counts a request.
 * @returns the 429 response, or undefined if the request is allowed
 */
export type CheckLimits = (source: Source) => Promise<UpstreamResponse | undefined>;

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

/** @returns undefined when nothing is limited */
export function createRateLimits(options: RateLimitsOptions): CheckLimits | undefined {
  const { trustedProxies, shared, clock, onRefused } = options;
  const limit = (by: LimitedBy, rate: RateLimit | 'none', keyOf: (source: Source) => string) =>
    rate === 'none' ? [] : [{ by, rate, whoSends: keyOf, admit: createLimiter(rate, shared, clock) }];
  const limits = [
    ...limit('address', options.addressLimit, ({ clientAddress, headers }) =>
      addressKey(addressOf(clientAddress, headers, trustedProxies)),
    ),
    // Anonymous requests are limited by their address alone.
    ...limit('token', options.tokenLimit, ({ target, headers }) => tokenOf(target, headers)),
  ];
  if (limits.length === 0) return undefined;
  return async (source) => {
    for (const { by, rate, whoSends, admit } of limits) {
      const key = whoSends(source);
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
