/** Configured HTTP access restrictions and response headers. */

import { hostname } from 'node:os';
import { browserRefusal, isFromBrowser } from '../../shared/http/cross-origin.ts';
import { inNetworks } from '../config/addresses.ts';
import type { HttpConfig } from './options.ts';
import { hasToken } from './reply.ts';
import type { HttpRequest } from './request.ts';

export interface AccessRules {
  isBlocked(path: string): boolean;
  originRefusal(request: HttpRequest): string | undefined;
  mayWrite(remoteAddress: string): boolean;
  /** Alternating header names and values for every API endpoint. */
  readonly headers: readonly string[];
  /** Only the user-configured headers, which also apply to UI pages and unknown paths. */
  readonly configured: readonly string[];
  /** The headers for unknown paths and redirects under `/v1`. */
  readonly unrouted: readonly string[];
}

/** Precomputes the rules that each request is checked against. */
export function accessRules(config: HttpConfig): AccessRules {
  const { allowWriteHttpFrom, blockEndpoints } = config;
  // Unix socket clients have no IP address, so they match no network.
  const isWriter = allowWriteHttpFrom.length === 0 ? () => true : inNetworks(allowWriteHttpFrom);
  const configured = Object.entries(config.responseHeaders).flatMap(([name, value]) => [
    canonicalHeader(name),
    value,
  ]);
  const translates = config.translateWanAddrs ? ['X-Consul-Translate-Addresses', 'true'] : [];
  const isCachingConfigured = Object.keys(config.responseHeaders).some((name) =>
    /^cache-control$/i.test(name),
  );
  // A CDN stores responses without this header by file extension, and serves them without a token.
  const uncached = isCachingConfigured ? configured : ['Cache-Control', 'no-store', ...configured];
  return {
    isBlocked: (path) => blockEndpoints.some((prefix) => path.startsWith(prefix)),
    originRefusal: originGuard(config),
    mayWrite: isWriter,
    configured,
    unrouted: uncached,
    headers: [
      'Vary',
      'Accept-Encoding',
      'X-Consul-Default-Acl-Policy',
      config.acl.enabled ? config.acl.defaultPolicy : 'allow',
      ...uncached,
      ...translates,
    ],
  };
}

function originGuard({ acl, responseHeaders }: HttpConfig): (request: HttpRequest) => string | undefined {
  const allowedOrigins = Object.entries(responseHeaders).flatMap(([name, value]) =>
    name.toLowerCase() === 'access-control-allow-origin' ? value : [],
  );
  const hostName = hostname();
  return (request) => {
    // No page can open a gateway's multiplexed connection.
    if (request.isFromGateway) return undefined;
    const header = (name: string) => request.header(name);
    // Without ACLs any token is accepted, so a page could invent one.
    if (!isFromBrowser(header) || (acl.enabled && hasToken(request.sentToken()))) return undefined;
    const { localAddress, method } = request;
    const remedy = 'set Access-Control-Allow-Origin in http_config.response_headers';
    return browserRefusal(method, header, { allowedOrigins, localAddress, hostName, remedy });
  };
}

function canonicalHeader(name: string): string {
  return name
    .split('-')
    .map((part) => part.charAt(0).toUpperCase() + part.slice(1).toLowerCase())
    .join('-');
}
