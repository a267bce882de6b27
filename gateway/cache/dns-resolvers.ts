/** The resolvers behind DNS over HTTPS, UDP and TCP: one per ACL token, so that cached answers never cross tokens. */

import { LruCache } from '../../shared/collections/lru-cache.ts';
import { DEFAULT_DNS_CONFIG, type DnsConfig } from '../../shared/dns/config.ts';
import { missingLocalityWarning } from '../../shared/dns/locality.ts';
import type { Recursor } from '../../shared/dns/recursion.ts';
import { createResolver, type DnsResolver } from '../../shared/dns/resolver.ts';
import { ConsulError } from '../../shared/errors.ts';
import type { Logger } from '../../shared/log.ts';
import { type BufferedResponse, credentials, jsonOf } from '../http/message.ts';
import type { Upstream } from '../upstream/attempt.ts';
import { internalRead, type PoolRequest } from '../upstream/request.ts';
import { createHttpLookups, type ReadThrough } from './dns-lookups.ts';

export interface DnsResolvers {
  /** @param recursor forwards names outside the served zones; without it they are refused */
  forToken(token: string, recursor?: Recursor): DnsResolver | Promise<DnsResolver>;
}

const MAX_RESOLVERS = 64;
const MAX_CACHED_LOOKUPS = 500;
/** For lookups that need the leader. An agent waits as long, and by then the client has asked again. */
const RETRY_FOR_MS = 7000;

export function createDnsResolvers(
  dispatch: (request: PoolRequest) => Promise<BufferedResponse>,
  upstream: Upstream,
  log: Logger,
): DnsResolvers {
  const { dnsRecursors, token: ownToken } = upstream.settings;
  const { lookups } = upstream;
  const config = dnsConfigOf(upstream.settings);
  const warning = missingLocalityWarning(config, '-locality-zone or -locality-region');
  if (warning !== undefined) log.warn(warning);
  const resolvers = new LruCache<string, DnsResolver>(MAX_RESOLVERS);
  const retryForMs = Math.min(RETRY_FOR_MS, upstream.settings.retryDeadlineMs);
  const readPool: ReadThrough = (target, headers) =>
    dispatch({ ...internalRead(target, headers), isUrgent: true, retryForMs });
  let { datacenter } = upstream.settings;

  const mayBeConsul = async (): Promise<boolean> => {
    const { poller } = upstream;
    if (poller.backend().kind === 'unknown') await poller.refreshIfStale();
    return poller.backend().product !== 'proconsul';
  };

  const deniesUnknownAddresses = () => upstream.poller.backend().deniesUnknownAddresses === true;

  const create = (read: ReadThrough, token: string, recursor: Recursor | undefined) =>
    createResolver(
      { ...config, datacenter: datacenter || config.datacenter, recursors: recursor ? dnsRecursors : [] },
      createHttpLookups({
        read,
        token,
        maxCached: MAX_CACHED_LOOKUPS,
        staleness: config,
        mayBeConsul,
        deniesUnknownAddresses,
      }),
      {
        env: upstream,
        log,
        recursor,
        onLookup:
          lookups &&
          ((subject, address, transport) =>
            lookups.count(subject, { protocol: transport === 'https' ? 'doh' : 'dns', address, token })),
      },
    );
  const cached = (token: string, recursor: Recursor | undefined): DnsResolver => {
    // A resolver may hold pending lookups, which another request cannot await on Workers.
    if (!upstream.isLongRunning) return create(readPool, token, recursor);
    const key = `${recursor === undefined} ${token}`;
    return resolvers.get(key) ?? resolvers.put(key, create(readPool, token, recursor));
  };
  return {
    forToken: (token, recursor) => {
      if (datacenter !== '') return cached(token, recursor);
      return readDatacenter(readPool, ownToken).then(
        (name) => {
          datacenter = name;
          return cached(token, recursor);
        },
        // SERVFAIL is better than an answer from the wrong datacenter.
        (error: unknown) => create(() => Promise.reject(error), token, recursor),
      );
    },
  };
}

function dnsConfigOf({
  altDomain,
  dns,
  domain,
  localityRegion,
  localityZone,
}: Upstream['settings']): DnsConfig {
  const locality = { region: localityRegion, zone: localityZone };
  const localityAwareLookup =
    localityZone === '' && localityRegion === '' ? dns.localityAwareLookup : 'always';
  return {
    ...DEFAULT_DNS_CONFIG,
    ...dns,
    altDomain,
    domain,
    locality,
    localityAwareLookup,
    nodeName: 'gateway',
  };
}

/** Agents list their own datacenter first, and require no permission for the list. */
async function readDatacenter(read: ReadThrough, token: string): Promise<string> {
  const response = await read('/v1/catalog/datacenters?stale', credentials(token));
  const names = jsonOf(response);
  if (Array.isArray(names) && typeof names[0] === 'string') return names[0];
  const text = `The agents did not report their datacenter (status ${response.status}). Set GATEWAY_DATACENTER.`;
  throw new ConsulError('internal', 500, text);
}
