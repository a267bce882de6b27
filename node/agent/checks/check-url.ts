/**
 * The URLs of HTTP checks and their redirects, read as Go reads them. `URL` would reject an empty host and IPv6 zones,
 * and rewrite the host, path and query that the target receives.
 */

import { domainToASCII } from 'node:url';
import { fromByteText } from '../../state/collections/byte-text.ts';

/** Every part is a binary string, because a `Location` header need not be UTF-8. */
export interface CheckUrl {
  /** In lower case; empty if absent. */
  readonly scheme: string;
  /** `user:password`, unescaped. */
  readonly credentials: string | undefined;
  /** With the port, if one was given. */
  readonly host: string;
  /** Escaped; may be empty. */
  readonly path: string;
  /** Empty, or starts with `?`. */
  readonly query: string;
}

/** RFC 3986, appendix B. */
const URL_PARTS = /^(?:([a-z][a-z0-9+.-]*):)?(?:\/\/(?:([^/?#]*)@)?([^/?#]*))?([^?#]*)(\?[^#]*)?/i;
const HOST_PARTS = /^(\[.*\]|.*?)(?::(\d*))?$/;
/** Leaves room for a name of 255 characters in escaped UTF-8. */
const MAX_HOST_BYTES = 4096;

/** @param text a binary string @throws Error with Go's message, but without the text, which may hold a password */
export function parseUrl(text: string): CheckUrl {
  if (/[^ -~\x80-\xff]/.test(text)) throw new Error('net/url: invalid control character in URL');
  const [, scheme = '', userinfo, host = '', path = '', query = ''] = URL_PARTS.exec(text) ?? [];
  return {
    scheme: scheme.toLowerCase(),
    credentials:
      userinfo === undefined ? undefined : unescaped(userinfo.includes(':') ? userinfo : `${userinfo}:`),
    host: asciiHost(host),
    path: /^[\w.~$&+,/:;=@!'()*[\]%-]*$/.test(path) ? path : escaped(unescaped(path), /[^\w.~$&+,/:;=@-]/g),
    query: escaped(query, /[ \x80-\xff]/g),
  };
}

/** Resolves a redirect (RFC 3986 §5.2). */
export function resolveUrl(base: CheckUrl, reference: CheckUrl): CheckUrl {
  const { scheme, host, path, query } = reference;
  if (scheme !== '' || host !== '')
    return { ...reference, scheme: scheme || base.scheme, path: withoutDotSegments(path) };
  if (path === '') return { ...base, path: withoutDotSegments(base.path), query: query || base.query };
  const directory = path.startsWith('/') ? '' : base.path.slice(0, base.path.lastIndexOf('/') + 1) || '/';
  return { ...base, path: withoutDotSegments(directory + path), query };
}

/** The host without brackets, which is empty for this machine, and the port. */
export function addressOf({ scheme, host }: CheckUrl): { readonly hostname: string; readonly port: number } {
  const [, name = '', port = ''] = HOST_PARTS.exec(host) ?? [];
  const defaultPort = scheme === 'https' ? 443 : 80;
  return {
    hostname: name.startsWith('[') ? name.slice(1, -1) : name,
    port: port === '' ? defaultPort : Number(port),
  };
}

function asciiHost(given: string): string {
  if (given.length > MAX_HOST_BYTES) throw new Error('host name too long');
  if (!/^(?:\[.*\]|[^:[]*)$|:\d*$/.test(given)) throw new Error('invalid port after host');
  const [, name = '', port] = HOST_PARTS.exec(unescaped(given)) ?? [];
  if (Number(port) > 65535) throw new Error(`dial tcp: address ${port}: invalid port`);
  const ascii = /[\x80-\xff]/.test(name) ? domainToASCII(fromByteText(name)) || name : name;
  if (!isValidHost(ascii)) throw new Error('invalid character in host name');
  return port === undefined ? ascii : `${ascii}:${port}`;
}

/** Whether the text can be sent as a `Host` header. */
export function isValidHost(host: string): boolean {
  return /^[\w.~!$&'()*+,;=:[\]%-]*$/.test(host);
}

function withoutDotSegments(path: string): string {
  if (!path.startsWith('/')) return path;
  const retained: string[] = [];
  for (const segment of path
    .replace(/\/\.\.?$/, '$&/')
    .slice(1)
    .split('/')) {
    if (segment === '..') retained.pop();
    else if (segment !== '.') retained.push(segment);
  }
  return `/${retained.join('/')}`;
}

function escaped(bytes: string, pattern: RegExp): string {
  return bytes.replace(
    pattern,
    (byte) => `%${byte.charCodeAt(0).toString(16).toUpperCase().padStart(2, '0')}`,
  );
}

function unescaped(bytes: string): string {
  return bytes.replace(/%([\da-f]{2})/gi, (_, hex: string) => String.fromCharCode(Number.parseInt(hex, 16)));
}
