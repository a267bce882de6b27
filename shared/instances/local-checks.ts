/** Recognizes checks that probe whichever machine runs them. */

import { parseIp } from '../formats/ip.ts';
import type { CheckDefinition } from '../model/definitions.ts';
import { NETWORK_TARGETS } from './check-targets.ts';

/** The host of a URL, `host:port` or `host:port/service`. It is empty in `:port`. */
const HOST = /^(?:https?:\/\/(?:[^/?#]*@)?)?(?:\[([^\]]*)\]|([^:/?#]+)|(?=:\d))/i;
/** The names of RFC 6761, and those in the hosts files of common systems. */
const LOOPBACK_NAME =
  /^(?:(?:[\w.-]+\.)?localhost|localhost[46]?(?:\.localdomain[46]?)?|ipv?6-(?:localhost|loopback)|loopback)$/;
const IPV4_PART = /^(?:0x[\da-f]+|\d+)$/;

/**
 * Whether the target is loopback, unspecified or omitted. Servers apply this rule to log entries, so a change to it
 * needs a protocol level.
 */
export function probesLocalhost(check: CheckDefinition): boolean {
  return NETWORK_TARGETS.some((field) => isLocalTarget(check[field] ?? ''));
}

/** @param address a host name or IP address without a port */
export function isLocalAddress(address: string): boolean {
  return isLocalTarget(address) || (address.includes(':') && isLocalHost(address));
}

function isLocalTarget(target: string): boolean {
  const match = HOST.exec(target);
  const host = match?.[1] ?? match?.[2];
  return match !== null && (host === undefined || isLocalHost(host));
}

function isLocalHost(text: string): boolean {
  const host = text.toLowerCase().replace(/%.*|\.$/s, '');
  if (!host.includes(':')) return LOOPBACK_NAME.test(host) || isLocalIpv4(host);
  const bytes = parseIp(host);
  if (bytes?.length === 4) return isLocalIpv4(bytes.join('.'));
  return bytes?.every((byte, at) => byte === 0 || (at === 15 && byte === 1)) === true;
}

/** Resolvers accept the forms of `inet_aton`: up to four numbers in any base, of which the last fills the rest. */
function isLocalIpv4(host: string): boolean {
  const parts = host.split('.');
  if (parts.length > 4 || !parts.every((part) => IPV4_PART.test(part))) return false;
  const numbers = parts.map((part) => (/^0\d/.test(part) ? Number.parseInt(part, 8) : Number(part)));
  const [first = 0] = numbers;
  return (
    (parts.length === 1 ? Math.floor(first / 2 ** 24) : first) === 127 || numbers.every((each) => each === 0)
  );
}
