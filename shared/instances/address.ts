/** Recognizes host names, IP addresses and `host:port`. */

import { parseIp } from '../formats/ip.ts';

export const EXPECTED_ADDRESS = 'a host name or IP address without a port';

const LABEL = /^(?!-)[\p{L}\p{M}\p{N}_-]{1,63}$/u;
/** Mistyped IPv4 addresses, ranges and MAC addresses, whose characters are all legal in a host name. */
const NOT_A_NAME =
  /^[\d.-]+$|\.\d+\.?$|^\d+\.\d+\.\d+\.[^.]*$|^([\da-f]{2}-){5}[\da-f]{2}$|^([\da-f]{4}\.){2}[\da-f]{4}$/i;

/** An IPv6 address may have a zone. */
export function isIp(text: string): boolean {
  return parseIp(text.includes(':') ? text.replace(/%[\w.-]+$/, '') : text) !== undefined;
}

/** Whether the text is an IP address or could be a host name. */
export function isHost(text: string): boolean {
  if (text.length > 254) return false;
  const labels = text.replace(/\.$/, '').split('.');
  return (
    isIp(text) ||
    (!NOT_A_NAME.test(halfWidth(text).replace(/\p{N}/gu, '0')) && labels.every((label) => LABEL.test(label)))
  );
}

/** Replaces the full-width characters of East Asian input methods with ASCII. */
export function halfWidth(text: string): string {
  return text.replace(/[！-～。]/g, (char) => (char === '。' ? '.' : char.normalize('NFKC')));
}

/** Splits `host:port` and `[IPv6]:port` without validating the parts. Any other text is a host without a port. */
export function hostAndPort(text: string): { readonly host: string; readonly port: string } {
  const [, ipv6, host = text, port = ''] = /^(?:\[([^\]]+)\]|([^\s:/]*))(?::(\d+))?$/.exec(text) ?? [];
  return { host: ipv6 ?? host, port };
}
