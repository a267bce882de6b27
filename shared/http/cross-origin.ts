/** Detects browser requests from foreign origins, which could otherwise reach an unauthenticated local API. */

import { CLUSTER_HEADER } from '../cluster-identity.ts';

export interface OriginPolicy {
  /** The origins that CORS allows. `*` allows every request. */
  readonly allowedOrigins: readonly string[];
  /** The address at which the connection arrived. On loopback, an unknown name in `Host` indicates DNS rebinding. */
  readonly localAddress: string | undefined;
  /** The machine's own name, which often resolves to a loopback address. */
  readonly hostName?: string | undefined;
  /** How to admit an origin, as a clause. */
  readonly remedy: string;
}

/** Returns a request header by its lower-case name. */
export type HeaderLookup = (name: string) => string | undefined;

/** Localhost and IP literals: hosts that a DNS record cannot rebind. */
const FIXED_HOST = /^(?:(?:[a-z0-9-]+\.)*localhost\.?|\d+(?:\.\d+){3}|\[[0-9a-f:.]+\])(?::\d+)?$/;

/** A cheap test that spares other clients the rest. A same-origin GET to a rebound name has only its `User-Agent`. */
export function isFromBrowser(header: HeaderLookup): boolean {
  if (header('origin') !== undefined || header('sec-fetch-site') !== undefined) return true;
  const userAgent = header('user-agent') ?? '';
  return userAgent.startsWith('Mozilla/') && !userAgent.includes('PowerShell/');
}

/** The text of the 403 for a request from a foreign web page, or undefined. Links and non-browser clients never get one. */
export function browserRefusal(
  method: string,
  header: HeaderLookup,
  policy: OriginPolicy,
): string | undefined {
  if (!isFromBrowser(header)) return undefined;
  const origin = header('origin');
  if (policy.allowedOrigins.some((allowed) => allowed === '*' || allowed === origin)) return undefined;
  const host = header('host')?.toLowerCase();
  if (host !== undefined && isRebound(host, policy))
    return `Refused a browser request that arrived on loopback for the unknown host name ${JSON.stringify(host)}. If a reverse proxy on this machine serves that name, admit the page's origin: ${policy.remedy}.`;
  return isCrossOrigin(method, header, host)
    ? `Refused a browser request from another origin. To admit the page's origin, ${policy.remedy}. A reverse proxy must pass on the Host header (nginx: proxy_set_header Host $http_host).`
    : undefined;
}

function isCrossOrigin(method: string, header: HeaderLookup, host: string | undefined): boolean {
  const [origin, site] = [header('origin'), header('sec-fetch-site')];
  // A gateway applies its own policy. A foreign page needs a preflight to send its header.
  if (site === 'same-origin' || header(CLUSTER_HEADER) !== undefined) return false;
  // A proxy may have rewritten Host, so that only `Sec-Fetch-Site` would tell.
  if (site === undefined && header('x-forwarded-for') !== undefined) return false;
  if (origin !== undefined) return hostOf(origin) !== host;
  const isNavigation = method === 'GET' && header('sec-fetch-dest') === 'document';
  return site !== undefined && site !== 'none' && !isNavigation;
}

/** Whether a listen address, without its port, is reachable from this machine only. */
export function isLoopbackHost(host: string): boolean {
  return /^(?:localhost|127(?:\.\d+){3}|::1|\[::1\])$/.test(host);
}

function isRebound(host: string, { allowedOrigins, hostName, localAddress = '' }: OriginPolicy): boolean {
  if (!isLoopbackHost(localAddress.replace(/^::ffff:/, '')) || FIXED_HOST.test(host)) return false;
  if (host.replace(/:\d+$/, '') === hostName?.toLowerCase()) return false;
  return !allowedOrigins.some((origin) => hostOf(origin) === host);
}

function hostOf(origin: string): string {
  return /^https?:\/\/(.+)$/.exec(origin.toLowerCase())?.[1] ?? '';
}
