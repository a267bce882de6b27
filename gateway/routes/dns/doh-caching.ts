/** The HTTP cache lifetime of a DoH response (RFC 8484 §5.1). */

import { type DnsMessage, FLAG_TC } from '../../../shared/dns/message.ts';
import { RCODE_NOERROR, RCODE_NXDOMAIN, TYPE_SOA } from '../../../shared/dns/record-types.ts';

/**
 * Returns `max-age` in seconds: the smallest answer TTL or, without answers, the negative-caching TTL (RFC
 * 2308 §5: the lesser of the SOA's TTL and minimum). Undefined if the response must not be cached.
 */
export function dohMaxAge(message: DnsMessage): number | undefined {
  const rcode = message.flags & 0xf;
  if ((rcode !== RCODE_NOERROR && rcode !== RCODE_NXDOMAIN) || (message.flags & FLAG_TC) !== 0)
    return undefined;
  if (message.answers.length > 0) {
    let smallest = Number.POSITIVE_INFINITY;
    for (const { ttl } of message.answers) smallest = Math.min(smallest, ttl);
    return smallest;
  }
  const soa = message.authority.find(({ type }) => type === TYPE_SOA);
  if (soa === undefined) return undefined;
  const minimum = soa.rdata.kind === 'soa' ? (soa.rdata.numbers[4] ?? 0) : 0;
  return Math.min(soa.ttl, minimum);
}
