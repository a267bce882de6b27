/** Identifies a request's caller for rate limiting: its ACL token and its address behind trusted proxies. */

import { formatIp, parseIp } from '../../shared/formats/ip.ts';
import { forwardedAddress } from '../../shared/http/forwarded-for.ts';
import { ANONYMOUS_SECRET } from '../../shared/model/acl.ts';
import { type HeaderList, headerOf } from './message.ts';
import { queryValue, splitTarget } from './target.ts';

/**
 * Uses the agents' precedence: `?token`, `X-Consul-Token`, `Authorization: Bearer`. Returns '' without a
 * token.
 */
export function tokenOf(target: string, headers: HeaderList): string {
  const given =
    (target.includes('?') && queryValue(splitTarget(target).query, 'token')) ||
    headerOf(headers, 'x-consul-token');
  if (given) return given;
  const [scheme, token] = (headerOf(headers, 'authorization') ?? '').trim().split(/\s+/, 2);
  return scheme?.toLowerCase() === 'bearer' ? (token ?? '') : '';
}

/** Whether the request has a token other than the anonymous one, whose secret is public. */
export function hasToken({
  target,
  headers,
}: {
  readonly target: string;
  readonly headers: HeaderList;
}): boolean {
  const token = tokenOf(target, headers);
  return token !== '' && token !== ANONYMOUS_SECRET;
}

/** A set of CIDR blocks. */
export interface AddressBlocks {
  readonly isEmpty: boolean;
  /** Returns false for an invalid address. */
  has(address: string): boolean;
}

export const NO_BLOCKS: AddressBlocks = { isEmpty: true, has: () => false };

/** @returns undefined unless every entry is a CIDR block or a single address */
export function parseBlocks(texts: readonly string[]): AddressBlocks | undefined {
  const blocks = texts.map((text) => {
    const [, address = '', bits] = /^([^/]+)(?:\/(\d{1,3}))?$/.exec(text) ?? [];
    const network = parseIp(address);
    const size = 8 * (network?.length ?? 0);
    return { network, bits: Number(bits ?? size), size };
  });
  if (blocks.some(({ network, bits, size }) => network === undefined || bits > size)) return undefined;
  return {
    isEmpty: blocks.length === 0,
    has: (text) => {
      const address = parseIp(text);
      return blocks.some(({ network, bits, size }) => {
        if (address === undefined || network === undefined || 8 * address.length !== size) return false;
        return network.every((byte, i) => {
          const mask = 0xff00 >> Math.min(8, Math.max(0, bits - 8 * i));
          return ((byte ^ (address[i] ?? 0)) & mask & 0xff) === 0;
        });
      });
    },
  };
}

/** Maximum `X-Forwarded-For` entries examined. Real proxy chains are far shorter. */
const MAX_HOPS = 32;

/**
 * Returns the peer address or, if the peer is a trusted proxy, the rightmost untrusted `X-Forwarded-For`
 * entry. The client can forge entries further left.
 */
export function addressOf(connected: string, headers: HeaderList, trusted: AddressBlocks): string {
  if (trusted.isEmpty || !trusted.has(connected)) return connected;
  const forwarded = headers.filter(
    (_, i) => i % 2 === 1 && headers[i - 1]?.toLowerCase() === 'x-forwarded-for',
  );
  const hops = forwarded.flatMap((value) => value.split(',')).map(forwardedAddress);
  const isAClient = (hop: string) => hop !== '' && !trusted.has(hop);
  return hops.slice(-MAX_HOPS).findLast(isAClient) ?? connected;
}

/** Groups IPv6 addresses by /64, because one client usually controls the whole prefix. */
export function addressKey(address: string): string {
  const bytes = address.includes(':') ? parseIp(address.split('%', 1)[0] ?? '') : undefined;
  return bytes?.length === 16 ? `${formatIp(bytes.fill(0, 8))}/64` : address;
}
