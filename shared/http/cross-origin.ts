/** Detects browser requests from foreign origins, which could otherwise reach an unauthenticated local API. */

export interface OriginPolicy {
  /** The configured `Access-Control-Allow-Origin` value: one origin, or `*` to allow every request. */
  readonly allowedOrigin: string | undefined;
  /** The server listens on loopback only, so any DNS name in `Host` other than localhost indicates DNS rebinding. */
  readonly isLoopback: boolean;
}

/** Returns a request header by its lower-case name. */
export type HeaderLookup = (name: string) => string | undefined;

/** Localhost and IP literals: hosts that a DNS record cannot rebind. */
const FIXED_HOST = /^(?:(?:[a-z0-9-]+\.)*localhost\.?|\d+(?:\.\d+){3}|\[[0-9a-f:.]+\])(?::\d+)?$/;

/** Whether a web page on another origin sent the request. Following a link and non-browser clients never count. */
export function isForeignBrowserRequest(method: string, header: HeaderLookup, policy: OriginPolicy): boolean {
  const { allowedOrigin, isLoopback } = policy;
  const origin = header('origin');
  const site = header('sec-fetch-site');
  // A same-origin GET to a rebound name carries neither header.
  if (origin === undefined && site === undefined && !isBrowser(header('user-agent'))) return false;
  if (allowedOrigin === '*' || (origin !== undefined && origin === allowedOrigin)) return false;
  const host = header('host')?.toLowerCase();
  if (isLoopback && host !== undefined && !FIXED_HOST.test(host) && host !== hostOf(allowedOrigin))
    return true;
  // A proxy rewrites Host and applies its own policy. A foreign page needs a preflight to send this header.
  if (header('x-forwarded-for') !== undefined || site === 'same-origin') return false;
  if (origin !== undefined) return hostOf(origin) !== host;
  const isNavigation = method === 'GET' && header('sec-fetch-dest') === 'document';
  return site !== undefined && site !== 'none' && !isNavigation;
}

/** Whether a listen address, without its port, is reachable from this machine only. */
export function isLoopbackHost(host: string): boolean {
  return /^(?:localhost|127(?:\.\d+){3}|::1|\[::1\])$/.test(host);
}

function isBrowser(userAgent = ''): boolean {
  return userAgent.startsWith('Mozilla/') && !userAgent.includes('PowerShell/');
}

function hostOf(origin = ''): string {
  return /^https?:\/\/(.+)$/.exec(origin.toLowerCase())?.[1] ?? '';
}
